//! The log options that identify a container's lines: `tag`, `labels` and `env`.

use crate::host;
use crate::record::ContainerRecord;
use notation::template::{Template, docker};
use regex::Regex;
use serde_json::{Value, json};
use std::collections::BTreeMap;

type Map = BTreeMap<String, String>;

/// Digits of a short id.
const SHORT: usize = 12;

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
        let tag = template(options)?.map(|tag| tag.render(&template_fields(record), &docker::call));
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

/// Validates the template and the regular expressions in a driver's options.
///
/// # Errors
/// As [`attributes`], for the errors that do not depend on a container.
pub fn check_marks(options: &Map) -> Result<(), String> {
    for kind in ["labels", "env"] {
        choose(options, kind, std::iter::empty())?;
    }
    template(options).map(drop)
}

fn template(options: &Map) -> Result<Option<Template>, String> {
    let template = options
        .get("tag")
        .map(|text| Template::parse(text, docker::FUNCTIONS));
    template.transpose().map_err(|why| wrong("tag", why))
}

fn choose<'a>(
    options: &Map,
    kind: &str,
    all: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<Map, String> {
    let option = format!("{kind}-regex");
    let pattern = options.get(&option).filter(|text| !text.is_empty());
    let pattern = pattern
        .map(|text| Regex::new(text))
        .transpose()
        .map_err(|why| wrong(&option, why))?;
    let named = options.get(kind).map_or("", String::as_str);
    let wanted = all.filter(|(name, _)| {
        named.split_terminator(',').any(|named| named == *name)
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
