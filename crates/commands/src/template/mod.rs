//! Templates of `--format`.

mod empty;

use client::{Error, Result};
use notation::template::{Dialect, Found, Map, Value, docker};

pub use notation::template::print;

/// A parsed template.
#[derive(Debug, Clone)]
pub struct Template(notation::template::Template);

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
        notation::template::Template::parse(text, docker::FUNCTIONS)
            .map(Template)
            .map_err(Error::Template)
    }

    /// Renders the template.
    pub fn render(&self, data: &Value, missing: Missing) -> Result<String> {
        let times = missing == Missing::Empty && has_times(data);
        let dialect = Format {
            missing,
            headings: false,
            times,
        };
        self.0.render(data, &dialect).map_err(Error::Template)
    }

    /// Renders the headings of a table. Functions that change values leave headings unchanged.
    pub(crate) fn render_headings(&self, headings: &Value) -> Result<String> {
        let dialect = Format {
            missing: Missing::Error,
            headings: true,
            times: false,
        };
        self.0.render(headings, &dialect).map_err(Error::Template)
    }
}

struct Format {
    missing: Missing,
    /// Whether table headings are being rendered, which functions leave unchanged.
    headings: bool,
    /// Whether Docker's client treats some fields of this data as timestamps instead of strings.
    times: bool,
}

impl Dialect for Format {
    fn call(&self, name: &str, arguments: &[Value]) -> std::result::Result<Value, String> {
        if self.headings && name != "pad" {
            // The text comes first: `truncate .ID 5`.
            return Ok(arguments.first().cloned().unwrap_or_default());
        }
        docker::call(name, arguments)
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
        if let (Some(name), Missing::Empty) = (&found.absent, self.missing) {
            return empty::print(name);
        }
        let time = field
            .filter(|_| self.times)
            .and_then(|name| print_time(name, &found.value));
        Ok(time.unwrap_or_else(|| print(&found.value)))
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
    text.parse().ok().map(crate::image::go_time)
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
