//! The report after a build: its warnings, and why it failed.

use super::display::printable;
use super::{Built, Options};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buildkit::proto::{RpcStatus, VertexWarning};
use buildkit::{Message, Status, names};
use client::{Error, Result};
use console::Console;
use dockerfile::Lines;
use serde_json::Value;

fn count(warnings: usize) -> String {
    match warnings {
        0 => "no warnings found".to_owned(),
        1 => "1 warning found".to_owned(),
        many => format!("{many} warnings found"),
    }
}

pub(super) fn warnings(warnings: &[VertexWarning]) -> String {
    let lines = warnings
        .iter()
        .map(|warning| format!("\n - {}", printable(&warning.short)));
    format!("\n {}:{}", count(warnings.len()), lines.collect::<String>())
}

/// Prints the findings of `--check`. Any warning is a failure.
pub(super) fn checked(console: &mut Console, checks: &[(&Options, &Built)]) -> Result<()> {
    let mut found = Vec::new();
    for (options, built) in checks {
        let result = built
            .metadata
            .get("result.json")
            .and_then(|json| serde_json::from_str(json).ok());
        let result: Value = result
            .ok_or_else(|| Error::Failed("the daemon did not check the Dockerfile".to_owned()))?;
        let colon = if options.name.is_empty() { "" } else { ": " };
        for warning in result["warnings"].as_array().into_iter().flatten() {
            let [rule, url, detail] = ["ruleName", "url", "detail"]
                .map(|key| printable(warning[key].as_str().unwrap_or_default().as_bytes()));
            let dash = if url.is_empty() { "" } else { " - " };
            let lines =
                excerpt(&result["sources"][0], &warning["location"]["ranges"]).unwrap_or_default();
            found.push(format!(
                "\nWARNING: {}{colon}{rule}{dash}{url}\n{detail}\n{lines}",
                options.name
            ));
        }
    }
    console.line(format!("Check complete, {}.", count(found.len())))?;
    console.write(found.concat().as_bytes())?;
    found.is_empty().then_some(()).ok_or(Error::Silent)
}

pub(super) fn failure(name: &str, status: &Status) -> String {
    let mut text = source(status).unwrap_or_default();
    let gap = if name.is_empty() { "" } else { " " };
    text += &format!("ERROR: failed to build{gap}{name}: {}", status.message());
    text
}

/// Returns the Dockerfile lines that an error refers to.
fn source(status: &Status) -> Option<String> {
    let details = RpcStatus::decode(status.details()).ok()?.details;
    let detail = details
        .iter()
        .find(|detail| detail.type_url == names::SOURCE_DETAIL)?;
    let source: Value = serde_json::from_slice(&detail.value).ok()?;
    excerpt(&source["info"], &source["ranges"])
}

fn excerpt(info: &Value, ranges: &Value) -> Option<String> {
    let file = STANDARD.decode(info["data"].as_str()?).ok()?;
    let positions = ranges
        .as_array()?
        .iter()
        .flat_map(|range| [&range["start"], &range["end"]]);
    let lines = positions.filter_map(|position| usize::try_from(position["line"].as_u64()?).ok());
    let (start, end) = (lines.clone().min()?, lines.max()?);
    let text = Lines { start, end }.excerpt(info["filename"].as_str()?, &file);
    Some(
        text.lines()
            .map(|line| printable(line.as_bytes()) + "\n")
            .collect(),
    )
}
