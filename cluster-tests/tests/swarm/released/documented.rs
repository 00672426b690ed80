//! `docs/formats.md` names each path in the data roots of the last release.

use std::collections::BTreeSet;
use std::fs::{self, File};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::REPOSITORY;
use cluster_tests::hosts::stored::{self, protected};
use flate2::read::GzDecoder;
use regex::Regex;

/// The paths of the section about the data root. Words in capitals and `*` stand for any text.
fn named_paths(page: &str) -> Result<Vec<String>> {
    let (_, rest) = page
        .split_once("\n## The data root")
        .context("no section")?;
    let section = rest.split("\n## ").next().unwrap_or(rest);
    let (mut paths, mut base) = (Vec::new(), "");
    for line in section.lines() {
        if line.starts_with("### ") {
            base = if line == "### Volumes" {
                "volumes/NAME/"
            } else {
                ""
            };
        } else if let Some(row) = line.strip_prefix("| ") {
            let cell = row.split('|').next().unwrap_or(row);
            let mut first: Option<&str> = None;
            for name in cell.split('`').skip(1).step_by(2) {
                // A later name in a cell is an ending of the first, a path of its own, or in the first one's directory.
                let before = match first {
                    Some(first) if name.starts_with('.') => first,
                    Some(first) if !name.trim_end_matches('/').contains('/') => {
                        &first[..first
                            .trim_end_matches('/')
                            .rfind('/')
                            .map_or(0, |at| at + 1)]
                    }
                    _ => "",
                };
                paths.push(format!("{base}{before}{name}"));
                first.get_or_insert(name);
            }
        } else if let Some(entry) = line.strip_prefix("  ") {
            paths.extend(
                entry
                    .split(' ')
                    .next()
                    .map(|it| format!("standbys/ID/{it}")),
            );
        }
    }
    Ok(paths)
}

/// Matches the named paths, the directories above them, and all that is in a directory of which no part is named.
fn matcher(paths: &[String]) -> Result<Regex> {
    let variable = Regex::new(r"[A-Z]+|\\\*")?;
    let mut choices = Vec::new();
    for path in paths {
        let escaped = regex::escape(path);
        let pattern = variable.replace_all(&escaped, "\0");
        let above = pattern.match_indices('/').map(|(at, _)| &pattern[..at]);
        choices.extend(above.map(str::to_owned));
        let has_parts = paths.iter().any(|it| it != path && it.starts_with(path));
        choices.push(match path.ends_with('/') && !has_parts {
            true => format!("{pattern}.*"),
            false => pattern.to_string(),
        });
    }
    let choices = choices.join("|").replace('\0', "[^/]+");
    Ok(Regex::new(&format!("^({choices})$"))?)
}

#[test]
fn the_page_about_formats_names_each_recorded_path() -> Result<()> {
    let page = fs::read_to_string(format!("{REPOSITORY}/docs/formats.md"))?;
    let named = matcher(&named_paths(&page)?)?;
    for other in [
        "other",
        "volumes/v/other",
        "standbys/s/other",
        "swarm/raft/other",
    ] {
        ensure!(!named.is_match(other), "{other} counts as named");
    }
    let seen = super::seen_file(stored::releases().last().context("no release")?);
    let of_stacks = ["m1", "w1"].map(|host| protected::archive(&seen, host));
    let mut paths = BTreeSet::new();
    for archive in of_stacks.into_iter().chain([seen.with_extension("tar.gz")]) {
        for entry in tar::Archive::new(GzDecoder::new(File::open(archive)?)).entries()? {
            let path = entry?.path()?.to_string_lossy().into_owned();
            paths.insert(
                path.trim_start_matches("./")
                    .trim_end_matches('/')
                    .to_owned(),
            );
        }
    }
    ensure!(paths.iter().any(|it| it.starts_with("standbys/")));
    paths.retain(|it| !it.is_empty() && !named.is_match(it));
    ensure!(paths.is_empty(), "docs/formats.md lacks {paths:#?}");
    Ok(())
}
