//! The guides about users, and about watching a swarm.

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::{Example, Page, Placement};
use cluster_tests::hosts::registries::{REGISTRY, registry};
use cluster_tests::hosts::webhook::Webhook;
use cluster_tests::hosts::{Cluster, eventually, scrape};
use serde_json::json;
use test_support::DEADLINE;

use super::{build_shop, overrides, quick_reader};

#[test]
fn a_pipeline_deploys_as_a_user() -> Result<()> {
    let cluster = Cluster::builder().ask_registries().start()?;
    let manager = cluster.host("m1");
    let server = registry(manager, REGISTRY, json!({}))?;
    let mut reader = quick_reader(&cluster)?;
    reader.stand_in("registry.example.com", REGISTRY);
    reader.stand_in("192.0.2.1", manager.address());
    overrides(&mut reader, json!({"web": {}}))?;
    let image = "registry.example.com/shop:1.4.0";
    build_shop(&reader, image, "Welcome")?;
    reader.sh(&format!("starling push {image}; starling rmi {image}"))?;
    reader.completes(Page::read("docs/guides/users.md")?)?;
    drop(server);
    cluster.take_down()
}

#[test]
fn notifications_metrics_and_the_dashboard() -> Result<()> {
    let cluster = Cluster::builder().daemon_args(&scrape::FLAGS).start()?;
    let (phone, monitor) = (Webhook::start(&cluster)?, Webhook::start(&cluster)?);
    let mut reader = quick_reader(&cluster)?;
    let ntfy = format!("--format ntfy --after 0s {}", phone.url());
    reader.stand_in("https://ntfy.sh/YOUR-TOPIC", ntfy);
    reader.stand_in("https://hc-ping.com/YOUR-CHECK", monitor.url());

    let page = Page::read("docs/guides/watching.md")?.before("Open the dashboard")?;
    let shown = page.file("Read a message", "text")?;
    reader.completes(page)?;
    reader.completes(Page::read("docs/reference/monitoring.md")?)?;
    open_the_dashboard(&cluster)?;

    let message = Example {
        host: None,
        command: "the message".into(),
        output: shown.lines().map(String::from).collect(),
    };
    let sent = phone.wait_for("stock")?;
    let title = sent.headers.get("x-title").context("no title")?;
    message.check(&format!("{title}\n{}", sent.body), Placement::Any)?;
    cluster.take_down()
}

/// The command runs until it is interrupted.
fn open_the_dashboard(cluster: &Cluster) -> Result<()> {
    let (page, manager) = (
        Page::read("docs/guides/watching.md")?.starting_at("Open the dashboard")?,
        cluster.host("m1"),
    );
    let binary = manager.binary()?.display().to_string();
    for example in page.examples("Open the dashboard")? {
        ensure!(example.command == "starling ui", "{example:?}");
        let server = manager.run("ui", &[&binary, "-H", &manager.docker_host(), "ui"])?;
        eventually("it prints its address", DEADLINE, || {
            example.check(&server.output(), Placement::Fixed)
        })?;
    }
    page.finish()
}
