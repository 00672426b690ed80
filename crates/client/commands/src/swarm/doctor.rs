//! `swarm doctor`: diagnoses problems between hosts and suggests fixes.

use api_types::starling::{Diagnosis, Finding};
use bytes::Bytes;
use clap::Args;
use client::{Error, Result};
use console::session::Session;
use console::table::{align, capitalized};
use console::template::{Missing, Template, unescape};
use serde_json::Value;
use std::time::Duration;

const PATH: &str = "/swarm/doctor";
/// The notes in the text. Each unprotected volume has one, and they must not push the findings off the screen.
const MAX_NOTES: usize = 5;
/// The lines about visitors.
const MAX_NOTICED: usize = 3;
/// How often a new swarm with findings is examined again, and the pause before that. Its last host may still be setting up.
const RECHECKS: usize = 2;
const RECHECK_PAUSE: Duration = Duration::from_secs(2);

/// Flags of `swarm doctor`.
#[derive(Debug, Clone, Default, Args)]
pub struct DoctorArgs {
    /// Format the output: 'json', or a Go TEMPLATE such as '{{len .Findings}}'
    #[arg(long, value_name = "FORMAT")]
    pub format: Option<String>,
    /// Also exit with 1 for the other problems
    #[arg(long)]
    pub strict: bool,
}

pub(super) async fn run(session: &mut Session, args: &DoctorArgs) -> Result<()> {
    let answer: Bytes = session.client.get_bytes(PATH, &[]).await?;
    let wrong = |why: api_types::DecodeError| Error::Answer {
        path: PATH.to_owned(),
        why: why.to_string(),
    };
    let diagnosis: Diagnosis = api_types::from_json(&answer).map_err(wrong)?;
    match args.format.as_deref().filter(|format| !format.is_empty()) {
        Some("json") => {
            let json = String::from_utf8_lossy(&answer);
            session.console.verbatim(json.trim_end())?;
        }
        Some(template) => {
            let value: Value = api_types::from_json(&answer).map_err(wrong)?;
            let template = Template::parse(&unescape(template))?;
            let text = template.render(&value, Missing::Empty)?;
            session.console.verbatim(text)?;
        }
        None => session.console.text(&text(&diagnosis))?,
    }
    match diagnosis.findings.is_empty() && (!args.strict || diagnosis.other_problems.is_empty()) {
        true => Ok(()),
        false => Err(Error::Silent),
    }
}

/// Examines a swarm that has just been set up. Fails with the findings if one breaks services, and otherwise prints them.
/// Returns whether there are none.
pub(super) async fn check_new(session: &mut Session) -> Result<bool> {
    session.console.line("Checking the swarm...")?;
    let is_broken = |it: &Diagnosis| it.findings.iter().any(|it| it.severity == "error");
    let mut diagnosis: Diagnosis = session.client.get(PATH, &[]).await?;
    for _ in 0..RECHECKS {
        if diagnosis.findings.is_empty() {
            break;
        }
        tokio::time::sleep(RECHECK_PAUSE).await;
        diagnosis = session.client.get(PATH, &[]).await?;
    }
    if is_broken(&diagnosis) {
        let text = text(&diagnosis);
        return Err(Error::Failed(format!(
            "the swarm does not work yet:\n{}",
            text.trim_end()
        )));
    }
    if !diagnosis.findings.is_empty() || !diagnosis.not_checked.is_empty() {
        session.console.text(&text(&diagnosis))?;
    }
    Ok(diagnosis.findings.is_empty())
}

/// Whether something is broken, and what visitors notice. Empty if there is no problem.
fn verdict(diagnosis: &Diagnosis) -> String {
    let all = Vec::from_iter(diagnosis.findings.iter().chain(&diagnosis.other_problems));
    let mut text = match (all.iter().find(|it| it.severity == "error"), all.len()) {
        (_, 0) => return String::new(),
        (Some(first), _) => format!("Something is broken: {}.\n", first.problem),
        (None, _) if !diagnosis.noticed.is_empty() => "Something needs you now.\n".to_owned(),
        (None, 1) => "Nothing is broken now, but 1 problem may cause harm later.\n".to_owned(),
        (None, count) => {
            format!("Nothing is broken now, but {count} problems may cause harm later.\n")
        }
    };
    for clause in diagnosis.noticed.iter().take(MAX_NOTICED) {
        text += &format!("For visitors: {clause}.\n");
    }
    match diagnosis.noticed.len() {
        0 => text += "For visitors: no route or service is known to be down.\n",
        count if count > MAX_NOTICED => {
            text += &format!("For visitors: {} more, below.\n", count - MAX_NOTICED)
        }
        _ => {}
    }
    text + "\n"
}

fn text(diagnosis: &Diagnosis) -> String {
    verdict(diagnosis) + &details(diagnosis)
}

/// Renders the findings as a table, or as one line if there are none, and then other problems and notes.
fn details(diagnosis: &Diagnosis) -> String {
    let Diagnosis {
        hosts,
        checked,
        findings,
        not_checked,
        other_problems,
        notes,
        noticed: _,
    } = diagnosis;
    let note = |it: &Finding| format!("Note: {}: {}\n", it.problem, it.remedy);
    let more = notes.len().saturating_sub(MAX_NOTES);
    let mut notes: String = notes.iter().take(MAX_NOTES).map(note).collect();
    if more > 0 {
        notes.push_str(&format!("Note: {more} more, which '--format json' lists\n"));
    }
    if !other_problems.is_empty() {
        notes = table("OTHER PROBLEM", other_problems) + &notes;
    }
    let list = |what: &str, things: &[String]| match things {
        [] => String::new(),
        _ => format!("{what}: {}.", things.join("; ")),
    };
    if findings.is_empty() {
        let count = match hosts.len() {
            1 => "1 host".to_owned(),
            count => format!("{count} hosts"),
        };
        let on = match other_problems.is_empty() {
            true => format!("Nothing is wrong on {count}."),
            false => format!("The checks of {count} have passed, but there are other problems."),
        };
        let parts = [
            on,
            list("Checked", checked),
            list("Not checked", not_checked),
        ];
        let parts = parts.into_iter().filter(|part| !part.is_empty());
        return parts.collect::<Vec<_>>().join(" ") + "\n" + &notes;
    }
    let mut text = table("FINDING", findings);
    if !notes.is_empty() {
        text.push_str(&format!("\n{notes}"));
    }
    if !not_checked.is_empty() {
        text.push_str(&format!("\n{}\n", list("Not checked", not_checked)));
    }
    text
}

fn table(heading: &str, findings: &[Finding]) -> String {
    let line = |it: &Finding| {
        format!(
            "{}\t{}: {}\n",
            capitalized(&it.severity),
            it.problem,
            it.remedy
        )
    };
    let lines: String = findings.iter().map(line).collect();
    align(&format!("SEVERITY\t{heading}\n{lines}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(severity: &str, problem: &str, remedy: &str) -> Finding {
        Finding {
            severity: severity.into(),
            problem: problem.into(),
            remedy: remedy.into(),
            ..Finding::default()
        }
    }

    #[test]
    fn nothing_found_is_one_line() {
        let mut diagnosis = Diagnosis {
            hosts: vec!["h1".into(), "h2".into()],
            checked: vec!["tunnels".into(), "clocks".into()],
            ..Diagnosis::default()
        };
        let all = "Nothing is wrong on 2 hosts. Checked: tunnels; clocks.";
        assert_eq!(text(&diagnosis), format!("{all}\n"));
        diagnosis.not_checked = vec!["h3: its version is older".into()];
        let rest = "Not checked: h3: its version is older.";
        assert_eq!(text(&diagnosis), format!("{all} {rest}\n"));
        diagnosis.other_problems = vec![finding("warning", "data is lost", "keep it")];
        assert!(text(&diagnosis).starts_with("Nothing is broken now, but 1 problem may"));
        assert!(text(&diagnosis).contains("\nThe checks of 2 hosts have passed, but"));
        (diagnosis.other_problems).push(finding("error", "db has no task", "start it"));
        diagnosis.noticed = vec!["https://shop answers 503".into()];
        let first =
            "Something is broken: db has no task.\nFor visitors: https://shop answers 503.\n\n";
        assert!(text(&diagnosis).starts_with(first));
    }

    #[test]
    fn findings_are_a_table_with_remedies() {
        let diagnosis = Diagnosis {
            findings: vec![
                finding("error", "a port is closed", "open it"),
                finding("warning", "a clock is wrong", "set it"),
            ],
            not_checked: vec!["h3: older".into()],
            ..Diagnosis::default()
        };
        let lines = [
            "Something is broken: a port is closed.",
            "For visitors: no route or service is known to be down.",
            "",
            "SEVERITY   FINDING",
            "Error      a port is closed: open it",
            "Warning    a clock is wrong: set it",
            "",
            "Not checked: h3: older.",
            "",
        ];
        assert_eq!(text(&diagnosis), lines.join("\n"));
    }
}
