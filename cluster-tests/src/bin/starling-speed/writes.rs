//! Service creations beside etcd's puts, as `scripts/measure-writes` measures them.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::Options;
use crate::figures::{Figures, Quantity};

const CREATES: Quantity = ("Service creates, 1,000 clients", "per second");
const ARGUMENTS: &str = "--clients 1000 --to leader --seconds 3 --json";

/// Measures the first build only: the script reads the daemon's metrics, which 0.2.0 does not have.
pub(crate) fn creates(options: &Options, figures: &mut Figures) -> Result<()> {
    let (build, script) = (&options.builds[0], &options.writes);
    let load_client = std::env::current_exe()?.with_file_name("starling-load");
    let file = tempfile::NamedTempFile::new()?;
    let said = Command::new(script)
        .args(ARGUMENTS.split(' '))
        .arg(file.path())
        .env("STARLING_BIN", &build.binary)
        .env("STARLING_LOAD", load_client)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot run {}", script.display()))?;
    let error = String::from_utf8_lossy(&said.stderr);
    ensure!(said.status.success(), "{}: {error}", build.name);
    let report: Value = serde_json::from_slice(&std::fs::read(file.path())?)?;
    for case in report["cases"].as_array().context("no cases")? {
        let name = match case["system"].as_str() {
            Some("etcd") => "etcd put",
            _ => build.name.as_str(),
        };
        let rate = case["per_second"].as_f64().context("no rate")?;
        figures.note(CREATES, name, rate);
    }
    Ok(())
}
