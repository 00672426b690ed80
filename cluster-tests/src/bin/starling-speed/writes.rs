//! Service creations beside etcd's puts, as `scripts/measure-writes` measures them.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::Options;
use crate::figures::{Figures, Quantity};

const CREATES: Quantity = ("Service creates, 1,000 clients", "per second");
const ARGUMENTS: &str = "--clients 1000 --to leader --seconds 3 --json";

pub(crate) fn creates(options: &Options, figures: &mut Figures) -> Result<()> {
    let mut peer = Vec::new();
    for build in &options.builds {
        let file = tempfile::NamedTempFile::new()?;
        let script = &options.writes;
        let said = Command::new(script)
            .args(ARGUMENTS.split(' '))
            .arg(file.path())
            .env("STARLING_BIN", &build.binary)
            .env("STARLING_LOAD", load_client()?)
            .stdin(Stdio::null())
            .output()
            .with_context(|| format!("cannot run {}", script.display()))?;
        let error = String::from_utf8_lossy(&said.stderr);
        ensure!(said.status.success(), "{}: {error}", build.name);
        let report: Value = serde_json::from_slice(&std::fs::read(file.path())?)?;
        for case in report["cases"].as_array().context("no cases")? {
            let rate = case["per_second"].as_f64().context("no rate")?;
            match case["system"] == "etcd" {
                true => peer.push(rate),
                false => figures.note(CREATES, &build.name, rate),
            }
        }
    }
    for rate in peer {
        figures.note(CREATES, "etcd put", rate);
    }
    Ok(())
}

fn load_client() -> Result<std::path::PathBuf> {
    Ok(std::env::current_exe()?.with_file_name("starling-load"))
}
