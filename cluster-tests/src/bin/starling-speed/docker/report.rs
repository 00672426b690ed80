//! The table and the plot, and their places in the README and the manual.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::engine::Kind;
use super::parts::{PARTS, Row, rows};
use super::results::{Cell, Results, number};
use crate::figures::distinct;
use crate::plot::{self, Bar, Panel};

pub(super) const BEGIN: &str = "<!--scripts/bench-->\n";
const END: &str = "<!--/scripts/bench-->\n";
pub(super) const README: &str = "README.md";
pub(super) const MANUAL: &str = "docs/reference/performance.md";
pub(super) const PLOT: &str = "docs/images/bench.svg";

/// A property of the cells that were measured, such as "3", or "3 or 5" if their numbers of runs differ.
fn property(results: &Results, kinds: &[Kind], rows: &[&Row], of: fn(Cell) -> String) -> String {
    let cells = kinds
        .iter()
        .flat_map(|kind| rows.iter().map(|row| results.get(*kind, row)));
    distinct(cells.filter(|cell| cell.runs() > 0).map(of)).join(" or ")
}

pub(super) fn table(results: &Results, rows: &[&Row]) -> String {
    let heads = Kind::BOTH.map(|kind| {
        let version = property(results, &[kind], rows, |cell| cell.version);
        format!("{} {version}", kind.title())
    });
    let mut table = format!("| Measurement | {} |\n|---|---|---|", heads.join(" | "));
    for row in rows {
        let cells = Kind::BOTH.map(|kind| {
            let bold = if results.winner(row) == Some(kind) {
                "**"
            } else {
                ""
            };
            format!("{bold}{}{bold}", results.get(kind, row))
        });
        table += &format!("\n| {} | {} |", row.label, cells.join(" | "));
    }
    table
}

pub(super) fn plot(results: &Results) -> String {
    let bar = |kind: Kind, row: &Row| {
        let cell = results.get(kind, row);
        let summary = cell.summary().filter(|_| cell.errors.is_empty());
        Bar {
            label: kind.title().to_owned(),
            value: summary.map_or(0.0, |[median, ..]| median),
            text: Some(summary.map_or_else(|| cell.to_string(), |[median, ..]| number(median))),
            range: summary.map(|[_, low, high]| (low, high)),
            color: if kind == Kind::Starling {
                plot::STRONG
            } else {
                plot::FAINT
            },
        }
    };
    let panel = |row: &Row| Panel {
        title: row.label.replace('`', "") + if row.more_is_better { " ↑" } else { "" },
        bars: Kind::BOTH.map(|kind| bar(kind, row)).into(),
    };
    let panels: Vec<Panel> = rows().into_iter().map(panel).collect();
    plot::of_panels(
        &panels,
        "Bars are medians and lines are ranges. Shorter is better, except with ↑.",
    )
}

fn section(results: &Results, rows: &[&Row], link: &str) -> String {
    let runs = property(results, &Kind::BOTH, rows, |cell| cell.runs().to_string());
    let cores = property(results, &Kind::BOTH, rows, |cell| cell.cores.to_string());
    let info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = info
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let processor = model
        .map_or(std::env::consts::ARCH, |(_, name)| name)
        .replace("(R)", "");
    let caption =
        format!("Medians (ranges) of {runs} runs on {cores} cores ({processor}); bold is better.");
    format!(
        "\n{caption}\n\n{}\n\n![All measurements]({link})\n\n",
        table(results, rows)
    )
}

/// The README gets its own rows, and all that Starling loses.
pub(super) fn write(results: &Results, root: &Path) -> Result<()> {
    let is_missing = |row: &Row| {
        Kind::BOTH
            .iter()
            .any(|kind| results.get(*kind, row).version.is_empty())
    };
    let missing = PARTS.iter().filter(|part| part.rows.iter().any(is_missing));
    let missing: Vec<&str> = missing.map(|part| part.name).collect();
    ensure!(
        missing.is_empty(),
        "nothing was written: first measure --only {}",
        missing.join(",")
    );

    let mut short = rows();
    short.retain(|row| row.in_readme || results.winner(row) == Some(Kind::Docker));
    let mut files = vec![(PLOT, plot(results))];
    for (page, rows, link) in [
        (README, short, PLOT),
        (MANUAL, rows(), "../images/bench.svg"),
    ] {
        let old =
            fs::read_to_string(root.join(page)).with_context(|| format!("cannot read {page}"))?;
        let around = old
            .split_once(BEGIN)
            .and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
        let (before, after) = around.with_context(|| {
            format!(
                "nothing was written: {page} needs the lines {} and {}",
                BEGIN.trim(),
                END.trim()
            )
        })?;
        let section = section(results, &rows, link);
        files.push((page, format!("{before}{BEGIN}{section}{END}{after}")));
    }
    for (file, content) in files {
        fs::write(root.join(file), content).with_context(|| format!("cannot write {file}"))?;
    }
    Ok(())
}
