//! Writes the values of one scrape in Prometheus's text format 0.0.4.
//!
//! prometheus-client encodes a label set again for each series. A container has twenty series with the same 500 bytes
//! of labels, so [`Labels`] are encoded once and then copied.

use std::fmt::{Display, Write};

/// An encoded set of labels.
#[derive(Clone, Debug, Default)]
pub struct Labels(String);

impl Labels {
    /// The empty set.
    pub const NONE: &Labels = &Labels(String::new());

    /// Encodes pairs of name and value. The names must be valid and distinct; the values may be any text.
    pub fn of<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Labels {
        let mut text = String::new();
        for pair in pairs {
            if !text.is_empty() {
                text.push(',');
            }
            push_label(&mut text, pair);
        }
        Labels(text)
    }
}

fn push_label(text: &mut String, (name, value): (&str, &str)) {
    text.push_str(name);
    text.push_str("=\"");
    if value
        .bytes()
        .any(|byte| matches!(byte, b'\\' | b'"' | b'\n'))
    {
        let value = value.replace('\\', r"\\").replace('"', "\\\"");
        text.push_str(&value.replace('\n', r"\n"));
    } else {
        text.push_str(value);
    }
    text.push('"');
}

/// The response to a scrape.
#[derive(Debug, Default)]
pub struct Page(pub(crate) String);

impl Page {
    /// Begins a family of gauges. Each name may be used once.
    pub fn gauges<'a>(&'a mut self, name: &'a str, help: &str) -> Family<'a> {
        self.family(name, "gauge", help)
    }

    /// Begins a family of counters, whose name includes `_total`.
    pub fn counters<'a>(&'a mut self, name: &'a str, help: &str) -> Family<'a> {
        self.family(name, "counter", help)
    }

    /// Begins a family of histograms whose buckets have these upper bounds.
    pub fn histograms<'a>(&'a mut self, name: &str, help: &str, bounds: &[f64]) -> Histograms<'a> {
        self.family(name, "histogram", help);
        let bounds = bounds.iter().map(f64::to_string);
        Histograms {
            text: &mut self.0,
            names: ["bucket", "sum", "count"].map(|suffix| format!("{name}_{suffix}")),
            bounds: bounds.chain(["+Inf".into()]).collect(),
        }
    }

    /// Writes a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.gauges(name, help).add(Labels::NONE, value);
    }

    /// What was written so far.
    pub fn text(&self) -> &str {
        &self.0
    }

    fn family<'a>(&'a mut self, name: &'a str, kind: &str, help: &str) -> Family<'a> {
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "# HELP {name} {help}.\n# TYPE {name} {kind}");
        let text = &mut self.0;
        Family { text, name }
    }
}

/// The series of one name. It borrows the page, because the format requires them to be adjacent.
#[derive(Debug)]
pub struct Family<'a> {
    text: &'a mut String,
    name: &'a str,
}

impl Family<'_> {
    /// Adds a series. `value` is a finite number.
    pub fn add(&mut self, labels: &Labels, value: impl Display) {
        self.add_with(labels, None, value);
    }

    /// Adds a series that may have one more label.
    pub fn add_with(&mut self, labels: &Labels, more: Option<(&str, &str)>, value: impl Display) {
        self.text.push_str(self.name);
        if !labels.0.is_empty() || more.is_some() {
            self.text.push('{');
            self.text.push_str(&labels.0);
            if let Some(more) = more {
                if !labels.0.is_empty() {
                    self.text.push(',');
                }
                push_label(self.text, more);
            }
            self.text.push('}');
        }
        let _ = writeln!(self.text, " {value}");
    }
}

/// The histograms of one name.
#[derive(Debug)]
pub struct Histograms<'a> {
    text: &'a mut String,
    /// The names of the buckets, the sum and the count.
    names: [String; 3],
    bounds: Vec<String>,
}

impl Histograms<'_> {
    /// Adds a histogram. `counts` is not cumulative, and has one more bucket than there are bounds.
    pub fn add(&mut self, labels: &Labels, counts: &[u64], sum: f64) {
        let (text, [bucket, sum_name, count_name]) = (&mut *self.text, &self.names);
        let mut total = 0_u64;
        let mut family = Family { text, name: bucket };
        for (bound, count) in self.bounds.iter().zip(counts) {
            total = total.saturating_add(*count);
            family.add_with(labels, Some(("le", bound)), total);
        }
        family.name = sum_name;
        family.add(labels, sum);
        family.name = count_name;
        family.add(labels, total);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_value_cannot_end_its_series() {
        let mut page = Page::default();
        let labels = Labels::of([("a", "x\"} 1\nforged{\\"), ("b", "é")]);
        let mut family = page.counters("n_total", "Help");
        family.add(&labels, 1.5);
        family.add_with(&labels, Some(("c", "\"")), 2);
        family.add_with(Labels::NONE, Some(("c", "")), 3);
        page.gauge("g", "Help", -1);
        let expected = r#"# HELP n_total Help.
# TYPE n_total counter
n_total{a="x\"} 1\nforged{\\",b="é"} 1.5
n_total{a="x\"} 1\nforged{\\",b="é",c="\""} 2
n_total{c=""} 3
# HELP g Help.
# TYPE g gauge
g -1
"#;
        assert_eq!(page.text(), expected);
    }
}
