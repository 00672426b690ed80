//! What the default protection costs, beside a plain volume on the same host.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::sh;
use cluster_tests::hosts::scrape::{self, Scrape};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

use super::{Database, LABEL, REPOSITORY, Swarm};
use crate::standbys::setting;

/// The clock ticks in a second of `/proc/PID/stat`.
const TICKS: f64 = 100.0;

/// The CPU seconds of the daemons, the volumes' servers and the gates.
pub(crate) fn cpu_of(hosts: &[&Host]) -> Result<f64> {
    let mut ticks = 0.0;
    let processes = hosts.iter().flat_map(|it| it.processes());
    for process in processes.filter(|it| {
        ["volume-server", " daemon", "starling gate"]
            .iter()
            .any(|name| it.args.contains(name))
    }) {
        let stat = fs::read_to_string(format!("/proc/{}/stat", process.id.pid))?;
        let fields = stat.rsplit_once(") ").context("no fields")?.1.split(' ');
        for field in fields.skip(11).take(2) {
            ticks += field.parse::<f64>()?;
        }
    }
    Ok(ticks / TICKS)
}

/// Runs `work` while the packets from one host to another take so many milliseconds.
pub(crate) fn delay(
    from: &Host,
    to: &Host,
    millis: u32,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    if millis == 0 {
        return work();
    }
    let pid = in_background(from, &format!("delay {millis} {}", to.address()))?;
    eventually("packets are delayed", DEADLINE, || {
        sh(from, "ip route | grep delay || ! cat costs.log")
    })?;
    work()?;
    sh(from, &format!("kill {pid}"))?;
    eventually("the delay has ended", DEADLINE, || {
        sh(from, "! ip link | grep delay")
    })
    .map(drop)
}

/// Returns the ID of the process.
fn in_background(host: &Host, arguments: &str) -> Result<String> {
    let program = format!("/usr/bin/python3 {REPOSITORY}/scripts/lib/costs.py");
    sh(
        host,
        &format!("nice -n-10 {program} {arguments} >costs.log 2>&1 & echo $!"),
    )
}

fn waits_on(primary: &Host) -> Result<f64> {
    let scrape = Scrape::of(primary)?;
    Ok(scrape.value("starling_volume_awaited_changes_total", "")?
        + scrape.value("starling_volume_commit_round_trips_total", "")?)
}

/// Runs a workload, and returns its seconds and its CPU seconds.
fn measure(host: &Host, command: &str) -> Result<(f64, f64)> {
    let said = sh(host, command)?;
    let (seconds, cpu) = said.split_once(' ').with_context(|| said.clone())?;
    Ok((seconds.parse()?, cpu.trim().parse()?))
}

#[test]
#[ignore = "scripts/bench protection"]
fn writes_beside_a_plain_volume() -> Result<()> {
    let hosts = Cluster::builder().managers(1).workers(2);
    let swarm = Swarm::of(hosts.daemon_args(&scrape::FLAGS), 1000)?;
    swarm.cluster.load_image()?;
    let program = format!("{REPOSITORY}/scripts/lib/costs.py");
    fs::copy(&program, swarm.shared("costs.py"))?;
    let [primary, standby] = ["w1", "w2"].map(|it| swarm.cluster.host(it));
    swarm.cli("node update --availability pause w2")?;
    for (name, label) in [
        ("plain", String::new()),
        ("protected", format!("--label {LABEL}")),
    ] {
        swarm.create(
            name,
            &format!("--mount src={name},dst=/data {label} {IMAGE}"),
            "sleep 1d",
        )?;
        swarm.primary(name)?;
    }
    swarm.cli("node update --availability active w2")?;
    in_background(standby, "receive")?;
    println!("round trip, work: plain s, protected s, times the CPU, waits for each");
    for (millis, count) in [(0, setting("STARLING_COUNT", 5000)?), (1, 1000), (10, 200)] {
        delay(standby, primary, millis, || {
            for (work, count) in [("files", count), ("sqlite", 2 * count), ("large", 1)] {
                swarm.claim("protected", "the standby is in step", &|it| {
                    it["Standbys"]["Members"][0]["InStep"] == true
                })?;
                let run = |name: &str| {
                    let task = format!("starling exec $(starling ps -q -f name={name})");
                    measure(
                        primary,
                        &format!("{task} /usr/bin/python3 /shared/costs.py {work} {count}"),
                    )
                };
                let (plain, plain_cpu) = run("plain")?;
                let (waits, cpu) = (waits_on(primary)?, cpu_of(&[primary, standby])?);
                let (protected, own_cpu) = run("protected")?;
                let cpu = own_cpu + cpu_of(&[primary, standby])? - cpu;
                // The daemon asks the server for its counts once a second.
                std::thread::sleep(Duration::from_secs(2));
                let waits = (waits_on(primary)? - waits) / count as f64;
                ensure!(waits > 0.0, "{work} has not waited for the standby");
                println!(
                    "{millis} ms, {count} {work}: {plain:.3}, {protected:.3}, {:.1}, {waits:.2}",
                    cpu / plain_cpu.max(1.0 / TICKS)
                );
            }
            let (seconds, _) = measure(
                primary,
                &format!("/usr/bin/python3 {program} tcp 1 {}", standby.address()),
            )?;
            println!("{millis} ms, the large write through plain TCP: {seconds:.3}");
            Ok(())
        })?;
    }
    swarm.take_down()
}

#[test]
#[ignore = "scripts/bench protection"]
fn the_pause_of_a_move_with_few_and_many_files() -> Result<()> {
    let hosts = Cluster::builder().managers(1).workers(2);
    let many = setting("STARLING_FILES", 50_000)?;
    // ext4 has an inode for each 16 kB, and the former primary keeps its old copy beside the new one.
    let swarm = Swarm::of(hosts, many / 16)?;
    swarm.cluster.load_image()?;
    let db = Database::on(
        swarm,
        "sqlite-normal",
        &format!("--label {LABEL} --stop-signal KILL"),
    )?;
    for count in [10, many] {
        let (primary, standby) = db.in_step()?;
        // In steps, because a command has a time limit.
        for first in (0..count).step_by(5000) {
            let last = count.min(first + 5000) - 1;
            sh(
                primary,
                &format!(
                    "cd $(starling volume inspect -f {{{{.Mountpoint}}}} data); mkdir -p {first}; cd {first}; seq {first} {last} | xargs touch"
                ),
            )?;
        }
        let before = db.acknowledged()?.len();
        db.0.cli(&format!("volume move data {}", standby.name()))?;
        let moved = Instant::now();
        db.commits_on(standby)?;
        db.in_step()?;
        let all = db.acknowledged()?;
        let times = Vec::from_iter(
            all[before..]
                .lines()
                .filter_map(|it| it.split(' ').next()?.parse::<f64>().ok()),
        );
        let pause = times.windows(2).map(|it| it[1] - it[0]).fold(0.0, f64::max) / 1e9;
        println!(
            "{count} files: a pause of {pause:.1} s, and a standby in step after {:.1?}",
            moved.elapsed()
        );
    }
    db.0.take_down()
}

#[test]
#[ignore = "scripts/bench protection"]
fn the_first_start_of_wordpress() -> Result<()> {
    let programs =
        std::env::var("STARLING_APPLICATIONS").context("run scripts/bench protection")?;
    let files = format!("{REPOSITORY}/cluster-tests/tests/swarm/machines/applications");
    let swarm = Swarm::without_image(1, 2, 3000)?;
    for host in swarm.cluster.hosts() {
        for image in ["wordpress", "mariadb"] {
            sh(
                host,
                &format!(
                    "tar -c -C {files}/images/{image} . -C {programs} {image}.tar | starling build -q --network none -t local/{image}:1 -"
                ),
            )?;
        }
    }
    let m1 = swarm.cluster.host("m1");
    // With the standby on the only manager, each write would wait.
    swarm.cli("node update --availability pause m1")?;
    // Both stacks would otherwise get their first request after the first probe, at 30 s.
    let probe = "{healthcheck: {interval: 500ms, retries: 1000}}";
    fs::write(
        m1.dir().join("probes.yaml"),
        format!("services: {{wordpress: {probe}, db: {probe}}}"),
    )?;
    let deploy = format!(
        "export REGISTRY=local DB_PASSWORD=secret; starling stack deploy -d --resolve-image never -c {files}/projects/blog.yaml -c probes.yaml"
    );
    let ask = format!(
        "sleep 0.1; curl -fsS -m 5 http://{}:8080/wp-admin/install.php | grep -q weblog_title",
        m1.address()
    );
    for run in 0..3 {
        for (name, flag) in [("plain", ""), ("protected", "--protect")] {
            sh(m1, "sync")?;
            let began = Instant::now();
            sh(m1, &format!("{deploy} {flag} {name}{run}"))?;
            eventually("the installer answers", 4 * DEADLINE, || sh(m1, &ask))?;
            println!(
                "{name}: the installer answers after {:.1?}",
                began.elapsed()
            );
            if name == "protected" {
                swarm.has_gate(&format!("{name}{run}_db"))?;
            }
            swarm.cli(&format!("stack rm --detach=false {name}{run}"))?;
        }
    }
    swarm.take_down()
}

/// This takes one of the server's periods of five minutes.
#[test]
#[ignore = "scripts/bench protection"]
fn the_doctor_names_a_volume_whose_writers_mostly_wait() -> Result<()> {
    let swarm = Swarm::start(1, 2)?;
    let flags = format!("--mount src=data,dst=/data --label {LABEL} {IMAGE}");
    swarm.create("db", &flags, "while :; do echo 1 >/data/file; done")?;
    let finding = eventually("the doctor warns", Duration::from_secs(660), || {
        sh(
            swarm.cluster.host("m1"),
            "sleep 5; starling swarm doctor | grep 'writers of volume data spend most'",
        )
    })?;
    ensure!(finding.contains("sync=commit"), "no cure in: {finding}");
    println!("{finding}");
    swarm.take_down()
}
