//! The measured values, which are saved as they arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use anyhow::{Context, Result};
use serde_json::{Value, from_value, json};

use super::engine::{Engine, Kind};
use super::parts::Row;
use crate::figures::{grouped, summarize};

/// Two significant digits, or three from 10 on.
fn rounded(value: f64) -> f64 {
    let decimals = if value < 10.0 { 1 } else { 2 };
    format!("{value:.decimals$e}").parse().unwrap_or(value)
}

pub(super) fn number(value: f64) -> String {
    match rounded(value) {
        small @ ..1000.0 => small.to_string(),
        large => grouped(large as u64),
    }
}

/// One run of one row.
#[derive(Clone, Copy)]
pub(super) enum Outcome<'a> {
    Value(f64),
    Failed(&'a anyhow::Error),
    KernelLacks(&'a str),
}

/// All runs of one row on one engine.
#[derive(Clone, Default)]
pub(super) struct Cell {
    /// Empty if the row was never measured.
    pub(super) version: String,
    pub(super) cores: usize,
    pub(super) values: Vec<f64>,
    pub(super) errors: Vec<String>,
    pub(super) kernel_lacks: String,
}

impl Cell {
    /// The median, minimum and maximum.
    pub(super) fn summary(&self) -> Option<[f64; 3]> {
        (!self.values.is_empty()).then(|| summarize(self.values.clone()))
    }

    pub(super) fn runs(&self) -> usize {
        self.values.len() + self.errors.len()
    }

    fn json(&self) -> Value {
        json!({
            "version": self.version,
            "cores": self.cores,
            "values": self.values,
            "errors": self.errors,
            "kernel_lacks": self.kernel_lacks,
        })
    }

    fn parse(saved: &Value) -> Result<Cell> {
        Ok(Cell {
            version: from_value(saved["version"].clone())?,
            cores: from_value(saved["cores"].clone())?,
            values: from_value(saved["values"].clone())?,
            errors: from_value(saved["errors"].clone())?,
            kernel_lacks: from_value(saved["kernel_lacks"].clone())?,
        })
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.kernel_lacks.is_empty() {
            return write!(f, "kernel lacks {}", self.kernel_lacks);
        }
        let Some([median, low, high]) = self.summary().map(|summary| summary.map(number)) else {
            return f.write_str(if self.errors.is_empty() {
                "not measured"
            } else {
                "failed"
            });
        };
        f.write_str(&median)?;
        if low != high {
            write!(f, " ({low}–{high})")?;
        }
        if !self.errors.is_empty() {
            write!(f, "; {} of {} runs failed", self.errors.len(), self.runs())?;
        }
        Ok(())
    }
}

pub(super) struct Results {
    file: PathBuf,
    cells: BTreeMap<String, Cell>,
    of_this_run: BTreeSet<String>,
}

fn key(kind: Kind, row: &Row) -> String {
    format!("{}: {}", kind.name(), row.label)
}

fn read(file: &Path) -> Result<BTreeMap<String, Cell>> {
    let saved: BTreeMap<String, Value> = match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
        bytes => serde_json::from_slice(&bytes?)?,
    };
    let cells = saved
        .into_iter()
        .map(|(key, cell)| Ok((key, Cell::parse(&cell)?)));
    cells.collect()
}

impl Results {
    pub(super) fn open(file: &Path) -> Result<Results> {
        let cells = read(file)
            .with_context(|| format!("cannot read {}: remove it to start again", file.display()))?;
        Ok(Results {
            file: file.to_owned(),
            cells,
            of_this_run: BTreeSet::new(),
        })
    }

    pub(super) fn get(&self, kind: Kind, row: &Row) -> Cell {
        self.cells.get(&key(kind, row)).cloned().unwrap_or_default()
    }

    /// The first outcome of a run replaces those of earlier runs.
    pub(super) fn add(&mut self, engine: &Engine, row: &Row, outcome: Outcome) -> Result<()> {
        let key = key(engine.kind, row);
        let cell = self.cells.entry(key.clone()).or_default();
        if self.of_this_run.insert(key) {
            *cell = Cell {
                version: engine.version.clone(),
                cores: std::thread::available_parallelism()?.get(),
                ..Cell::default()
            };
        }
        match outcome {
            Outcome::Value(value) => cell.values.push(value),
            Outcome::Failed(error) => cell.errors.push(format!("{error:#}")),
            Outcome::KernelLacks(feature) => feature.clone_into(&mut cell.kernel_lacks),
        }
        let saved: Value = self
            .cells
            .iter()
            .map(|(key, cell)| (key.clone(), cell.json()))
            .collect();
        let partial = self.file.with_extension("partial");
        fs::write(&partial, format!("{saved:#}\n"))?;
        Ok(fs::rename(partial, &self.file)?)
    }

    /// The engine with fewer failed runs, or else with the better median as it is printed.
    pub(super) fn winner(&self, row: &Row) -> Option<Kind> {
        let rank = |kind| {
            let cell = self.get(kind, row);
            let median = cell.summary().map_or(0.0, |[median, ..]| rounded(median));
            let failed = cell.errors.len() as f64 / cell.runs() as f64;
            (cell.runs() > 0).then_some((failed, if row.more_is_better { -median } else { median }))
        };
        let (ours, theirs) = (rank(Kind::Starling)?, rank(Kind::Docker)?);
        (ours != theirs).then_some(if ours < theirs {
            Kind::Starling
        } else {
            Kind::Docker
        })
    }
}
