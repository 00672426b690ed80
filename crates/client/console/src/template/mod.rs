//! Templates of `--format`.

mod empty;

use client::{Error, Result};
use notation::template::{Dialect, Found, Map, Value, docker};
use notation::text::printable_lines;
use std::sync::atomic::{AtomicBool, Ordering};

pub use notation::template::print;

/// Whether the process's results go to a terminal.
pub(crate) static TO_TERMINAL: AtomicBool = AtomicBool::new(false);

/// A parsed template.
#[derive(Debug, Clone)]
pub struct Template {
    parsed: notation::template::Template,
    /// Whether to follow Docker's client even where scripts may rely on Starling's own output.
    as_docker: bool,
    to_terminal: bool,
}

/// What Go prints for an absent key of a map.
const NO_VALUE: &str = "<no value>";

fn printable(data: &Value) -> Value {
    match data {
        Value::String(text) => printable_lines(text).into(),
        Value::Array(items) => items.iter().map(printable).collect(),
        Value::Object(fields) => {
            let fields = fields.iter();
            fields
                .map(|(key, value)| (printable_lines(key), printable(value)))
                .collect()
        }
        other => other.clone(),
    }
}

/// How a missing field is treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missing {
    /// It is an error, because the data has all its fields.
    Error,
    /// The daemon omitted the field because it is empty.
    Empty,
}

impl Template {
    /// Parses a template.
    pub fn parse(text: &str) -> Result<Self> {
        let parsed = notation::template::Template::parse(text, docker::FUNCTIONS);
        Ok(Template {
            parsed: parsed.map_err(Error::Template)?,
            as_docker: crate::program::is_docker(),
            to_terminal: TO_TERMINAL.load(Ordering::Relaxed),
        })
    }

    /// Renders the template. On a terminal, only its own control characters take effect, and not those of the data.
    pub fn render(&self, data: &Value, missing: Missing) -> Result<String> {
        let times = missing == Missing::Empty && has_times(data);
        let dialect = Format {
            missing,
            headings: false,
            times,
            as_docker: self.as_docker,
        };
        let render = |data: &Value| self.parsed.render(data, &dialect).map_err(Error::Template);
        let text = render(data)?;
        // What `json` has escaped stays exact.
        match self.to_terminal && printable_lines(&text) != text {
            true => render(&printable(data)),
            false => Ok(text),
        }
    }

    /// Renders the headings of a table. Functions that change values leave headings unchanged.
    pub(crate) fn render_headings(&self, headings: &Value) -> Result<String> {
        let dialect = Format {
            missing: Missing::Error,
            headings: true,
            times: false,
            as_docker: self.as_docker,
        };
        self.parsed
            .render(headings, &dialect)
            .map_err(Error::Template)
    }
}

struct Format {
    missing: Missing,
    /// Whether table headings are being rendered, which functions leave unchanged.
    headings: bool,
    /// Whether Docker's client treats some fields of this data as timestamps instead of strings.
    times: bool,
    as_docker: bool,
}

impl Dialect for Format {
    fn call(&self, name: &str, arguments: &[Value]) -> std::result::Result<Value, String> {
        if self.headings && name != "pad" {
            // The text comes first: `truncate .ID 5`.
            return Ok(arguments.first().cloned().unwrap_or_default());
        }
        if let ("json", [rows], Missing::Error, true) =
            (name, arguments, self.missing, self.as_docker)
        {
            return docker::call(name, &[without_label(rows.clone())]);
        }
        docker::call(name, arguments)
    }

    fn special(
        &self,
        found: &Found,
        holder: Option<&str>,
        name: &str,
    ) -> Option<std::result::Result<Found, String>> {
        if self.missing == Missing::Error {
            return None;
        }
        let in_map = holder.is_some_and(empty::is_map);
        let is_absent_key = match &found.value {
            Value::Object(map) if map.contains_key(name) || go_field(map, name).is_some() => false,
            // Within `with`, only the data tells: a Go struct has no field in lower case.
            Value::Object(map) if holder.is_none() => {
                !name.starts_with(char::is_uppercase) && map.values().all(Value::is_string)
            }
            Value::Object(_) => in_map,
            Value::Null => in_map || found.absent.as_deref() == Some(NO_VALUE),
            _ => false,
        };
        if is_absent_key {
            return Some(Ok(Found {
                value: Value::Null,
                absent: Some(NO_VALUE.to_owned()),
            }));
        }
        let holder = holder.unwrap_or_default();
        (self.as_docker && found.value.is_null())
            .then(|| Err(format!("nil pointer evaluating {holder}.{name}")))
    }

    fn missing(&self, map: &Map<String, Value>, name: &str) -> std::result::Result<Found, String> {
        match (go_field(map, name), self.missing) {
            (Some(value), _) => Ok(value.into()),
            (None, Missing::Error) => Err(format!(
                "can't evaluate field {name}: there is no such field, try --format json to see all of them"
            )),
            (None, Missing::Empty) => Ok(Found {
                value: Value::Null,
                absent: Some(name.to_owned()),
            }),
        }
    }

    fn print(&self, found: &Found, field: Option<&str>) -> std::result::Result<String, String> {
        match (found.absent.as_deref(), field, self.missing) {
            (Some(NO_VALUE), ..) => return Ok(NO_VALUE.to_owned()),
            (Some(name), _, Missing::Empty) => return empty::print(name),
            // Go prints a nil list or map as an empty one.
            (None, Some(name), Missing::Empty) if self.as_docker && found.value.is_null() => {
                return empty::print(name).or_else(|_| Ok(print(&found.value)));
            }
            _ => {}
        }
        let time = field
            .filter(|_| self.times)
            .and_then(|name| print_time(name, &found.value));
        Ok(time.unwrap_or_else(|| print(&found.value)))
    }
}

/// Removes `Label` from all rows: in Docker's client it is a function, not a field.
fn without_label(rows: Value) -> Value {
    match rows {
        Value::Array(all) => all.into_iter().map(without_label).collect(),
        Value::Object(fields) => {
            let kept = fields
                .into_iter()
                .filter(|(name, value)| name != "Label" || !value.is_object());
            Value::Object(
                kept.map(|(name, value)| (name, without_label(value)))
                    .collect(),
            )
        }
        other => other,
    }
}

/// Returns true for swarm objects and networks. Docker's client treats the times of containers, images and volumes as
/// strings.
fn has_times(data: &Value) -> bool {
    data.get("Version").is_some_and(Value::is_object) || data.get("IPAM").is_some()
}

/// The timestamp fields of services, tasks, nodes, secrets, configs and networks.
const TIMES: &[&str] = &[
    "CreatedAt",
    "UpdatedAt",
    "StartedAt",
    "CompletedAt",
    "LastExecution",
    "Timestamp",
    "Created",
];

/// Formats a timestamp field as Go does, or returns `None` for other fields.
fn print_time(name: &str, value: &Value) -> Option<String> {
    let text = value.as_str().filter(|_| TIMES.contains(&name))?;
    text.parse().ok().map(crate::times::go_time)
}

/// Looks up a field by its capitalized Go name, as Docker templates do: `.Scope` of an event is `scope` in JSON, and
/// `.ID` of an image is `Id`.
fn go_field(map: &serde_json::Map<String, Value>, name: &str) -> Option<Value> {
    if !name.starts_with(|first: char| first.is_ascii_uppercase()) {
        return None;
    }
    let mut same = map.iter().filter(|(key, _)| key.eq_ignore_ascii_case(name));
    match (same.next(), same.next()) {
        (Some((_, value)), None) => Some(value.clone()),
        _ => None,
    }
}

/// Converts the literal `\t` and `\n` that shells pass on to tabs and line feeds.
pub fn unescape(text: &str) -> String {
    text.replace("\\t", "\t").replace("\\n", "\n")
}

#[cfg(test)]
mod tests;
