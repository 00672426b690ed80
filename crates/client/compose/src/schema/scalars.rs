//! Scalar values. Each may be quoted, as it is when it comes from a variable.

use notation::units;

use super::{Field, Form, mismatch};
use crate::yaml::{Node, Value};
use crate::{Condition, Error, ExtraHost, PullPolicy, Restart};

/// In nanoseconds.
const DAY: i64 = 24 * 3600 * 1_000_000_000;

fn scalar<T>(
    node: &Node,
    path: &str,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, Error> {
    match node.text().or(node.is_null().then_some("")) {
        Some(text) => parse(text).map_err(|why| node.error(path, why)),
        None => Err(mismatch(node, path, "a single value")),
    }
}

/// `Type: reader, writer;`
macro_rules! fields {
    ($($type:ty: $read:expr, $write:expr;)*) => {$(
        impl Field for $type {
            fn read(node: &Node, path: &str) -> Result<Self, Error> {
                scalar(node, path, $read)
            }

            fn write(&self) -> Value {
                let write: fn(&Self) -> Value = $write;
                write(self)
            }
        }
    )*};
}

fields! {
    String: |text| Ok(text.to_owned()), |it| Value::text(it);
    bool: parse_bool, |it| Value::bare(it);
    i64: parse_integer, |it| Value::bare(it);
    u64: parse_integer, |it| Value::bare(it);
    u16: parse_integer, |it| Value::bare(it);
    f64: ratio, |it| Value::bare(it);
    Condition: condition, |it| Value::text(it.as_str());
    ExtraHost: extra_host, |it| Value::Text(format!("{}={}", it.host, it.address));
    Restart: restart, |it| match it {
        Restart::No => Value::text("no"),
        Restart::Always => Value::text("always"),
        Restart::UnlessStopped => Value::text("unless-stopped"),
        Restart::OnFailure(0) => Value::text("on-failure"),
        Restart::OnFailure(times) => Value::Text(format!("on-failure:{times}")),
    };
    PullPolicy: pull_policy, |it| match it {
        PullPolicy::Missing => Value::text("missing"),
        PullPolicy::Always => Value::text("always"),
        PullPolicy::Never => Value::text("never"),
        PullPolicy::Build => Value::text("build"),
        PullPolicy::Every(nanos) => Value::Text(format!("every_{}", units::format_duration(*nanos))),
    };
}

/// `Form for Type: reader, writer;`
macro_rules! forms {
    ($($form:ident for $type:ty: $read:expr, $write:expr;)*) => {$(
        impl Form<$type> for $form {
            fn read(&self, node: &Node, path: &str) -> Result<$type, Error> {
                scalar(node, path, $read)
            }

            fn write(&self, value: &$type) -> Value {
                let write: fn($type) -> Value = $write;
                write(*value)
            }
        }
    )*};
}

/// Nanoseconds, as `1m30s`.
pub(crate) struct Time;
/// Microseconds, as a number or a duration.
pub(crate) struct Micros;
/// Bytes, as `512m`; -1 means unlimited.
pub(crate) struct Size;
/// Billionths of a CPU, as `0.5`.
pub(crate) struct Cpus;
/// Permissions of a file.
pub(crate) struct Mode;
/// One of these words, or empty.
pub(crate) struct OneOf(pub(crate) &'static [&'static str]);

forms! {
    Time for i64: time, |it| Value::Text(units::format_duration(it));
    Time for Option<i64>: |text| time(text).map(Some), |it| Time.write(&it.unwrap_or(0));
    Micros for i64: |text| parse_integer(text).or_else(|_| Ok(time(text)? / 1000)), Value::bare;
    Size for i64: |text| if text == "-1" { Ok(-1) } else { units::parse_bytes(text) }, |it| Value::Text(it.to_string());
    Cpus for i64: units::parse_cpus, |it| {
        let text = format!("{}.{:09}", it / 1_000_000_000, it % 1_000_000_000);
        Value::bare(text.trim_end_matches('0').trim_end_matches('.'))
    };
}

impl Form<Option<u32>> for Mode {
    /// A quoted mode is octal. An unquoted one is octal only with a leading zero.
    fn read(&self, node: &Node, path: &str) -> Result<Option<u32>, Error> {
        scalar(node, path, |text| {
            let mode = match node.value {
                Value::Bare(_) => parse_integer(text).ok(),
                _ => u32::from_str_radix(text.trim_start_matches("0o"), 8).ok(),
            };
            let mode = mode.filter(|mode| *mode <= 0o7777).map(Some);
            mode.ok_or_else(|| format!("{text:?} is not a valid file mode: write for example 0440"))
        })
    }

    fn write(&self, value: &Option<u32>) -> Value {
        Value::Bare(format!("0{:o}", value.unwrap_or(0)))
    }
}

impl Form<String> for OneOf {
    fn read(&self, node: &Node, path: &str) -> Result<String, Error> {
        scalar(node, path, |text| {
            match text.is_empty() || self.0.contains(&text) {
                true => Ok(text.to_owned()),
                false => Err(none_of(text, &self.0.join(", "))),
            }
        })
    }

    fn write(&self, value: &String) -> Value {
        Value::text(value)
    }
}

fn none_of(text: &str, known: &str) -> String {
    format!("{text:?} is not one of {known}")
}

fn parse_bool(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Ok(true),
        "false" | "no" | "n" | "off" => Ok(false),
        _ => Err(format!("{text:?} is neither true nor false")),
    }
}

fn parse_integer<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    let digits = text.replace('_', "");
    let number = match digits.split_at_checked(2) {
        Some(("0x", rest)) => i128::from_str_radix(rest, 16),
        Some(("0o", rest)) => i128::from_str_radix(rest, 8),
        _ if digits.starts_with('0') => i128::from_str_radix(&digits, 8),
        _ => digits.parse(),
    };
    let number = number.map_err(|_| format!("{text:?} is not a valid integer"))?;
    T::try_from(number).map_err(|_| format!("{text} is out of range"))
}

fn ratio(text: &str) -> Result<f64, String> {
    let ratio = text.parse().ok().filter(|it| (0.0..=1.0).contains(it));
    ratio.ok_or_else(|| format!("{text:?} is not a number from 0 to 1"))
}

/// Parses a Go duration, optionally preceded by weeks and days.
fn time(text: &str) -> Result<i64, String> {
    let (mut rest, mut nanos) = (text, 0);
    for (unit, length) in [('w', 7 * DAY), ('d', DAY)] {
        if let Some((count, tail)) = rest.split_once(unit)
            && let Ok(count) = count.parse::<u32>()
        {
            nanos += i128::from(count) * i128::from(length);
            rest = if tail.is_empty() { "0" } else { tail };
        }
    }
    nanos += i128::from(units::parse_positive_duration(rest)?);
    i64::try_from(nanos).map_err(|_| format!("{text} is out of range"))
}

fn condition(text: &str) -> Result<Condition, String> {
    let all = [Condition::Started, Condition::Healthy, Condition::Completed];
    let found = all.into_iter().find(|it| it.as_str() == text);
    found.ok_or_else(|| none_of(text, &all.map(Condition::as_str).join(", ")))
}

fn restart(text: &str) -> Result<Restart, String> {
    Ok(match text {
        "" | "no" | "false" => Restart::No,
        "always" => Restart::Always,
        "unless-stopped" => Restart::UnlessStopped,
        "on-failure" => Restart::OnFailure(0),
        _ => match text.strip_prefix("on-failure:") {
            Some(times) => Restart::OnFailure(parse_integer(times)?),
            None => {
                return Err(none_of(
                    text,
                    "no, always, unless-stopped, on-failure[:TIMES]",
                ));
            }
        },
    })
}

fn pull_policy(text: &str) -> Result<PullPolicy, String> {
    Ok(match text {
        "" | "missing" | "if_not_present" => PullPolicy::Missing,
        "always" => PullPolicy::Always,
        "never" => PullPolicy::Never,
        "build" => PullPolicy::Build,
        "daily" => PullPolicy::Every(DAY),
        "weekly" => PullPolicy::Every(7 * DAY),
        _ => match text.strip_prefix("every_") {
            Some(period) => PullPolicy::Every(time(period)?),
            None => {
                return Err(none_of(
                    text,
                    "missing, always, never, build, daily, weekly, every_TIME",
                ));
            }
        },
    })
}

fn extra_host(text: &str) -> Result<ExtraHost, String> {
    let (host, address) = text.split_once(['=', ':']).unwrap_or_default();
    let address = address.trim_matches(['[', ']', ' ']);
    if host.is_empty() || address.is_empty() {
        return Err(format!("{text:?} is not HOST=ADDRESS"));
    }
    Ok(ExtraHost {
        host: host.to_owned(),
        address: address.to_owned(),
    })
}
