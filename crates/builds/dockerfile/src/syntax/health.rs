//! HEALTHCHECK.

use notation::units::{format_duration, parse_probe_duration};
use serde_json::{Value, json};

use super::{Command, Flags, arguments, words};

/// Flags, and their fields in an image's configuration.
const TIMES: [(&str, &str); 4] = [
    ("interval", "Interval"),
    ("timeout", "Timeout"),
    ("start-period", "StartPeriod"),
    ("start-interval", "StartInterval"),
];

/// A health check. Zero values select the engine's defaults.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Health {
    /// `None` stands for `HEALTHCHECK NONE`.
    pub(super) command: Option<Command>,
    nanos: [i64; 4],
    retries: u32,
}

impl Health {
    pub(super) fn parse(flags: &Flags, text: &str) -> Result<Self, String> {
        let (kind, rest) = words::first(text);
        let command = match (
            kind.to_ascii_uppercase().as_str(),
            arguments::command(rest)?,
        ) {
            ("NONE", _) if rest.is_empty() => None,
            ("NONE", _) => return Err("HEALTHCHECK NONE takes no arguments".into()),
            ("CMD", command) if !rest.is_empty() && command != Command::Exec(Vec::new()) => {
                Some(command)
            }
            ("CMD", _) => return Err("Missing command after HEALTHCHECK CMD".into()),
            (other, _) => return Err(format!("Unknown type {other:?} in HEALTHCHECK (try CMD)")),
        };
        let mut nanos = [0; 4];
        for (nanos, (flag, _)) in nanos.iter_mut().zip(TIMES) {
            *nanos = parse_probe_duration(flags.get(flag).unwrap_or("0"))
                .map_err(|why| format!("--{flag}: {why}"))?;
        }
        let retries = flags.get("retries").unwrap_or("0");
        let retries = retries.parse().map_err(|_| {
            format!("--retries must be a number and cannot be negative ({retries})")
        })?;
        Ok(Self {
            command,
            nanos,
            retries,
        })
    }

    fn test(&self) -> Vec<&str> {
        match &self.command {
            None => vec!["NONE"],
            Some(Command::Shell(text)) => vec!["CMD-SHELL", text],
            Some(Command::Exec(words)) => ["CMD"]
                .into_iter()
                .chain(words.iter().map(String::as_str))
                .collect(),
        }
    }

    pub(crate) fn config(&self) -> Value {
        let times = TIMES.iter().map(|(_, field)| *field).zip(self.nanos);
        let set = times
            .chain([("Retries", self.retries.into())])
            .filter(|(_, number)| *number != 0);
        set.map(|(field, number)| (field, json!(number)))
            .chain([("Test", json!(self.test()))])
            .collect()
    }

    /// Formats the check as Go prints the struct.
    pub(crate) fn history(&self) -> String {
        let times: String = TIMES
            .iter()
            .zip(self.nanos)
            .map(|((_, field), nanos)| format!(" {field}:{}", format_duration(nanos)))
            .collect();
        format!(
            "{{Test:[{}]{times} Retries:{}}}",
            self.test().join(" "),
            self.retries
        )
    }
}
