//! `node reboot --all` under load: the shop adds numbered rows, and a service without a volume gets POST requests.

use std::collections::BTreeSet;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::reboots::{ALLOWED, is_ordered, obey};
use cluster_tests::hosts::web::echo;
use cluster_tests::hosts::{Cluster, eventually};
use cluster_tests::moves::is_installed;
use serde_json::{Value, json};
use test_support::{DEADLINE, expect_within, not_checked};

use super::client::Client;
use super::shop::{DATABASE, Shop, has_driver};
use crate::standbys::hosts::{ROUND, Swarm, is_sync, logged};

const STATELESS: &str = "https://echo.internal/";
/// The pause before each request, which starts curl, and before each look at the run.
const PAUSE: Duration = Duration::from_millis(50);
/// The promised limit for the database.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    /// Its daemon is killed at each step of each host, and started again once another leads.
    KilledLeader,
    /// The first host stays off.
    LostHost,
}

#[test]
fn all_hosts_reboot_without_a_lost_row_or_a_failed_request() -> Result<()> {
    reboot_all(Fault::None, 0)
}

#[test]
#[ignore = "scripts/slow host-drill"]
fn a_database_of_1_gb_pauses_briefly() -> Result<()> {
    reboot_all(Fault::None, 1000)
}

#[test]
#[ignore = "scripts/slow host-drill"]
fn the_leader_is_killed_at_each_step() -> Result<()> {
    reboot_all(Fault::KilledLeader, 0)
}

#[test]
#[ignore = "scripts/slow host-drill"]
fn a_host_never_returns() -> Result<()> {
    reboot_all(Fault::LostHost, 0)
}

fn reboot_all(fault: Fault, megabytes: u64) -> Result<()> {
    if !is_installed() || !has_driver() {
        not_checked(
            "postgresql",
            "reboots: install Debian's packages postgresql and python3-psycopg2",
        );
        return Ok(());
    }
    let swarm = Swarm::of(
        Cluster::builder().managers(3).daemon_args(&ALLOWED),
        8 * megabytes,
    )?;
    let cluster = &swarm.cluster;
    cluster.load_image()?;
    // A stall of a busy machine must not count as the loss of a host.
    swarm.cli("swarm update --dispatcher-heartbeat 5s")?;
    let shop = Shop::deploy(&swarm, false, false)?;
    echo(
        "echo",
        json!({"starling.route": "https://echo.internal,port=8000"}),
    )?
    .create(&cluster.leader()?.api())?;
    shop.browser.soon(STATELESS, &[], 200)?;
    if megabytes > 0 {
        let fill = format!(
            "create table ballast as select repeat(md5(n::text), 30) from generate_series(1, {megabytes} * 1000) n"
        );
        cluster.leader()?.cli_words(
            "service exec shop_db.1 psql -U postgres -c",
            &[&fill, "-c", "checkpoint"],
        )?;
    }
    let (primary, _) = swarm.copied(DATABASE, 1)?;
    let rounds_before = logged(primary, ROUND, "bytes")?.len();

    let client = Client::new(&shop, false);
    let (written, run) = client.writing(|| {
        client.writes_again()?;
        let run = without_failed_requests(&shop, || {
            let timeout = if fault == Fault::LostHost {
                "40s"
            } else {
                "5m"
            };
            eventually("the run begins", DEADLINE, || {
                swarm.cli(&format!("node reboot -d --all --timeout {timeout}"))
            })?;
            follow(cluster, fault)
        })?;
        client.writes_again().map(|()| run)
    })?;
    let lost = written.lost(&client.stored()?).len();
    println!(
        "{lost} of {} rows are lost, and the longest gap was {:.1?}",
        written.acknowledged.len(),
        written.longest_gap()
    );
    ensure!(lost == 0);
    if fault == Fault::LostHost {
        ensure!(run["Step"] == "failed" && run["Done"] == json!([]), "{run}");
        let problems = cluster.leader()?.api().get("/swarm/problems")?.to_string();
        ensure!(
            problems.contains("reboot-failed") && problems.contains("it has not returned"),
            "{problems}"
        );
        return swarm.take_down();
    }
    ensure!(run["Step"] == "done", "{run}");
    // A primary whose last round is interrupted cannot prove that the standby got all writes, and keeps its copy.
    let claim = swarm.claim(DATABASE, "no retired copy is left", &|claim| {
        let has_standby = claim["Standbys"]["Members"][0]["Bytes"].is_u64();
        claim["Retired"][0].is_null() || (fault == Fault::KilledLeader && has_standby)
    })?;
    let pause = Duration::from_nanos(
        claim["Move"]["Pause"]
            .as_u64()
            .with_context(|| claim.to_string())?,
    );
    if fault == Fault::None {
        expect_within("the database's pause", pause, LONGEST_PAUSE);
    }
    if is_sync() {
        return swarm.take_down();
    }
    let size = claim["Standbys"]["Members"][0]["Bytes"]
        .as_u64()
        .with_context(|| claim.to_string())?;
    let fetched = logged(primary, ROUND, "bytes")?
        .split_off(rounds_before)
        .into_iter()
        .max()
        .context("no round")?;
    println!(
        "the database of {size} bytes has paused for {pause:.1?}, and its former primary has fetched at most {fetched} bytes in a round"
    );
    ensure!(fetched < size / 2);
    swarm.take_down()
}

fn without_failed_requests(shop: &Shop<'_>, work: impl FnOnce() -> Result<Value>) -> Result<Value> {
    let (mut sent, mut failures) = (0, Vec::new());
    let run = std::thread::scope(|scope| {
        let ((_working, ended), sent, failures) = (channel::<()>(), &mut sent, &mut failures);
        scope.spawn(move || {
            while ended.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                *sent += 1;
                let page = shop.browser.get(STATELESS, &["-d", "body"]);
                if !page.as_ref().is_ok_and(|page| page.status == 200) {
                    println!("request {sent} has failed");
                    failures.push(page);
                }
            }
        });
        work()
    })?;
    println!(
        "{} of {sent} requests to the stateless service have failed",
        failures.len()
    );
    ensure!(failures.is_empty(), "{failures:?}");
    Ok(run)
}

/// Plays the hosts until the run has ended, and returns it.
fn follow(cluster: &Cluster, fault: Fault) -> Result<Value> {
    let (mut seen, mut rebooted) = (BTreeSet::new(), Vec::new());
    let run = eventually("the run ends", 10 * DEADLINE, || {
        std::thread::sleep(PAUSE);
        match fault {
            Fault::LostHost => cluster
                .hosts()
                .filter(|host| is_ordered(host))
                .try_for_each(|host| host.shut_down())?,
            _ => rebooted.extend(obey(cluster)?),
        }
        let manager = cluster
            .hosts()
            .find(|host| host.is_up())
            .context("all hosts are off")?;
        let run = manager.api().get("/swarm/reboots")?["Run"].take();
        if run["Step"] == "done" || run["Step"] == "failed" {
            return Ok(run);
        }
        if seen.insert(format!("{} {}", run["Queue"][0], run["Step"])) {
            println!("{} {} at {}", run["Queue"][0], run["Step"], run["Since"]);
            if fault == Fault::KilledLeader {
                let leader = cluster.leader()?;
                leader.kill_daemon()?;
                let next = cluster.leader();
                leader.start()?;
                next?;
            }
        }
        anyhow::bail!("{run}")
    })?;
    ensure!(
        run["Done"] == json!(rebooted),
        "{rebooted:?} have rebooted: {run}"
    );
    Ok(run)
}
