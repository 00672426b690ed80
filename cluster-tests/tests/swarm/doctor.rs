//! `swarm doctor` finds problems between hosts, its remedies end them, and it reports none in a healthy cluster. Needs root.

use std::fs;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{SERVE_PAGES, Service, ids, running, settled};
use cluster_tests::hosts::visitors::ask;
use cluster_tests::hosts::{Api, Cluster, Host, Story, eventually, exit_code};
use serde_json::{Value, json};
use test_support::{DEADLINE, expect_within};

/// The limit for the whole command: hosts probe for about 3 s, and a silent host times out after 6 s.
const TIME_LIMIT: Duration = Duration::from_secs(9);
const PUBLISHED: u16 = 8080;

#[test]
fn doctor_finds_network_problems_between_hosts() -> Result<()> {
    let story = Story::begin("doctor");
    let cluster = story.step("two managers and a worker", || {
        Cluster::builder().managers(2).workers(1).start()
    })?;
    let leader = cluster.leader()?;
    let other = ["m1", "m2"].into_iter().find(|name| *name != leader.name());
    let other = cluster.host(other.context("there are two managers")?);
    let worker = cluster.host("w1");
    story.step("no findings without networks", || ensure_no_findings(other))?;
    story.step("no findings with a published service", || {
        Service::named("web")
            .runs(SERVE_PAGES)
            .with(
                "/EndpointSpec",
                json!({"Ports": [{"TargetPort": 80, "PublishedPort": PUBLISHED}]}),
            )
            .create(&leader.api())?;
        settled(&leader.api(), "web", 1, DEADLINE)?;
        for host in cluster.hosts() {
            let port = (host.address(), PUBLISHED).into();
            eventually("the port answers", DEADLINE, || {
                leader.in_network(|| ask(port))
            })?;
        }
        ensure_no_findings(leader)?;
        let output = leader.cli(&["swarm", "doctor"])?;
        ensure!(output.lines().count() == 1, "{output}");
        ensure!(output.contains("1 published port"), "{output}");
        Ok(())
    })?;
    let from = format!("ip saddr {}", other.address());
    let names = (other.name(), worker.name());
    story.step("a firewall drops the packets of tunnels", || {
        let rule = format!("{from} udp dport 4789 drop");
        let text = format!(
            "UDP port 4789 from {} to {} is closed: open it in the firewall between them",
            names.0, names.1
        );
        ensure_finding(leader, worker, &rule, names, "tunnels", &text)
    })?;
    story.step("the path carries small packets only", || {
        let rule = format!("{from} udp dport 4789 ip length > 1400 drop");
        ensure_finding(leader, worker, &rule, names, "large packets", "MTU")
    })?;
    story.step("the network card computes wrong checksums", || {
        // This offset is the checksum of the inner UDP datagram, after the UDP, VXLAN, Ethernet and IP headers.
        // A TCP segment has part of its sequence number there, so it is dropped too.
        let rule = format!("{from} udp dport 4789 @th,448,16 != 0 drop");
        ensure_finding(leader, worker, &rule, names, "checksum offload", "ethtool")
    })?;
    story.step("the network card segments TCP incorrectly", || {
        // Match TCP's protocol number in the inner IP header.
        let rule = format!("{from} udp dport 4789 @th,312,8 6 ip length > 200 drop");
        ensure_finding(leader, worker, &rule, names, "segmentation offload", "TCP")
    })?;
    story.step("the port of encrypted tunnels is closed", || {
        encrypted(&leader.api())?;
        let rule = format!("{from} udp dport 4790 drop");
        let text = "open it in the firewall between them for encrypted networks";
        ensure_finding(leader, worker, &rule, names, "encrypted tunnels", text)
    })?;
    story.step("a worker does not reach a manager", || {
        let rule = format!("ip saddr {} tcp dport 2377 drop", worker.address());
        let names = (names.1, names.0);
        ensure_finding(leader, other, &rule, names, "managers", "TCP port 2377")
    })?;
    story.step("the port for transfers is closed", || {
        let rule = format!("{from} tcp dport 2378 drop");
        eventually("the leader knows the port", DEADLINE, || {
            ensure_finding(leader, worker, &rule, names, "transfers", "TCP port 2378")
        })
    })?;
    story.step("a damaged manager is repaired as advised", || {
        repair_manager(leader, other, worker)
    })?;
    story.step("nothing is found any more", || {
        eventually("no findings", DEADLINE, || ensure_no_findings(leader))
    })?;
    story.step("a host is gone, and is removed as advised", || {
        worker.crash()?;
        let down = || {
            let (code, found) = doctor(leader)?;
            let problem = found["Findings"][0]["Problem"].as_str();
            ensure!(code == 1 && problem == Some("w1 is down"), "{found:#}");
            Ok(found)
        };
        let found = eventually("doctor reports w1 as down", DEADLINE, down)?;
        let remedy = found["Findings"][0]["Remedy"].as_str().unwrap_or_default();
        let (_, removal) = remedy.split_once("remove it with").context("no removal")?;
        for command in removal
            .split('\'')
            .filter_map(|it| it.strip_prefix("starling "))
        {
            leader.cli_words(command, &[])?;
        }
        ensure!(!cluster.nodes()?.contains_key("w1"), "{remedy}");
        Ok(())
    })?;
    cluster.take_down()
}

/// Makes `worker` the third manager, and damages the log of `damaged`.
fn repair_manager(leader: &Host, damaged: &Host, worker: &Host) -> Result<()> {
    let votes = |host: &Host| {
        eventually("the manager votes", DEADLINE, || {
            let node = leader.api().get(&format!("/nodes/{}", host.name()))?;
            let is_reached = node["ManagerStatus"]["Reachability"] == "reachable";
            ensure!(is_reached && node["Status"]["State"] == "ready", "{node}");
            host.api().get("/services/web")
        })
    };
    leader.cli_words("node promote", &[worker.name()])?;
    votes(worker)?;
    let tasks = ids(&running(&leader.api(), "safe")?);
    damaged.kill_daemon()?;
    let swarm = damaged.dir().join("data/swarm");
    let segment = swarm.join("raft/log-0000000000000000");
    let segment = fs::File::options().write(true).open(segment)?;
    segment.write_all_at(&[0xff; 64], 3000)?;
    damaged.start()?;
    eventually("only the damage and its effect are found", DEADLINE, || {
        let (_, found) = doctor(leader)?;
        let findings = found["Findings"].as_array().context("no findings")?;
        let advises = |it: &Value| it.to_string().contains("starling node demote NODE");
        ensure!(findings.len() == 2 && advises(&findings[0]), "{found:#}");
        ensure!(findings[1]["ID"] == "quorum-at-risk/swarm", "{found:#}");
        Ok(())
    })?;
    leader.cli_words("node demote", &[damaged.name()])?;
    leader.cli_words("node promote", &[damaged.name()])?;
    votes(damaged)?;
    ensure!(ids(&running(&leader.api(), "safe")?) == tasks);
    let warnings = damaged.api().get("/info")?["Swarm"]["Warnings"].to_string();
    ensure!(warnings.contains("set-aside has a Raft log"), "{warnings}");
    Ok(fs::remove_dir_all(swarm.join("set-aside"))?)
}

/// Runs `swarm doctor`, and returns its exit code and its report.
fn doctor(host: &Host) -> Result<(i32, Value)> {
    let start = std::time::Instant::now();
    let done = host.try_cli(&["swarm", "doctor", "--format", "json"])?;
    let took = start.elapsed();
    expect_within("swarm doctor", took, TIME_LIMIT);
    let found = serde_json::from_slice(&done.stdout);
    let found = found.with_context(|| String::from_utf8_lossy(&done.stderr).into_owned())?;
    Ok((exit_code(done.status), found))
}

fn ensure_no_findings(host: &Host) -> Result<()> {
    let (code, found) = doctor(host)?;
    let is_empty = |key: &str| found[key].as_array().is_some_and(Vec::is_empty);
    let all = is_empty("Findings") && is_empty("NotChecked");
    ensure!(code == 0 && all, "exit code {code}: {found:#}");
    ensure!(
        found["Hosts"].as_array().map(Vec::len) == Some(3),
        "{found:#}"
    );
    Ok(())
}

/// Each host gets a task on an encrypted network, and tunnels for it.
fn encrypted(api: &Api) -> Result<()> {
    let network = json!({"Name": "vault", "Driver": "overlay", "Options": {"encrypted": ""}});
    api.post("/networks/create", &network)?;
    Service::named("safe")
        .runs("sleep 1000000")
        .with("/Mode", json!({"Global": {}}))
        .with("/TaskTemplate/Networks", json!([{"Target": "vault"}]))
        .create(api)?;
    eventually("a task runs on each host", DEADLINE, || {
        let count = running(api, "safe")?.len();
        ensure!(count == 3, "{count} run");
        Ok(())
    })
}

/// With an nftables rule on `at`, checks that exactly this problem is found between these hosts.
fn ensure_finding(
    leader: &Host,
    at: &Host,
    rule: &str,
    (from, to): (&str, &str),
    check: &str,
    text: &str,
) -> Result<()> {
    nft(at, "add table ip test")?;
    nft(
        at,
        "add chain ip test way { type filter hook input priority 0 ; }",
    )?;
    nft(at, &format!("add rule ip test way {rule}"))?;
    let (code, found) = doctor(leader)?;
    nft(at, "delete table ip test")?;
    ensure!(code == 1, "exit code {code}: {found:#}");
    let findings = found["Findings"].as_array().context("no findings")?;
    let [finding] = findings.as_slice() else {
        anyhow::bail!("not one finding: {found:#}");
    };
    let word = |key: &str| finding[key].as_str().unwrap_or_default();
    let output = format!("{}: {}", word("Problem"), word("Remedy"));
    ensure!(word("Check") == check && output.contains(text), "{found:#}");
    let hosts = (&finding["From"], &finding["To"]);
    ensure!(hosts == (&json!([from]), &json!([to])), "{found:#}");
    Ok(())
}

fn nft(host: &Host, words: &str) -> Result<()> {
    let command: Vec<&str> = ["nft"].into_iter().chain(words.split(' ')).collect();
    let done = host.exec(&command)?;
    let output = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "nft {words}: {output}");
    Ok(())
}
