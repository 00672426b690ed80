//! `mutants WORK-DIRECTORY [TEXT...]`, for `scripts/slow mutants`: breaks each guard in the files of `mutated.txt` once,
//! and looks for a test that fails. With texts, it takes only the mutants whose names contain one.
//!
//! A mutant that survives needs a test, or a reason in `survivors`. All mutants are in one build of a copy of the
//! checkout, because a build for each would take a day. Each meets only the tests in which its guard has the other value.
#![forbid(unsafe_code)]

mod confine;
mod guards;
mod suites;
mod switch;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use confine::Confinement;
use guards::Mutant;
use suites::{Baseline, Suite, Test};

const HOME: &str = "cluster-tests/mutants";
/// Tests that run at once. Many of them wait more than they compute.
const JOBS: usize = 3;
/// A mutant meets all tests of its own package. Of each other one, it meets the quickest up to this time, and at least one.
/// Only a survivor uses it all.
const TIME_FOR_EACH_PACKAGE: Duration = Duration::from_secs(20);

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let (work, texts) = arguments
        .split_first()
        .context("usage: mutants WORK-DIRECTORY [TEXT...]")?;
    let [tree, cache, scratch] =
        ["tree", "baselines", "scratch"].map(|it| Path::new(work).join(it));
    let (paths, suites) = read_selection()?;
    let mut mutants = copy_checkout(&tree, &paths)?;
    let explained = read_survivors()?;
    let names = BTreeSet::from_iter(mutants.iter().map(|it| it.name.clone()));
    for name in explained.difference(&names) {
        println!("{HOME}/survivors lists a mutant that no longer exists: {name}");
    }
    mutants.retain(|mutant| texts.is_empty() || texts.iter().any(|it| mutant.name.contains(it)));
    let selected = mutants.len();
    ensure!(selected > 0, "no mutant's name contains one of {texts:?}");
    // Survivors take most of the time.
    mutants.retain(|it| !explained.contains(&it.name));
    println!(
        "{selected} mutants, of which {} have a reason to survive",
        selected - mutants.len()
    );

    let tests = suites::build(&tree, &suites)?;
    fs::create_dir_all(&cache)?;
    // Tests are confined without a mutant too, or else one that fails because of it would seem to catch them all.
    let confine = |job: usize| confine::this_thread(&scratch.join(job.to_string()), &cache);
    let baselines = in_parallel(&tests, confine, |test| test.baseline(&cache))?;
    let mut passing = Vec::new();
    for (test, baseline) in tests.iter().zip(baselines) {
        match baseline {
            Some(baseline) => passing.push((test, baseline)),
            None => println!(
                "{} {} fails without a mutant, and is left out",
                test.package, test.name
            ),
        }
    }
    passing.sort_by_key(|(_, baseline)| baseline.duration);
    println!("{} tests", passing.len());

    let are_caught = in_parallel(&mutants, confine, |mutant| is_caught(mutant, &passing))?;
    // Tests that were killed have left their files.
    fs::remove_dir_all(&scratch)?;
    let survivors = mutants
        .iter()
        .zip(are_caught)
        .filter(|(_, is_caught)| !is_caught);
    let survivors = Vec::from_iter(survivors.map(|(mutant, _)| mutant.name.as_str()));
    println!(
        "the tests caught {} of {} mutants",
        mutants.len() - survivors.len(),
        mutants.len()
    );
    ensure!(
        survivors.is_empty(),
        "these need a test, or a reason in {HOME}/survivors:\n{}",
        survivors.join("\n")
    );
    ensure!(
        passing.len() == tests.len(),
        "some tests fail without a mutant"
    );
    Ok(())
}

fn is_caught(mutant: &Mutant, tests: &[(&Test, Baseline)]) -> Result<bool> {
    let (mut spent, mut tried) = (BTreeMap::<&str, Duration>::new(), 0);
    for (test, baseline) in tests.iter().filter(|(_, it)| it.is_affected_by(mutant)) {
        let is_first = !spent.contains_key(test.package.as_str());
        let spent = spent.entry(&test.package).or_default();
        *spent += baseline.duration;
        let is_own = format!("/{}", mutant.name).contains(&format!("/{}/src/", test.package));
        if is_own || is_first || *spent <= TIME_FOR_EACH_PACKAGE {
            tried += 1;
            if test.catches(mutant, baseline)? {
                println!("caught by {} {}: {}", test.package, test.name, mutant.name);
                return Ok(true);
            }
        }
    }
    println!(
        "survived {tried} tests, in line {}: {}",
        mutant.line, mutant.name
    );
    Ok(false)
}

/// Each thread calls `confine` with its number first, and does no work if that fails.
fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    confine: impl Fn(usize) -> Result<Confinement> + Sync,
    work: impl Fn(&T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    let (queue, results) = (
        Mutex::new(items.iter().enumerate()),
        Mutex::new(BTreeMap::new()),
    );
    let next = || queue.lock().expect("no worker panics").next();
    let run = |job| -> Result<()> {
        let _confinement = confine(job)?;
        while let Some((position, item)) = next() {
            let result = work(item);
            let mut results = results.lock().expect("no worker panics");
            results.insert(position, result);
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let workers = Vec::from_iter((0..JOBS).map(|job| scope.spawn(move || run(job))));
        (workers.into_iter()).try_for_each(|it| it.join().expect("no worker panics"))
    })?;
    results
        .into_inner()
        .expect("no worker panics")
        .into_values()
        .collect()
}

fn lines_of(path: &Path) -> Result<Vec<String>> {
    let text =
        fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(text
        .lines()
        .filter(|it| !it.trim().is_empty() && !it.starts_with('#'))
        .map(Into::into)
        .collect())
}

/// The files and directories that are mutated, and the tests that run.
fn read_selection() -> Result<(Vec<String>, Vec<Suite>)> {
    let (mut paths, mut suites) = (Vec::new(), Vec::new());
    for line in lines_of(&Path::new(HOME).join("mutated.txt"))? {
        match &Vec::from_iter(line.split_whitespace())[..] {
            ["tests", package, prefixes @ ..] => suites.push(Suite {
                package: (*package).into(),
                prefixes: prefixes.iter().map(|it| (*it).into()).collect(),
            }),
            _ => {
                ensure!(
                    fs::exists(&line)?,
                    "mutated.txt names {line}, which does not exist"
                );
                paths.push(line);
            }
        }
    }
    Ok((paths, suites))
}

/// The names of the mutants that may survive. In each file, indented names follow the line with their reason.
fn read_survivors() -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for file in fs::read_dir(Path::new(HOME).join("survivors"))? {
        let lines = lines_of(&file?.path())?;
        ensure!(
            lines.first().is_none_or(|it| !it.starts_with(' ')),
            "{} lacks a reason",
            lines[0]
        );
        names.extend(
            lines
                .iter()
                .filter(|it| it.starts_with(' '))
                .map(|it| it.trim().to_owned()),
        );
    }
    Ok(names)
}

/// Copies the checkout with the guards wrapped. An unchanged file keeps its time, so that cargo builds little again.
fn copy_checkout(tree: &Path, mutated: &[String]) -> Result<Vec<Mutant>> {
    let listed = Command::new("git")
        .args("ls-files -z --cached --others --exclude-standard".split(' '))
        .output()?;
    ensure!(listed.status.success(), "git cannot list the checkout");
    let crates = BTreeSet::from_iter(
        mutated
            .iter()
            .filter_map(|it| Some(it.split_once("/src")?.0)),
    );
    let mut mutants = Vec::new();
    for path in String::from_utf8(listed.stdout)?.split_terminator('\0') {
        // Git also lists what was deleted since the last commit.
        let Ok(mut content) = fs::read(path) else {
            continue;
        };
        let is_source = path.ends_with(".rs") && !path.contains("/tests");
        if is_source && mutated.iter().any(|it| Path::new(path).starts_with(it)) {
            let (text, found) = guards::instrument(
                path.trim_start_matches("crates/"),
                &String::from_utf8(content)?,
            )?;
            content = text.into_bytes();
            mutants.extend(found);
        }
        if path
            .strip_suffix("/src/lib.rs")
            .is_some_and(|it| crates.contains(it))
        {
            content.extend(format!("mod switch {{\n{}}}\n", include_str!("switch.rs")).bytes());
        }
        let copy = tree.join(path);
        if fs::read(&copy).ok().as_ref() != Some(&content) {
            fs::create_dir_all(copy.parent().unwrap_or(tree))?;
            fs::write(&copy, content)?;
            fs::set_permissions(&copy, fs::metadata(path)?.permissions())?;
        }
    }
    Ok(mutants)
}
