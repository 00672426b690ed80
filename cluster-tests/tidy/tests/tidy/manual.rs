//! Guides stay short enough to follow, their examples are run, and each page of the manual can be found.

use std::path::{Path, PathBuf};

use crate::support::{root, sources};

/// A guide that needs more has a second task, or material for the reference.
const GUIDE_WORDS: usize = 900;
/// Enough for one current figure of each thing, with its command.
const PERFORMANCE_WORDS: usize = 1_000;
/// The pages of the reference that host tests run, because their examples need more than a page can prepare.
const RUN_LIKE_GUIDES: &[&str] = &[
    "reference/devices.md",
    "reference/keys.md",
    "reference/monitoring.md",
    "reference/rounds.md",
    "reference/traefik.md",
];

/// The Markdown files in `docs`, by their paths in it.
fn pages() -> Vec<(PathBuf, String)> {
    let docs = root().join("docs");
    let mut pages = Vec::new();
    for (path, content) in sources() {
        if let Ok(path) = path.strip_prefix(&docs) {
            pages.push((path.to_owned(), content));
        }
    }
    pages.retain(|(path, _)| path.extension().is_some_and(|end| end == "md"));
    pages
}

fn is_run_by_a_host_test(path: &Path) -> bool {
    let mut parts = ["guides", "start"].iter().chain(RUN_LIKE_GUIDES);
    parts.any(|part| path.starts_with(part))
}

/// The words outside of code blocks.
fn words(page: &str) -> usize {
    let prose = page.split("```").step_by(2);
    prose.flat_map(str::split_whitespace).count()
}

#[test]
fn each_guide_and_the_performance_page_are_short() {
    let pages = pages();
    for (part, limit) in [
        ("guides", GUIDE_WORDS),
        ("reference/performance.md", PERFORMANCE_WORDS),
    ] {
        let found = Vec::from_iter(pages.iter().filter(|(path, _)| path.starts_with(part)));
        assert!(!found.is_empty(), "{part} is missing");
        for (path, page) in found {
            let count = words(page);
            assert!(count <= limit, "{} has {count} words", path.display());
        }
    }
}

#[test]
fn a_test_names_each_guide_that_shows_output() {
    let mut tests = sources();
    tests.retain(|(path, _)| path.starts_with(root().join("cluster-tests/tests")));
    let mut pages = pages();
    pages.retain(|(path, page)| {
        let name = format!("docs/{}\"", path.display());
        is_run_by_a_host_test(path)
            && page.contains("```console")
            && !tests.iter().any(|(_, test)| test.contains(&name))
    });
    let untested = Vec::from_iter(pages.iter().map(|(path, _)| path));
    assert!(
        untested.is_empty(),
        "run these pages with hosts::manual::Page::read: {untested:?}"
    );
}

#[test]
fn each_page_of_the_reference_that_shows_output_can_be_run() {
    let mut pages = pages();
    pages.retain(|(path, page)| {
        path.starts_with("reference")
            && !is_run_by_a_host_test(path)
            && page.contains("```console")
            && !page.contains("\n<!-- test ")
    });
    let untested = Vec::from_iter(pages.iter().map(|(path, _)| path));
    assert!(
        untested.is_empty(),
        "prepare the examples of these pages as hosts/manual/scripted.rs says: {untested:?}"
    );
}

#[test]
fn no_guide_begins_with_a_warning() {
    let mut pages = pages();
    pages.retain(|(path, page)| {
        let first_paragraph = page.split("\n\n").nth(1).unwrap_or_default();
        path.starts_with("guides") && first_paragraph.starts_with("**")
    });
    let wrong = Vec::from_iter(pages.iter().map(|(path, _)| path));
    assert!(
        wrong.is_empty(),
        "say first what these are for, and put each warning at its step: {wrong:?}"
    );
}

#[test]
fn the_index_lists_every_page() {
    let index = std::fs::read_to_string(root().join("docs/SUMMARY.md")).expect("an index");
    let mut pages = pages();
    // These have a generated index, which scripts/manual adds to the site's.
    pages.retain(|(path, _)| !path.starts_with("reference/commands"));
    for (path, _) in pages {
        let link = format!("]({})", path.display());
        assert!(
            path.ends_with("SUMMARY.md") || index.contains(&link),
            "SUMMARY.md lacks {}",
            path.display()
        );
    }
}

#[test]
fn pages_that_the_source_names_exist() {
    let mut wrong = Vec::new();
    for (path, content) in sources() {
        if !content.contains("docs/") {
            continue;
        }
        let names = content.split(|c: char| !c.is_alphanumeric() && !"/._-".contains(c));
        for name in names.map(|name| name.trim_matches(['.', '/'])) {
            if name.starts_with("docs/") && name.ends_with(".md") && !root().join(name).exists() {
                wrong.push(format!("{}: {name}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
