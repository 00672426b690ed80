//! The README and the first cluster.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::Cluster;
use cluster_tests::hosts::manual::{Page, REPOSITORY, Reader};

use super::quick_reader;

#[test]
fn the_readme_s_examples_run() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let reader = Reader::new(&cluster)?;
    let readme = fs::read_to_string(format!("{REPOSITORY}/README.md"))?;
    let blocks = readme.split("```sh\n").skip(1);
    let scripts = Vec::from_iter(blocks.filter_map(|block| block.split("```").next()));
    ensure!(!scripts.is_empty(), "the README has no example");
    for script in scripts {
        reader.sh(script)?;
    }
    cluster.take_down()
}

#[test]
fn the_first_cluster() -> Result<()> {
    let cluster = Cluster::builder().workers(2).without_swarm().start()?;
    let mut reader = quick_reader(&cluster)?;
    for (host, number) in cluster.hosts().zip(1..) {
        reader.stand_in(&format!("10.0.0.{number}"), host.address());
    }
    let page = Page::read("docs/start/first-cluster.md")?;
    let printed = reader.follows(&page, "Create the swarm")?;
    let mut words = printed.split_whitespace();
    let token = words.find(|word| word.starts_with("SWMTKN-"));
    reader.stand_in("SWMTKN-1-…", token.context("no token")?);
    reader.sh("starling swarm update --dispatcher-heartbeat 20s")?;
    reader.completes(page)?;
    cluster.take_down()
}
