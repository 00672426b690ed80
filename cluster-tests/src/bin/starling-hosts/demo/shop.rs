//! The application in `cluster-tests/shop` is built, run on one host, deployed to all, and changed under load.
//! Then it loses the host that serves its HTTPS.

use std::fs;
use std::time::Instant;

use anyhow::{Result, ensure};
use cluster_tests::hosts::visitors::{Visitors, ask};
use cluster_tests::hosts::web::{Browser, holder, route_ca, spare_address};
use cluster_tests::hosts::{Cluster, IMAGE, Story};

use super::{all_answered, run};

/// As in its Compose file.
const PORT: u16 = 8090;
const URL: &str = "https://shop.example.com/";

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
    std::env::set_current_dir("/")?;
    lose_the_host_in_front(story, cluster)
}

fn lose_the_host_in_front(story: &Story, cluster: &Cluster) -> Result<()> {
    let (manager, address) = (cluster.host("m1"), spare_address(cluster));
    let browser = Browser {
        cluster,
        address: address.into(),
        roots: route_ca(cluster, manager)?,
    };
    let show = |page: &str| println!("    {URL} at {address} says \"{}\"", page.trim());
    story.step("its route serves HTTPS at a floating address", || {
        run(manager, &["address", "add", &format!("{address}/24")])?;
        show(&browser.soon(URL, &[], 200)?.body);
        run(manager, &["route", "ls"])?;
        run(manager, &["address", "ls"])
    })?;
    let front = holder(cluster, address)?;
    let title = format!("power loss of {}, which holds the address", front.name());
    story.step(&title, || {
        let begin = Instant::now();
        front.crash()?;
        let page = browser.soon(URL, &["--connect-timeout", "0.2"], 200)?;
        println!("    back after {:.2} s", begin.elapsed().as_secs_f64());
        show(&page.body);
        run(cluster.leader()?, &["address", "ls"])?;
        front.start()?;
        cluster.wait_all_ready()
    })
}

/// Requests the page from the first host, with another host as the client.
fn offers(cluster: &Cluster, offer: &str) -> Result<()> {
    let address = (cluster.host("m1").address(), PORT).into();
    let page = cluster.host("m2").in_network(|| ask(address))?;
    println!("    http://{address} says \"{page}\"");
    ensure!(page.ends_with(offer), "it should offer {offer}");
    Ok(())
}
