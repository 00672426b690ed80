//! What is saved and published. `scripts/bench docker-swarm --tiny --rounds 1` tries the measurements.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use cluster_tests::hosts::Daemon;
use tempfile::TempDir;

use super::engine::{Engine, KernelLacks, Kind};
use super::parts::{PARTS, Part, rows};
use super::report::{self, BEGIN, MANUAL, PLOT, README};
use super::results::{Cell, Outcome, Results};

fn engine(kind: Kind) -> Engine {
    Engine {
        kind,
        version: "1.0".to_owned(),
        client: PathBuf::new(),
        daemon: Daemon::Program(Vec::new()),
    }
}

fn new_run(root: &TempDir) -> Result<Results> {
    Results::open(&root.path().join("results.json"))
}

/// A copy of the pages, and saved results in which each value of Starling is 1 and each of Docker 2.
fn measured() -> Result<TempDir> {
    let root = tempfile::tempdir()?;
    for file in [MANUAL, PLOT] {
        fs::create_dir_all(root.path().join(file).parent().context("no parent")?)?;
    }
    for page in [README, MANUAL] {
        fs::copy(
            Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page),
            root.path().join(page),
        )?;
    }
    let mut results = new_run(&root)?;
    for row in rows() {
        results.add(&engine(Kind::Starling), row, Outcome::Value(1.0))?;
        results.add(&engine(Kind::Docker), row, Outcome::Value(2.0))?;
    }
    Ok(root)
}

#[test]
fn a_cell_shows_median_range_and_failures() {
    let mut cell = Cell {
        values: vec![1234.0, 0.512, 12.34],
        ..Cell::default()
    };
    assert_eq!(cell.to_string(), "12.3 (0.51–1,230)");
    (cell.values, cell.errors) = (vec![0.0, 0.0], vec!["lost".to_owned()]);
    assert_eq!(cell.to_string(), "0; 1 of 3 runs failed");
}

#[test]
fn a_run_replaces_only_its_own_cells() -> Result<()> {
    let (root, rows) = (measured()?, rows());
    let mut results = new_run(&root)?;
    for value in [5.0, 6.0] {
        results.add(&engine(Kind::Starling), rows[0], Outcome::Value(value))?;
    }
    let saved = new_run(&root)?;
    let values = |row| Kind::BOTH.map(|kind| saved.get(kind, row).values);
    assert_eq!(values(rows[0]), [vec![5.0, 6.0], vec![2.0]]);
    assert_eq!(values(rows[1]), [vec![1.0], vec![2.0]]);
    Ok(())
}

#[test]
fn a_failed_row_loses_no_other_and_only_a_failure_replaces_the_lab() -> Result<()> {
    let (root, rows) = (measured()?, rows());
    let parts = PARTS;
    let parts: Vec<&Part> = parts.iter().take(3).collect();
    let mut labs = 0.0;
    let start = || {
        labs += 1.0;
        Ok(labs)
    };
    // Each value is the number of its lab.
    let measure = |lab: &f64, part: &Part, values: &mut Vec<f64>| {
        values.push(*lab);
        match part.name {
            "idle" => bail!("lost"),
            "replicas" => return Err(anyhow!("refused").context(KernelLacks("ESP"))),
            _ => values.push(*lab),
        }
        Ok(())
    };
    let starling = engine(Kind::Starling);
    assert!(!super::run_once(
        &starling,
        &parts,
        &mut new_run(&root)?,
        start,
        measure
    )?);
    let saved = new_run(&root)?;
    let cells = [0, 1, 2, 3, 4, 5].map(|row| saved.get(Kind::Starling, rows[row]).to_string());
    assert_eq!(cells, ["1", "failed", "2", "kernel lacks ESP", "2", "2"]);
    let winners = [0, 1, 2, 3].map(|row| saved.winner(rows[row]));
    assert_eq!(
        winners,
        [Some(Kind::Starling), Some(Kind::Docker), None, None]
    );
    Ok(())
}

#[test]
fn the_readme_has_each_row_that_starling_loses() -> Result<()> {
    let root = measured()?;
    for _ in 0..2 {
        report::write(&new_run(&root)?, root.path())?;
    }
    let read = |file| fs::read_to_string(root.path().join(file));
    let (readme, manual, plot) = (read(README)?, read(MANUAL)?, read(PLOT)?);
    for row in rows() {
        let cells = if row.more_is_better {
            "1 | **2**"
        } else {
            "**1** | 2"
        };
        let line = format!("| {} | {cells} |", row.label);
        assert_eq!(manual.matches(&line).count(), 1, "{line}");
        assert_eq!(
            readme.contains(&line),
            row.in_readme || row.more_is_better,
            "{line}"
        );
        assert!(plot.contains(&row.label.replace('`', "")), "{line}");
    }
    Ok(())
}

#[test]
fn nothing_is_written_without_all_rows_and_markers() -> Result<()> {
    let root = measured()?;
    let none = Results::open(&root.path().join("none.json"))?;
    assert!(report::write(&none, root.path()).is_err());
    fs::write(root.path().join(MANUAL), BEGIN)?;
    assert!(report::write(&new_run(&root)?, root.path()).is_err());
    assert!(!root.path().join(PLOT).exists());
    Ok(())
}
