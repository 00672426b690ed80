//! The log options that identify a container's lines: `tag`, `labels` and `env`.

use crate::host;
use crate::record::ContainerRecord;
use notation::template::{Budget, Template, docker};
use regex::{Regex, RegexBuilder};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

type Map = BTreeMap<String, String>;

/// Digits of a short id.
const SHORT: usize = 12;
/// The bytes of a new regular expression: enough to list a hundred names. Parsing one byte can take several KiB.
const MAX_EXPRESSION_BYTES: usize = 4 << 10;
/// The bytes of a compiled one. `\w` takes about 50 KiB. With less, containers of 0.3.0 could not start again.
const MAX_COMPILED_BYTES: usize = 10 << 20;

#[derive(Default)]
pub(super) struct LogAttributes {
    /// `None` unless a tag was requested.
    pub(super) tag: Option<String>,
    /// Labels and variables. Secrets are never among them: a record has none.
    pub(super) chosen: Map,
}

impl LogAttributes {
    pub(super) fn of(record: &ContainerRecord) -> Result<LogAttributes, String> {
        let options = &record.config.log.options;
        let labels = record
            .process
            .labels
            .iter()
            .map(|(name, value)| (&**name, &**value));
        let variables = record
            .process
            .env
            .iter()
            .filter_map(|pair| pair.split_once('='));
        let mut chosen = choose(options, "labels", labels)?;
        chosen.extend(choose(options, "env", variables)?);
        let expand =
            |tag: &String| docker::expand(tag, &template_fields(record), &Budget::for_names());
        let tag = options.get("tag").map(expand);
        let tag = tag.transpose().map_err(|why| wrong("tag", why))?;
        // A line feed would start another syslog message.
        let tag = tag.map(|tag| tag.replace(char::is_control, " "));
        Ok(LogAttributes {
            tag: tag.filter(|tag| !tag.is_empty()),
            chosen,
        })
    }
}

/// The attributes that are stored with each line and shown by `logs --details`.
///
/// # Errors
/// Returns a message if a template or a regular expression is invalid.
pub fn attributes(record: &ContainerRecord) -> Result<Map, String> {
    let LogAttributes { tag, mut chosen } = LogAttributes::of(record)?;
    chosen.extend(tag.map(|tag| ("tag".into(), tag)));
    Ok(chosen)
}

/// Validates the template and the regular expressions in the options of a new container or service.
///
/// # Errors
/// As [`attributes`], for the errors that do not depend on a container.
pub fn check_marks(options: &Map) -> Result<(), String> {
    for kind in ["labels", "env"] {
        let option = format!("{kind}-regex");
        if options.get(&option).map_or(0, String::len) > MAX_EXPRESSION_BYTES {
            let why = format!("it is longer than {MAX_EXPRESSION_BYTES} bytes");
            return Err(wrong(&option, why));
        }
        choose(options, kind, std::iter::empty())?;
    }
    let Some(tag) = options.get("tag") else {
        return Ok(());
    };
    let (sample, budget) = (
        template_fields(&ContainerRecord::default()),
        Budget::for_names(),
    );
    let checked = match docker::expand(tag, &sample, &budget) {
        // A mistake in the form is wrong for every container. Other errors may be due to the sample.
        Err(_) if !budget.is_exceeded() => Template::parse(tag, docker::FUNCTIONS).map(drop),
        expanded => expanded.map(drop),
    };
    checked.map_err(|why| wrong("tag", why))
}

fn compile(text: &str) -> Result<Regex, String> {
    let compiled = RegexBuilder::new(text)
        .size_limit(MAX_COMPILED_BYTES)
        .build();
    compiled.map_err(|why| why.to_string())
}

fn choose<'a>(
    options: &Map,
    kind: &str,
    all: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<Map, String> {
    let option = format!("{kind}-regex");
    let pattern = options.get(&option).filter(|text| !text.is_empty());
    let pattern = pattern
        .map(|text| compile(text))
        .transpose()
        .map_err(|why| wrong(&option, why))?;
    let named = options.get(kind).map_or("", String::as_str);
    let named = BTreeSet::from_iter(named.split_terminator(','));
    let wanted = all.filter(|(name, _)| {
        named.contains(name)
            || pattern
                .as_ref()
                .is_some_and(|pattern| pattern.is_match(name))
    });
    Ok(wanted
        .map(|(name, value)| (name.into(), value.into()))
        .collect())
}

fn wrong(option: &str, why: impl std::fmt::Display) -> String {
    format!("invalid value of log opt '{option}': {why}")
}

/// The fields available to Docker's tag templates.
fn template_fields(record: &ContainerRecord) -> Value {
    let (config, words) = (&record.config, record.process.args());
    json!({
        "ID": short(&record.id),
        "FullID": record.id,
        "Name": config.name,
        "ImageID": short(record.image_id.trim_start_matches("sha256:")),
        "ImageFullID": record.image_id,
        "ImageName": config.image,
        "Command": words.join(" "),
        "Hostname": host::hostname(),
        "DaemonName": "starling",
        "ContainerID": record.id,
        "ContainerName": format!("/{}", config.name),
        "ContainerImageID": record.image_id,
        "ContainerImageName": config.image,
        "ContainerEntrypoint": words.first(),
        "ContainerArgs": words.get(1..),
        "ContainerEnv": record.process.env,
        "ContainerLabels": record.process.labels,
    })
}

pub(super) fn short(id: &str) -> &str {
    id.get(..SHORT).unwrap_or(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_of_existing_containers_keep_working() {
        for (value, is_allowed) in [(r"^\w{1,63}$".to_owned(), true), ("a".repeat(5000), false)] {
            let mut record = ContainerRecord::default();
            record.config.log.options = [("env-regex".to_owned(), value)].into();
            assert_eq!(check_marks(&record.config.log.options).is_ok(), is_allowed);
            assert_eq!(attributes(&record), Ok(Map::new()));
        }
    }

    #[test]
    fn costly_tags_and_expressions_are_refused() {
        let doubling =
            r#"{{$a := printf "%9999s" ""}}"#.to_owned() + &"{{$a = print $a $a}}".repeat(20);
        for (option, value, why) in [
            ("tag", doubling, "bytes for values"),
            ("tag", "{{.ID".to_owned(), "unclosed"),
            ("labels-regex", r"\w{1000}".to_owned(), "size limit"),
        ] {
            let mut record = ContainerRecord::default();
            record.config.log.options = [(option.to_owned(), value)].into();
            let error = check_marks(&record.config.log.options).unwrap_err();
            assert!(error.contains(why), "{option}: {error}");
            assert_eq!(attributes(&record), Err(error));
        }
        let of_argument = [("tag".to_owned(), "{{index .ContainerArgs 0}}".to_owned())];
        assert_eq!(check_marks(&of_argument.into()), Ok(()));
    }
}
