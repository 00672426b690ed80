//! The demo's end: a forced update of one replica with a volume, with default settings, fails no request.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use cluster_tests::hosts::service;
use cluster_tests::hosts::visitors::{Visitors, ask};
use cluster_tests::hosts::{Cluster, IMAGE, Story, eventually};

use super::{STEP_LIMIT, run};

const SERVICE: &str = "notes";
const PORT: u16 = 8100;
/// Each start adds a word to the page in the volume.
const PROGRAM: &str = "printf 'started ' >>/data/index.html && exec httpd -f -p 80 -h /data";

pub(super) fn tell(story: &Story, cluster: &Cluster) -> Result<()> {
    let host = cluster.leader()?;
    let all_say = |page: &str| {
        for manager in cluster.managers() {
            let address = SocketAddr::from((manager.address(), PORT));
            eventually(page, STEP_LIMIT, || {
                let answer = host.in_network(|| ask(address))?;
                ensure!(answer == page, "{address} says \"{answer}\"");
                Ok(())
            })?;
        }
        println!("    its page says \"{page}\"");
        anyhow::Ok(())
    };
    story.step("one replica with a volume, and no update settings", || {
        let create = format!(
            "service create --detach --name {SERVICE} --publish {PORT}:80 --mount src=notes,dst=/data --init {IMAGE} sh -c"
        );
        run(host, &Vec::from_iter(create.split(' ').chain([PROGRAM])))?;
        service::settled(&host.api(), SERVICE, 1, STEP_LIMIT)?;
        all_say("started")
    })?;
    story.step("a forced update of it, under load", || {
        let visitors = Visitors::start_within(cluster, cluster.managers(), PORT, STEP_LIMIT)?;
        run(host, &["service", "update", "-f", "--detach", SERVICE])?;
        let state = service::update_over(&host.api(), SERVICE, STEP_LIMIT)?;
        ensure!(state == "completed", "the update is {state}");
        all_say("started started")?;
        let visits = visitors.stop()?;
        println!(
            "    {} requests from outside meanwhile, {} failed",
            visits.answered + visits.failed,
            visits.failed
        );
        visits.all_answered()
    })
}
