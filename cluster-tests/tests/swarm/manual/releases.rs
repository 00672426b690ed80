//! The guides about stacks, updates and kinds of services.

use std::fs;

use anyhow::Result;
use cluster_tests::hosts::Cluster;
use cluster_tests::hosts::manual::Page;
use serde_json::json;

use super::{build_shop, quick_reader};

#[test]
fn stacks_and_bad_releases() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let reader = quick_reader(&cluster)?;
    reader.completes(Page::read("docs/guides/stacks.md")?)?;
    reader.completes(Page::read("docs/guides/bad-releases.md")?)?;
    cluster.take_down()
}

#[test]
fn staging() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let reader = quick_reader(&cluster)?;
    let stacks = Page::read("docs/guides/stacks.md")?;
    let dockerfile = stacks.file("Describe the application", "dockerfile")?;
    fs::write(reader.dir().join("Dockerfile"), dockerfile)?;
    reader.sh("echo Welcome >index.html")?;
    reader.completes(Page::read("docs/guides/staging.md")?)?;
    cluster.take_down()
}

#[test]
fn updates_canaries_and_schedules() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let reader = quick_reader(&cluster)?;
    for version in 1..=4 {
        build_shop(&reader, &format!("shop:{version}"), "Welcome")?;
    }
    reader.completes(Page::read("docs/guides/updates.md")?)?;
    reader.completes(Page::read("docs/guides/canary.md")?)?;
    reader.sh("starling service rm web")?;
    reader.completes(Page::read("docs/guides/schedules.md")?)?;
    cluster.take_down()
}

/// `/dev/zero` and `/dev/full` stand in for two cards.
#[test]
fn devices() -> Result<()> {
    let specs = tempfile::tempdir()?;
    let card = |(number, file): (usize, &str)| {
        let node = json!({"path": format!("/dev/nvidia{number}"), "hostPath": file});
        json!({"name": number.to_string(), "containerEdits": {"deviceNodes": [node]}})
    };
    let cards = [(0, "/dev/zero"), (1, "/dev/full")].map(card);
    let file = json!({"cdiVersion": "0.7.0", "kind": "nvidia.com/gpu", "devices": cards});
    fs::write(specs.path().join("nvidia.json"), file.to_string())?;
    let flag = format!("--cdi-spec-dir={}", specs.path().display());
    let cluster = Cluster::builder().daemon_args(&[&flag]).start()?;
    quick_reader(&cluster)?.completes(Page::read("docs/guides/devices.md")?)?;
    cluster.take_down()
}
