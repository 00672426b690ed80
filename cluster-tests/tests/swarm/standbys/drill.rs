//! The drill of `docs/guides/host-drill.md`: a site with a database survives the power cut of each of its three hosts.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::web::{Browser, holder, route_ca, spare_address};
use cluster_tests::hosts::{Host, Story, eventually};
use cluster_tests::moves::is_installed;
use serde_json::json;
use test_support::{DEADLINE, expect_within, not_checked};

use super::examples;
use super::hosts::{ROUND, Swarm, files, keeps_retired, logged, program_directories};

const VOLUME: &str = "shop_data";
const URL: &str = "https://shop.internal/cgi-bin/rows";
/// The interval in the guide.
const EVERY: Duration = Duration::from_secs(5);
/// The time of writes before a cut. It exceeds an interval, so that too much can be lost, and tends to end just before a round.
const WRITING: Duration = Duration::from_secs(8);
/// The guide's promise. Here it includes PostgreSQL's recovery.
const OUTAGE: Duration = Duration::from_secs(25);
/// The pause before each request, which starts curl, psql and a backend.
const PAUSE: Duration = Duration::from_millis(400);
/// A file that differs between any two runs of PostgreSQL.
const CONTROL_FILE: &str = "global/pg_control";

#[test]
fn a_site_and_its_database_survive_the_power_cut_of_each_host() -> Result<()> {
    if !is_installed() {
        not_checked(
            "postgresql",
            "the host drill: install Debian's package postgresql",
        );
        return Ok(());
    }
    let story = Story::begin("the host drill");
    let swarm = Swarm::without_image(3, 0, 0)?;
    let mut shop = story.step("the guide's stack is deployed", || Shop::deploy(&swarm))?;
    let first = story.step("the leader gets the database and the address", || {
        shop.gather()
    })?;
    story.step("its power is cut", || shop.lose(first))?;
    let primary = swarm.primary(VOLUME)?;
    let third = swarm
        .cluster
        .hosts()
        .find(|it| ![first.name(), primary.name()].contains(&it.name()));
    story.step("a host without the database is next", || {
        shop.lose(third.context("no third host")?)
    })?;
    story.step("the new primary is last", || shop.lose(primary))?;
    story.end("served");
    swarm.take_down()
}

/// The site, and a client that adds numbered rows through it.
struct Shop<'a> {
    swarm: &'a Swarm,
    browser: Browser<'a>,
    sent: u64,
    /// The rows that the database must have, and when each was acknowledged.
    acknowledged: Vec<(u64, Instant)>,
}

impl<'a> Shop<'a> {
    fn deploy(swarm: &'a Swarm) -> Result<Shop<'a>> {
        let cluster = &swarm.cluster;
        swarm.load_postgres("bare")?;
        // The leader becomes the standby, so that one move, to a standby, gives it the database.
        let (leader, first) = (cluster.leader()?, cluster.follower()?);
        let mut others = Vec::from_iter(
            cluster
                .hosts()
                .map(Host::name)
                .filter(|it| *it != first.name()),
        );
        others.sort_by_key(|it| *it != leader.name());
        let set = |name: &str, availability: &str| {
            let line = format!("node update --availability {availability} {name}");
            eventually(&line, DEADLINE, || swarm.cli(&line))
        };
        for name in &others {
            set(name, "pause")?;
        }
        // Bind mounts save importing 70 MB on each host.
        let binds = Vec::from_iter(program_directories().map(|it| format!("{it}:{it}:ro")));
        let binds = json!({"services": {"web": {"volumes": binds}, "db": {"volumes": binds}}});
        fs::write(leader.dir().join("binds.yaml"), binds.to_string())?;
        fs::write(
            leader.dir().join("compose.yaml"),
            &examples("host-drill", "yaml")?[0],
        )?;
        let address = spare_address(cluster);
        for line in examples("host-drill", "sh")?[0].lines() {
            let line = line.replace("deploy", "deploy -c compose.yaml -c binds.yaml");
            let line = format!(
                "export PASSWORD=drill; {}",
                line.replace("192.0.2.10", &address.to_string())
            );
            eventually(&line, DEADLINE, || sh(leader, &line))?;
        }
        let browser = Browser {
            cluster,
            address: address.into(),
            roots: route_ca(cluster, leader)?,
        };
        let shop = Shop {
            swarm,
            browser,
            sent: 0,
            acknowledged: Vec::new(),
        };
        shop.rows()?;
        for name in &others {
            set(name, "active")?;
            swarm.claim(VOLUME, "a standby has a copy", &|it| {
                it["Standbys"]["Members"][0]["Age"].is_u64()
            })?;
        }
        Ok(shop)
    }

    fn ask(&self, url: &str, seconds: u64) -> Result<String> {
        std::thread::sleep(PAUSE);
        let page = self.browser.get(url, &["-m", &seconds.to_string()])?;
        ensure!(page.status == 200, "{page:?}");
        Ok(page.body)
    }

    /// Waits until the site answers from its database.
    fn rows(&self) -> Result<Vec<u64>> {
        let begin = Instant::now();
        let page = eventually("the site answers from its database", DEADLINE, || {
            // A short timeout measures the outage precisely, and a busy machine needs a long one.
            self.ask(URL, if begin.elapsed() < OUTAGE { 1 } else { 10 })
        })?;
        page.lines().map(|it| Ok(it.parse()?)).collect()
    }

    fn write(&mut self) -> Result<()> {
        self.sent += 1;
        self.ask(&format!("{URL}?{}", self.sent), 10)?;
        self.acknowledged.push((self.sent, Instant::now()));
        Ok(())
    }

    /// Checks that only the last rows are missing, if any. Forgets them, and returns when the first was acknowledged.
    fn first_lost(&mut self) -> Result<Option<Instant>> {
        let rows = self.rows()?;
        let kept = self
            .acknowledged
            .iter()
            .take_while(|it| rows.contains(&it.0))
            .count();
        let lost = self.acknowledged.split_off(kept);
        ensure!(
            !lost.iter().any(|it| rows.contains(&it.0)),
            "{rows:?} lacks {}",
            lost[0].0
        );
        println!(
            "{kept} acknowledged rows are there, and {} are lost",
            lost.len()
        );
        Ok(lost.first().map(|it| it.1))
    }

    /// Moves the database, while it is written to, and the address. A busy machine may elect another leader meanwhile.
    fn gather(&mut self) -> Result<&'a Host> {
        let (swarm, address) = (self.swarm, self.browser.address);
        eventually("a row is written", DEADLINE, || self.write())?;
        let leader = eventually("one host has all three roles", 2 * DEADLINE, || {
            let name = swarm.cluster.leader()?.name();
            if swarm.primary(VOLUME)?.name() != name {
                std::thread::scope(|scope| {
                    let moving = scope.spawn(|| swarm.cli(&format!("volume move {VOLUME} {name}")));
                    while !moving.is_finished() {
                        // Requests fail while the database is stopped.
                        let _ = self.write();
                    }
                    moving.join().expect("a command does not panic")
                })?;
            }
            if holder(&swarm.cluster, address)?.name() != name {
                swarm.cli(&format!("address move {address} {name}"))?;
            }
            let roles = [
                swarm.primary(VOLUME)?,
                holder(&swarm.cluster, address)?,
                swarm.cluster.leader()?,
            ];
            ensure!(
                roles.map(Host::name) == [name; 3],
                "{:?}",
                roles.map(Host::name)
            );
            Ok(roles[0])
        })?;
        ensure!(self.first_lost()?.is_none(), "the move has lost rows");
        Ok(leader)
    }

    /// Cuts a host's power, waits for the site without any command, and starts the host again.
    fn lose(&mut self, host: &Host) -> Result<()> {
        let swarm = self.swarm;
        eventually("a row is written", DEADLINE, || self.write())?;
        let copied = Instant::now();
        let is_primary = swarm.primary(VOLUME)?.name() == host.name();
        if is_primary {
            eventually("the standby has that row", DEADLINE, || {
                self.write()?;
                ensure!(copied.elapsed() > WRITING, "it has only begun");
                // The margin is for the time that a report of the age takes.
                swarm.copied_since(VOLUME, 1, copied + EVERY / 2)
            })?;
        }
        let cut = Instant::now();
        host.crash()?;
        // An answer from before the swarm has reacted would prove little.
        eventually("the host counts as down", DEADLINE, || {
            std::thread::sleep(PAUSE);
            let status = &swarm.cluster.nodes()?[host.name()]["Status"];
            ensure!(status["State"] == "down", "{status}");
            Ok(())
        })?;
        let lost = self.first_lost()?;
        expect_within("the outage", cut.elapsed(), OUTAGE);
        if is_primary {
            ensure!(
                lost.is_none_or(|it| it > copied),
                "a row that the standby had is lost"
            );
            let rounds = logged(swarm.primary(VOLUME)?, ROUND, "ms")?;
            let round = Duration::from_millis(*rounds.last().context("no round was logged")?);
            expect_within(
                "writing the lost rows",
                cut - lost.unwrap_or(cut),
                EVERY + round,
            );
            let control = fs::read(files(host, VOLUME).join(CONTROL_FILE))?;
            host.start()?;
            keeps_retired(host, VOLUME, CONTROL_FILE, &control)?;
        } else {
            ensure!(lost.is_none(), "rows are lost, but not the database's host");
            host.start()?;
        }
        swarm.cluster.wait_all_ready()
    }
}
