//! Runs the examples of the README and of the manual, and compares their output with the pages. Needs root.

mod any_minute;
mod backups;
mod data;
mod major_upgrade;
mod operations;
mod operations_volumes;
mod reboots;
mod rehearsals;
mod releases;
mod sites;
mod start;
mod team;

use std::fs;

use anyhow::{Context, Result};
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::{Cluster, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// A reader whose updates watch their new tasks only briefly.
fn quick_reader(cluster: &Cluster) -> Result<Reader<'_>> {
    let mut reader = Reader::new(cluster)?;
    reader.stand_in(
        "starling service create",
        "starling service create --update-monitor 200ms --rollback-monitor 200ms",
    );
    Ok(reader)
}

/// Adds a second file to each deploy. It has these settings of the services, and watches their new tasks only briefly.
fn overrides(reader: &mut Reader<'_>, mut services: Value) -> Result<()> {
    let brief = json!({"monitor": "200ms"});
    for service in services
        .as_object_mut()
        .context("no services")?
        .values_mut()
    {
        service["deploy"] = json!({"update_config": brief, "rollback_config": brief});
    }
    let file = json!({"services": services}).to_string();
    fs::write(reader.dir().join("test.yaml"), file)?;
    reader.stand_in("stack deploy", "stack deploy -c compose.yaml -c test.yaml");
    // The round trips on a busy machine could make the hosts look far apart.
    reader.stand_in("--protect ", "--protect=sync ");
    Ok(())
}

/// Starts m1 and w1. A stall on a busy machine does not count as the loss of w1.
fn two_hosts() -> Result<Cluster> {
    let cluster = Cluster::builder().workers(1).start()?;
    let patient = "swarm update --dispatcher-heartbeat 20s";
    cluster.host("m1").cli_words(patient, &[])?;
    Ok(cluster)
}

/// Builds the application that the guides call the shop: a web server on port 8000, with the page `/health`.
pub(crate) fn build_shop(reader: &Reader<'_>, name: &str, greeting: &str) -> Result<()> {
    let script = format!(
        r#"mkdir -p shop/www; cd shop; echo '{greeting}' >www/index.html; echo ok >www/health
        printf '%s\n' 'FROM busybox' 'COPY www /www' 'STOPSIGNAL SIGKILL' 'CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]' >Dockerfile
        starling build -q -t {name} ."#
    );
    reader.sh(&script).map(drop)
}

/// Follows a section whose commands are refused until a node has reported, which a person would not notice.
fn follows_patiently(reader: &Reader<'_>, page: &Page, heading: &str) -> Result<()> {
    for example in page.examples(heading)? {
        eventually(&example.command, DEADLINE, || reader.types(&example))?;
    }
    Ok(())
}
