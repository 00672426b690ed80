//! The benchmark of large swarms, at a small size.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::process::Command;

#[test]
fn simulated_hosts_keep_their_tasks_through_a_lost_leader_and_restarts() -> Result<()> {
    let me = std::env::current_exe()?;
    let programs = me.ancestors().nth(2).context("no directory of programs")?;
    let file = tempfile::NamedTempFile::new()?;
    let output = Command::new(programs.join("starling-scale"))
        .args([
            "20/220",
            "--networks",
            "--steady",
            "0.1",
            "--busy",
            "--limit",
            "60",
            "--json",
        ])
        .arg(file.path())
        .output()
        .context("cannot run starling-scale: build it with `cargo build -p scale`")?;
    let [out, err] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    ensure!(output.status.success(), "{out}{err}");
    let figures: Value = serde_json::from_slice(&std::fs::read(file.path())?)?;
    let row = &figures["scale"][0];
    ensure!(
        row["holds"] == true && row["tasks_replaced"] == 0.0,
        "{row}"
    );
    ensure!(row["restart_all_task_s"].as_f64() > Some(0.0), "{row}");
    Ok(())
}
