//! Merges the flags and the configuration file into one map, keyed by the names used in the file.

use super::options::{FOREIGN, Kind, SETTINGS, Setting};
use anyhow::{Context, bail};
use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use serde_json::{Map, Value};

/// Settings by their names in the file.
pub(super) type Given = Map<String, Value>;

/// The minimum similarity for suggesting a name; 1 means identical.
const ALIKE: f64 = 0.85;

/// The key, flag and kind of every setting, implemented or not.
fn known() -> impl Iterator<Item = (&'static str, &'static str, Kind)> {
    let built = SETTINGS.iter().map(|s| (s.key, s.flag, s.kind));
    built.chain(FOREIGN.iter().map(|f| (f.key, f.flag, f.kind)))
}

/// Adds a flag for each setting. Flags of unimplemented settings are hidden.
pub(super) fn add_flags(command: Command) -> Command {
    let built = SETTINGS.iter().map(|setting| {
        let Setting { help, default, .. } = setting;
        let help = if default.is_empty() {
            (*help).to_owned()
        } else {
            // Defaults are applied after the file is read, so clap does not know them.
            format!("{help} [default: {default}]")
        };
        flag(setting.key, setting.flag, setting.short, setting.kind)
            .value_name(setting.value)
            .help(help)
    });
    let foreign = FOREIGN.iter().filter(|foreign| !foreign.flag.is_empty());
    let foreign =
        foreign.map(|option| flag(option.key, option.flag, option.short, option.kind).hide(true));
    command.args(built.chain(foreign))
}

/// As in Go programs, the last of a repeated flag counts, and a value may start with a hyphen.
pub(super) fn flag(key: &'static str, name: &'static str, short: Option<char>, kind: Kind) -> Arg {
    let arg = Arg::new(key).long(name).short(short);
    match kind {
        Kind::Switch => arg
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .hide_possible_values(true)
            .value_parser(BoolishValueParser::new())
            .overrides_with(key),
        Kind::Number => arg
            .allow_negative_numbers(true)
            .value_parser(value_parser!(i64))
            .overrides_with(key),
        Kind::Text => arg.allow_hyphen_values(true).overrides_with(key),
        Kind::List | Kind::Map | Kind::Ulimits => arg
            .allow_hyphen_values(true)
            .value_delimiter((key == "dns").then_some(','))
            .action(ArgAction::Append),
    }
}

/// The settings given as flags.
pub(super) fn of_flags(matches: &ArgMatches) -> anyhow::Result<Given> {
    let mut given = Given::new();
    for (key, name, kind) in known() {
        if name.is_empty() || !matches.contains_id(key) {
            continue;
        }
        let texts = || {
            let texts = matches.get_many::<String>(key).unwrap_or_default();
            texts.cloned()
        };
        let value = match kind {
            Kind::Switch => matches.get_one::<bool>(key).copied().map(Value::from),
            Kind::Number => matches.get_one::<i64>(key).copied().map(Value::from),
            Kind::Text => texts().next().map(Value::from),
            Kind::List => Some(texts().map(Value::from).collect()),
            Kind::Map | Kind::Ulimits => {
                let pairs = texts().map(|text| match text.split_once('=') {
                    Some((name, value)) if !name.is_empty() => {
                        Ok((name.to_owned(), Value::from(value)))
                    }
                    None if key == "features" && !text.is_empty() => {
                        Ok((text.clone(), true.into()))
                    }
                    _ => bail!("--{name} {text}: expected NAME=VALUE"),
                });
                Some(Value::Object(pairs.collect::<Result<_, _>>()?))
            }
        };
        given.extend(value.map(|value| (key.to_owned(), value)));
    }
    Ok(given)
}

/// Parses the configuration file. Unknown keys are an error, since they would silently have no effect. The error lists
/// all of them.
pub(super) fn of_file(bytes: &[u8]) -> anyhow::Result<Given> {
    let text = notation::text::decode(bytes).map_err(anyhow::Error::msg)?;
    if text.trim().is_empty() {
        return Ok(Given::new());
    }
    let mut given: Given = serde_json::from_str(&text).context("it is not valid JSON")?;
    // Null and the empty string mean unset, as in dockerd. Only `group` can be explicitly empty.
    given.retain(|key, value| !value.is_null() && (key == "group" || *value != ""));
    let unknown = given.keys().filter(|key| known().all(|(k, ..)| k != *key));
    let unknown: Vec<String> = unknown.map(|key| with_hint(key)).collect();
    if !unknown.is_empty() {
        bail!(
            "the following directives don't match any configuration option: {}",
            unknown.join(", ")
        );
    }
    for (key, _, kind) in known() {
        if let Some(value) = given.get(key)
            && let Some(form) = not_a(kind, value)
        {
            bail!("{key} must be {form}, not {value}");
        }
    }
    Ok(given)
}

fn with_hint(key: &str) -> String {
    let plain = |name: &str| name.to_lowercase().replace('_', "-");
    let alike = |name: &str| strsim::jaro_winkler(&plain(key), &plain(name));
    let names = known().map(|(name, flag, _)| (name, alike(name).max(alike(flag))));
    let nearest = names.max_by(|(_, a), (_, b)| a.total_cmp(b));
    match nearest {
        Some((name, likeness)) if likeness > ALIKE => format!("{key} (did you mean {name}?)"),
        _ => key.to_owned(),
    }
}

/// Describes the expected type if `value` has the wrong one.
fn not_a(kind: Kind, value: &Value) -> Option<&'static str> {
    let (right, form) = match kind {
        Kind::Switch => (value.is_boolean(), "true or false"),
        Kind::Text => (value.is_string(), "a string in quotes"),
        Kind::Number => (value.is_i64(), "a whole number"),
        Kind::List => (value.is_array(), "a list such as [\"a\", \"b\"]"),
        Kind::Map | Kind::Ulimits => (value.is_object(), "an object such as {\"name\": \"value\"}"),
    };
    (!right).then_some(form)
}

/// Merges flags and file. A setting given in both is an error, even with the same value. The text is dockerd's.
pub(super) fn merge(flags: Given, mut file: Given) -> anyhow::Result<Given> {
    let twice = known().filter_map(|(key, ..)| {
        let (flag, file) = (flags.get(key)?, file.get(key)?);
        Some(format!(
            "{key}: (from flag: {}, from file: {})",
            show(flag),
            show(file)
        ))
    });
    let twice: Vec<String> = twice.collect();
    if !twice.is_empty() {
        bail!(
            "the following directives are specified both as a flag and in the configuration file: {}",
            twice.join(", ")
        );
    }
    file.extend(flags);
    Ok(file)
}

/// A value as Go prints it.
pub(super) fn show(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(all) => format!("[{}]", all.iter().map(show).collect::<Vec<_>>().join(" ")),
        Value::Object(all) => {
            let pairs = all
                .iter()
                .map(|(name, value)| format!("{name}:{}", show(value)));
            format!("map[{}]", pairs.collect::<Vec<_>>().join(" "))
        }
        other => other.to_string(),
    }
}
