//! The figures of one size, printed as they are measured.

use crate::Size;
use anyhow::Result;
use serde_json::{Map, Value};

pub(crate) struct Row(Map<String, Value>);

impl Row {
    pub(crate) fn begin(size: Size) -> Row {
        println!("== {} hosts, {} tasks", size.hosts, size.tasks);
        let size = [("hosts", size.hosts), ("tasks", size.tasks)];
        Row(size
            .map(|(key, n)| (key.into(), n.into()))
            .into_iter()
            .collect())
    }

    /// Adds a figure. Its key ends with the unit.
    pub(crate) fn add(&mut self, key: &str, value: f64, meaning: &str) {
        let value = (value * 100.0).round() / 100.0;
        println!("{key:<22}{value:>10}  {meaning}");
        self.0.insert(key.into(), value.into());
    }

    /// The row as JSON. After a failure it has the figures up to there, and the error.
    pub(crate) fn end(mut self, outcome: &Result<()>) -> Value {
        self.0.insert("holds".into(), outcome.is_ok().into());
        if let Err(error) = outcome {
            self.0.insert("error".into(), format!("{error:#}").into());
        }
        self.0.into()
    }
}
