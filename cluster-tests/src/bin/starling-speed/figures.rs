//! The samples of all runs, as a table and as JSON.

use serde_json::{Value, json};

/// What is measured, and its unit.
pub(crate) type Quantity = (&'static str, &'static str);

/// All samples, in the order in which they were taken.
#[derive(Default)]
pub(crate) struct Figures {
    samples: Vec<(Quantity, String, f64)>,
    /// The turns that gave no sample.
    failures: Vec<(Quantity, String)>,
}

impl Figures {
    pub(crate) fn note(&mut self, quantity: Quantity, subject: &str, sample: f64) {
        self.samples.push((quantity, subject.to_owned(), sample));
    }

    pub(crate) fn note_failure(&mut self, quantity: Quantity, subject: &str) {
        self.failures.push((quantity, subject.to_owned()));
    }

    /// The subjects that failed in every run.
    fn not_measured(&self, quantity: Quantity) -> Vec<&str> {
        let series = self.series(quantity);
        let failed = self.failures.iter().filter(|(other, _)| *other == quantity);
        let mut subjects = distinct(failed.map(|(_, subject)| subject.as_str()));
        subjects.retain(|subject| series.iter().all(|(other, _)| other != subject));
        subjects
    }

    fn quantities(&self) -> Vec<Quantity> {
        distinct(self.samples.iter().map(|(quantity, ..)| *quantity))
    }

    /// Each subject with its median, minimum and maximum.
    fn series(&self, quantity: Quantity) -> Vec<(&str, [f64; 3])> {
        let row = || {
            self.samples
                .iter()
                .filter(move |(other, ..)| *other == quantity)
        };
        let subjects = distinct(row().map(|(_, subject, _)| subject.as_str()));
        let summary = |subject| {
            let own = row().filter(|(_, other, _)| other == subject);
            (subject, summarize(own.map(|(.., value)| *value).collect()))
        };
        subjects.into_iter().map(summary).collect()
    }

    pub(crate) fn table(&self) -> String {
        let mut table = String::new();
        for (what, unit) in self.quantities() {
            table += &format!("{what}, {unit}");
            for (subject, summary) in self.series((what, unit)) {
                let [median, min, max] = summary.map(number);
                table += &format!(" | {subject}: {median} ({min} to {max})");
            }
            for subject in self.not_measured((what, unit)) {
                table += &format!(" | {subject}: not measured");
            }
            table.push('\n');
        }
        table
    }

    pub(crate) fn json(&self) -> Value {
        let row = |(what, unit): Quantity| {
            let series: Vec<Value> = (self.series((what, unit)).into_iter())
                .map(|(name, [median, min, max])| json!({"name": name, "median": median, "min": min, "max": max}))
                .collect();
            let missing = self.not_measured((what, unit));
            json!({"what": what, "unit": unit, "series": series, "not_measured": missing})
        };
        self.quantities().into_iter().map(row).collect()
    }
}

/// Writes a figure with about three digits.
pub(crate) fn number(value: f64) -> String {
    match value {
        ..10.0 => format!("{value:.2}"),
        10.0..100.0 => format!("{value:.1}"),
        _ => grouped(value.round() as u64),
    }
}

/// Writes a number with commas between its thousands.
pub(crate) fn grouped(count: u64) -> String {
    match count {
        ..1000 => count.to_string(),
        _ => format!("{},{:03}", grouped(count / 1000), count % 1000),
    }
}

/// Each value once, in the order of their first appearance.
pub(crate) fn distinct<T: PartialEq>(all: impl Iterator<Item = T>) -> Vec<T> {
    let mut seen = Vec::new();
    for item in all {
        if !seen.contains(&item) {
            seen.push(item);
        }
    }
    seen
}

/// The median, minimum and maximum of at least one sample.
pub(crate) fn summarize(mut samples: Vec<f64>) -> [f64; 3] {
    samples.sort_by(f64::total_cmp);
    let last = samples.len() - 1;
    let median = (samples[last / 2] + samples[samples.len() / 2]) / 2.0;
    [median, samples[0], samples[last]]
}
