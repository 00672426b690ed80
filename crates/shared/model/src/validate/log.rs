//! Log drivers and their options.

use super::syslog::{self, LogAddress, LogFormat};
use super::{Invalid, fluentd, gelf, invalid};
use crate::Driver;
use std::time::Duration;

/// The maximum number of files of a container's log. Opening a log examines each of them.
pub const MAX_LOG_FILES: u32 = 1000;

/// The supported log drivers.
pub const LOG_DRIVERS: [&str; 7] = [
    "fluentd",
    "gelf",
    "journald",
    "json-file",
    "local",
    "none",
    "syslog",
];
/// Docker's other log drivers on Linux.
const OTHER_DRIVERS: [&str; 3] = ["awslogs", "gcplogs", "splunk"];

/// Options of all drivers. The cache is the local file of drivers that forward lines. As in Docker, the other drivers
/// accept the cache options too, so that one daemon default works for all.
const COMMON_OPTIONS: [&str; 11] = [
    "tag",
    "labels",
    "labels-regex",
    "env",
    "env-regex",
    "mode",
    "max-buffer-size",
    "cache-disabled",
    "cache-max-size",
    "cache-max-file",
    "cache-compress",
];
const FILE_OPTIONS: [&str; 3] = ["max-size", "max-file", "compress"];
const SYSLOG_OPTIONS: [&str; 3] = ["syslog-address", "syslog-facility", "syslog-format"];
/// The options with which Docker drops lines instead of blocking the container.
const LOSS_OPTIONS: [&str; 3] = [
    "fluentd-buffer-limit",
    "fluentd-max-retries",
    "gelf-tcp-max-reconnect",
];

/// Where systemd's journal listens.
const JOURNAL: &str = "/run/systemd/journal/socket";
/// Docker's `max-buffer-size`, in bytes.
const DEFAULT_BUFFER: u64 = 1 << 20;
/// Docker's default file size and file count for the `local` driver.
const LOCAL_ROTATION: (u64, u32) = (20 << 20, 5);

/// The parsed settings of a log driver.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogSettings {
    /// The size of one file in bytes; [`u64::MAX`] never rotates. `None` uses the engine's default.
    pub max_size: Option<u64>,
    /// The number of files, including the current one; 1 to [`MAX_LOG_FILES`]. `None` uses the engine's default.
    pub max_files: Option<u32>,
    /// Rotated files are compressed.
    pub compress: bool,
    /// Clients cannot read the log.
    pub unreadable: bool,
    /// The receiver that each line is forwarded to.
    pub receiver: Option<(LogAddress, LogFormat)>,
    /// The bytes kept for a stalled receiver; `None` keeps all that the files hold.
    pub buffer: Option<u64>,
    /// The times of the connection to the receiver.
    pub timing: LogTiming,
}

/// The times of the connection to a log receiver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogTiming {
    /// The delay after the first failure. `None` uses the engine's default.
    pub retry_wait: Option<Duration>,
    /// How long the receiver may take to accept a message.
    pub write_timeout: Option<Duration>,
    /// How long it may take to acknowledge one.
    pub read_timeout: Option<Duration>,
    /// The age at which a connection is replaced, so that the receiver's name is resolved again.
    pub reconnect_interval: Option<Duration>,
}

/// A warning about options that have no effect.
pub fn log_warning(driver: &Driver) -> Option<String> {
    let unused = LOSS_OPTIONS
        .into_iter()
        .filter(|name| driver.options.contains_key(*name));
    let unused = unused.collect::<Vec<_>>().join(" and ");
    (!unused.is_empty()).then(|| {
        format!("ignoring {unused}: lines wait in the container's log files until the receiver takes them; cache-max-size and cache-max-file limit those files")
    })
}

/// The first requested feature that Docker has but Starling does not implement yet: a driver's name, or
/// `syslog over TLS`.
pub fn unbuilt_log(driver: &Driver) -> Option<String> {
    if OTHER_DRIVERS.contains(&driver.name.as_str()) {
        return Some(driver.name.clone());
    }
    let is_tls = |(option, value): (&String, &String)| {
        option.starts_with("syslog-tls-")
            || (option == "syslog-address" && value.starts_with("tcp+tls:"))
    };
    driver
        .options
        .iter()
        .any(is_tls)
        .then(|| "syslog over TLS".into())
}

/// Parses a driver's options, except templates and regular expressions. An empty name means the host's default driver,
/// which may be any.
///
/// # Errors
/// Fails if the driver or an option is unknown or not implemented, or a value is invalid. Uses Docker's text if any.
pub fn log_settings(driver: &Driver) -> Result<LogSettings, Invalid> {
    let name = driver.name.as_str();
    if name == "none" {
        return Ok(LogSettings {
            unreadable: true,
            ..LogSettings::default()
        });
    }
    check_names(driver)?;
    let syslog = syslog::receiver(driver)?;
    let (fluentd, gelf) = (fluentd::receiver(driver)?, gelf::receiver(driver)?);
    let journal = (LogAddress::Unix(JOURNAL.into()), LogFormat::Journal);
    let (receiver, timing) = match name {
        "syslog" => (Some(syslog), LogTiming::default()),
        "journald" => (Some(journal), LogTiming::default()),
        "fluentd" => (Some(fluentd.0), fluentd.1),
        "gelf" => gelf,
        _ => (None, LogTiming::default()),
    };
    let prefix = if receiver.is_some() { "cache-" } else { "" };
    let local = (name == "local").then_some(LOCAL_ROTATION);
    Ok(LogSettings {
        max_size: value(driver, &format!("{prefix}max-size"), size)?.or(local.map(|local| local.0)),
        max_files: value(driver, &format!("{prefix}max-file"), files)?
            .or(local.map(|local| local.1)),
        compress: value(driver, &format!("{prefix}compress"), boolean)?.unwrap_or(local.is_some()),
        unreadable: value(driver, "cache-disabled", boolean)? == Some(true)
            && matches!(name, "syslog" | "fluentd" | "gelf"),
        buffer: buffer(driver)?,
        receiver,
        timing,
    })
}

fn check_names(driver: &Driver) -> Result<(), Invalid> {
    let drivers = || LOG_DRIVERS.join(", ");
    if let Some(what) = unbuilt_log(driver) {
        return invalid(format!(
            "logger: {what} is not built yet (available drivers: {})",
            drivers()
        ));
    }
    let (name, mut known) = match driver.name.as_str() {
        "" => (
            "json-file",
            [
                &FILE_OPTIONS[..],
                &SYSLOG_OPTIONS,
                &fluentd::OPTIONS,
                &gelf::OPTIONS,
            ]
            .concat(),
        ),
        name @ ("json-file" | "local") => (name, FILE_OPTIONS.to_vec()),
        name @ "syslog" => (name, SYSLOG_OPTIONS.to_vec()),
        name @ "fluentd" => (name, fluentd::OPTIONS.to_vec()),
        name @ "gelf" => (name, gelf::OPTIONS.to_vec()),
        name @ "journald" => (name, Vec::new()),
        name => {
            return invalid(format!(
                "logger: no log driver named '{name}' is registered (available drivers: {})",
                drivers()
            ));
        }
    };
    known.extend(COMMON_OPTIONS);
    match driver
        .options
        .keys()
        .find(|option| !known.contains(&option.as_str()))
    {
        Some(option) => invalid(format!(
            "unknown log opt '{option}' for {name} log driver (available options: {})",
            known.join(", ")
        )),
        None => Ok(()),
    }
}

fn buffer(driver: &Driver) -> Result<Option<u64>, Invalid> {
    let bytes = value(driver, "max-buffer-size", size)?;
    match driver.options.get("mode").map_or("", String::as_str) {
        "non-blocking" => Ok(Some(bytes.unwrap_or(DEFAULT_BUFFER))),
        "" | "blocking" if bytes.is_none() => Ok(None),
        "" | "blocking" => {
            invalid("logger: max-buffer-size option is only supported with 'mode=non-blocking'")
        }
        mode => invalid(format!("logger: logging mode not supported: {mode}")),
    }
}

/// Parses an option. The error of `read` describes the valid values.
pub(super) fn value<T>(
    driver: &Driver,
    option: &str,
    read: fn(&str) -> Result<T, String>,
) -> Result<Option<T>, Invalid> {
    let Some(text) = driver.options.get(option) else {
        return Ok(None);
    };
    read(text).map(Some).or_else(|better| {
        invalid(format!(
            "invalid value {text:?} of log opt '{option}': use {better}"
        ))
    })
}

/// Parses a boolean as Go's `strconv.ParseBool` does.
pub(super) fn boolean(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("true or false".into()),
    }
}

pub(super) fn count(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| "a whole number from 0 up".into())
}

fn files(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(files @ 1..=MAX_LOG_FILES) => Ok(files),
        _ => Err(format!("a number from 1 to {MAX_LOG_FILES}")),
    }
}

/// Parses a size with binary units as Docker's `go-units` does: `100`, `10m`, `1.5g`, `20MB`; -1 is unlimited.
fn size(text: &str) -> Result<u64, String> {
    if text == "-1" {
        return Ok(u64::MAX);
    }
    match notation::units::parse_bytes(text) {
        Ok(bytes @ 1..) => Ok(bytes.unsigned_abs()),
        _ => Err("a size such as 10m, or -1 for no limit".into()),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn read(options: &[(&str, &str)]) -> Result<LogSettings, String> {
        of("json-file", options)
    }

    pub(crate) fn of(name: &str, options: &[(&str, &str)]) -> Result<LogSettings, String> {
        let options = options.iter().map(|(k, v)| (k.to_string(), v.to_string()));
        let driver = Driver {
            name: name.into(),
            options: options.collect(),
        };
        log_settings(&driver).map_err(|invalid| invalid.to_string())
    }

    #[test]
    fn sizes_are_dockers() {
        for (text, bytes) in [
            ("100", 100),
            ("10m", 10 << 20),
            ("20MB", 20 << 20),
            ("1.5g", 3 << 29),
            ("1t", 1 << 40),
            ("3 kib", 3 << 10),
            ("-1", u64::MAX),
        ] {
            let max_size = read(&[("max-size", text)]).unwrap().max_size;
            assert_eq!(max_size, Some(bytes), "{text}");
        }
        for text in [
            "", "ten", "0", "-5m", "5x", "inf", "NaN", "0.5", "1e300", "9e30t",
        ] {
            let said = read(&[("max-size", text)]).unwrap_err();
            assert!(said.contains("'max-size'"), "{text}: {said}");
        }
    }

    #[test]
    fn files_have_bounds() {
        assert_eq!(read(&[]).unwrap(), LogSettings::default());
        assert_eq!(read(&[("max-file", "7")]).unwrap().max_files, Some(7));
        for text in ["0", "-1", "1001", "many", ""] {
            let said = read(&[("max-file", text)]).unwrap_err();
            assert!(said.contains("1 to 1000"), "{text}: {said}");
        }
    }

    #[test]
    fn unknown_drivers_and_options_are_named() {
        let said = read(&[("colour", "red")]).unwrap_err();
        assert!(
            said.contains("unknown log opt 'colour' for json-file"),
            "{said}"
        );
        let other = |name: &str| Driver {
            name: name.into(),
            ..Driver::default()
        };
        let said = log_settings(&other("sislog")).unwrap_err().to_string();
        assert!(said.contains("no log driver named 'sislog'"), "{said}");
        assert!(!said.contains("not built yet"), "{said}");
        let said = log_settings(&other("splunk")).unwrap_err().to_string();
        assert!(said.contains("not built yet"), "{said}");
    }

    #[test]
    fn each_driver_has_its_options() {
        let local = of("local", &[("max-file", "2"), ("cache-max-size", "1")]).unwrap();
        assert_eq!(
            (local.max_size, local.max_files, local.compress),
            (Some(20 << 20), Some(2), true)
        );
        let syslog = of(
            "syslog",
            &[("cache-max-size", "1k"), ("mode", "non-blocking")],
        )
        .unwrap();
        assert_eq!(
            (syslog.max_size, syslog.buffer),
            (Some(1024), Some(1 << 20))
        );
        assert_eq!(
            syslog.receiver.unwrap().0,
            LogAddress::Unix("/dev/log".into())
        );
        assert!(
            of("syslog", &[("cache-disabled", "true")])
                .unwrap()
                .unreadable
        );
        assert!(of("", &[("syslog-facility", "local7")]).is_ok());
        for (name, option, value, said) in [
            (
                "journald",
                "max-size",
                "1m",
                "unknown log opt 'max-size' for journald",
            ),
            ("local", "compress", "yes", "true or false"),
            ("local", "mode", "fast", "not supported: fast"),
            ("local", "max-buffer-size", "1m", "mode=non-blocking"),
            ("syslog", "syslog-facility", "24", "0 to 23"),
            (
                "syslog",
                "syslog-address",
                "tcp+tls://logs",
                "TLS is not built yet",
            ),
        ] {
            let refusal = of(name, &[(option, value)]).unwrap_err();
            assert!(refusal.contains(said), "{refusal}");
        }
    }
}
