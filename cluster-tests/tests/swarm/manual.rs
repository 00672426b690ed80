//! Runs the `sh` examples of the README and of the first guide as they are written. Needs root.

mod backups;

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE};

/// The guide's hosts, their addresses there, and the test hosts that stand in for them.
const HOSTS: [(&str, &str, &str); 3] = [
    ("manager1", "10.0.0.1", "m1"),
    ("worker1", "10.0.0.2", "w1"),
    ("worker2", "10.0.0.3", "w2"),
];
/// The limit for one example, in seconds. Some wait for several updates in a row.
const LIMIT: &str = "180";

fn examples(page: &str) -> Vec<&str> {
    let blocks = page.split("```sh\n").skip(1);
    let examples: Vec<_> = blocks.filter_map(|b| b.split("```").next()).collect();
    assert!(!examples.is_empty(), "the page has no example");
    examples
}

/// Starts hosts that are in no swarm, with the image `busybox` and the commands that the examples use.
fn start(workers: u8) -> Result<Cluster> {
    let cluster = Cluster::builder()
        .workers(workers)
        .without_swarm()
        .start()?;
    let bin = cluster.dir().join("bin");
    fs::create_dir_all(&bin)?;
    symlink(cluster.host("m1").binary()?, bin.join("starling"))?;
    symlink("/bin/busybox", bin.join("wget"))?;
    for host in cluster.hosts() {
        host.cli(&["tag", IMAGE, "busybox"])?;
    }
    Ok(cluster)
}

fn run(cluster: &Cluster, host: &Host, example: &str, token: &str) -> Result<String> {
    let path = format!("PATH={}/bin:/usr/bin:/bin", cluster.dir().display());
    let token = format!("TOKEN={token}");
    let output = host.exec(&[
        "env",
        "-u",
        "http_proxy",
        &path,
        &token,
        "timeout",
        LIMIT,
        "sh",
        "-ec",
        example,
    ])?;
    ensure!(output.status.success(), "{example}\n{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn the_readme_s_examples_run() -> Result<()> {
    let cluster = start(0)?;
    for example in examples(include_str!("../../../README.md")) {
        run(&cluster, cluster.host("m1"), example, "")?;
    }
    cluster.take_down()
}

#[test]
fn the_first_guide_s_examples_run() -> Result<()> {
    let cluster = start(2)?;
    let mut token = String::new();
    for example in examples(include_str!("../../../docs/start/first-cluster.md")) {
        let mut hosts = HOSTS.iter();
        let on = hosts.find(|(name, ..)| example.starts_with(&format!("# On {name}\n")));
        let (.., host) = on.with_context(|| format!("no host is named in {example}"))?;
        let mut example = example.to_owned();
        for (_, address, host) in HOSTS {
            example = example.replace(address, &cluster.host(host).address().to_string());
        }
        let printed = run(&cluster, cluster.host(host), &example, &token)?;
        if example.contains("join-token") {
            token = printed.lines().last().context("no token")?.to_owned();
        }
    }
    cluster.take_down()
}
