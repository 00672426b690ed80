//! The demo's end: the application in `cluster-tests/shop` is built, run on one host, deployed to all, and changed under load.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::visitors::{Visitors, ask};
use cluster_tests::hosts::{Cluster, IMAGE, Story};

use super::{all_answered, run};

/// As in its Compose file.
const PORT: u16 = 8090;

pub(super) fn tell(story: &Story, cluster: &Cluster) -> Result<()> {
    let host = cluster.host("m1");
    let dir = cluster.dir().join("shop");
    fs::create_dir(&dir)?;
    std::env::set_current_dir(&dir)?;
    fs::write("Dockerfile", include_str!("../../../../shop/Dockerfile"))?;
    fs::write(
        "compose.yaml",
        include_str!("../../../../shop/compose.yaml"),
    )?;
    let edit = |offer: &str, replicas: u32| {
        fs::write("offer.txt", offer)?;
        fs::write(".env", format!("BASE={IMAGE}\nREPLICAS={replicas}\n"))
    };
    let typed = |line: &str| run(host, &line.split(' ').collect::<Vec<_>>());
    let deploy = "stack deploy --build --detach=false shop";

    story.step("a Dockerfile and a Compose file, on one host", || {
        edit("apples", 1)?;
        typed("compose up --wait")?;
        typed("compose ps")?;
        offers(cluster, "apples")?;
        typed("compose down")
    })?;
    story.step("the same file on the cluster, without a registry", || {
        edit("apples", 3)?;
        typed(deploy)?;
        offers(cluster, "apples")
    })?;
    let visitors = Visitors::start(cluster, cluster.managers(), PORT)?;
    story.step("a change is built and rolled out, under load", || {
        edit("pears", 3)?;
        typed("compose build")?;
        typed("stack deploy --dry-run shop")?;
        typed(deploy)?;
        typed("stack services shop")?;
        offers(cluster, "pears")?;
        all_answered(&visitors)
    })?;
    visitors.stop()?;
    Ok(std::env::set_current_dir("/")?)
}

/// Requests the page from the first host, with another host as the client.
fn offers(cluster: &Cluster, offer: &str) -> Result<()> {
    let address = (cluster.host("m1").address(), PORT).into();
    let page = cluster.host("m2").in_network(|| ask(address))?;
    println!("    http://{address} says \"{page}\"");
    ensure!(page.ends_with(offer), "it should offer {offer}");
    Ok(())
}
