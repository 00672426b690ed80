//! What a run found. It is printed at the end, all at once.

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
pub(crate) struct Report(BTreeSet<(Level, String, String)>);

impl Report {
    pub(crate) fn add(&mut self, level: Level, object: &str, text: impl Into<String>) {
        self.0.insert((level, object.to_owned(), text.into()));
    }

    pub(crate) fn count(&self, level: Level) -> usize {
        self.0.iter().filter(|found| found.0 == level).count()
    }

    /// Whether the object has an error or waits.
    pub(crate) fn holds_back(&self, object: &str) -> bool {
        let mut findings = self.0.iter();
        findings.any(|(level, of, _)| *level >= Level::Wait && of == object)
    }

    /// The most important findings come last, where a terminal still shows them.
    pub(crate) fn text(&self) -> String {
        let (mut text, mut previous) = (String::new(), None);
        for (level, object, finding) in &self.0 {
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
