//! What a run found. It is printed at the end, all at once.

use notation::words::quote;
use std::collections::BTreeSet;

/// What a finding means for its object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    /// It works, but not quite as in Docker.
    Note,
    /// The user may have to act before a project is deployed.
    Step,
    /// It continues once Docker no longer uses it.
    Wait,
    /// It does not work until the user acts.
    Error,
}

/// Findings, each with its object, such as `volume data`.
#[derive(Debug, Default)]
pub(crate) struct Report {
    findings: BTreeSet<(Level, String, String)>,
    /// The values of `--accept`.
    accepted: Vec<String>,
}

impl Report {
    pub(crate) fn accepting(names: &[String]) -> Report {
        Report {
            findings: BTreeSet::new(),
            accepted: names.to_vec(),
        }
    }

    pub(crate) fn accepts(&self, name: &str) -> bool {
        self.accepted.iter().any(|it| it == name)
    }

    /// Adds an error, unless `--accept` has its name.
    pub(crate) fn refuse(&mut self, object: &str, name: &str, text: &str) {
        if !self.accepts(name) {
            let text = format!("{text}; or pass --accept {}", quote(name));
            self.add(Level::Error, object, text);
        }
    }

    /// The findings of one level, each after its object.
    pub(crate) fn at(&self, level: Level) -> impl Iterator<Item = String> {
        let found = self.findings.iter().filter(move |found| found.0 == level);
        found.map(|(_, object, text)| format!("{object}: {text}"))
    }

    pub(crate) fn add(&mut self, level: Level, object: &str, text: impl Into<String>) {
        self.findings
            .insert((level, object.to_owned(), text.into()));
    }

    pub(crate) fn count(&self, level: Level) -> usize {
        self.at(level).count()
    }

    /// Whether the object has an error or waits.
    pub(crate) fn holds_back(&self, object: &str) -> bool {
        let mut findings = self.findings.iter();
        findings.any(|(level, of, _)| *level >= Level::Wait && of == object)
    }

    /// The most important findings come last, where a terminal still shows them.
    pub(crate) fn text(&self) -> String {
        let (mut text, mut previous) = (String::new(), None);
        for (level, object, finding) in &self.findings {
            if previous.replace(level) != Some(level) {
                text += match level {
                    Level::Note => "\nDifferences:\n",
                    Level::Step => "\nBefore the deploy:\n",
                    Level::Wait => "\nLeft for the switch:\n",
                    Level::Error => "\nProblems:\n",
                };
            }
            text += &format!("  {object}: {finding}\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_grouped_and_listed_once() {
        let mut report = Report::default();
        report.add(Level::Error, "secret a", "missing");
        report.add(Level::Note, "node b", "drained");
        report.add(Level::Error, "secret a", "missing");
        assert_eq!(
            report.text(),
            "\nDifferences:\n  node b: drained\n\nProblems:\n  secret a: missing\n"
        );
        assert!(report.holds_back("secret a") && !report.holds_back("node b"));
    }
}
