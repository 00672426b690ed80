//! Autolock with Docker's client and ours: a locked manager keeps serving, and its disk opens nothing. Needs root.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::registries::{refuses, says, sh};
use cluster_tests::hosts::service::{ids, settled};
use cluster_tests::hosts::visitors::Visitors;
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

const PORT: u16 = 8080;
const SECRET: &str = "correct-horse-battery";
/// Each host has its own `/run`.
const KEY_FILE: &str = "/run/unlock.key";
const LOCKED: &str = "Swarm is encrypted and needs to be unlocked";

fn key_in(output: &str) -> Result<String> {
    let key = output
        .split_whitespace()
        .find(|it| it.starts_with("SWMKEY-1-"));
    Ok(key.with_context(|| format!("no key in: {output}"))?.into())
}

/// Waits until the daemon has this state, and an error with these words.
fn is(host: &Host, state: &str, words: &str) -> Result<()> {
    eventually(&format!("{} is {state}", host.name()), DEADLINE, || {
        let swarm = host.api().get("/info")?["Swarm"].take();
        let error = swarm["Error"].as_str().unwrap_or_default();
        ensure!(
            swarm["LocalNodeState"] == state && error.contains(words),
            "{swarm}"
        );
        Ok(())
    })
}

/// Waits until these managers are ready and report the cluster's key, or none if it has none.
fn report(asked: &Host, names: &[&str], locked: bool) -> Result<()> {
    eventually("the managers report their key", DEADLINE, || {
        let key = asked.api().get("/swarm/unlockkey")?["Starling"]["Fingerprint"].take();
        let expected = match key {
            Value::Null => Value::Null,
            key => json!({"UnlockKeyFingerprint": key, "Locked": locked}),
        };
        for name in names {
            let node = asked.api().get(&format!("/nodes/{name}"))?;
            let is_ready = node["Status"]["State"] == "ready";
            ensure!(
                is_ready && node["ManagerStatus"]["Starling"] == expected,
                "{node}"
            );
        }
        Ok(())
    })
}

fn restart(host: &Host) -> Result<()> {
    host.kill_daemon()?;
    host.start()
}

/// The files below the data root that contain a key in one of its forms, or the secret.
fn exposed(host: &Host, old_raft_key: &str) -> Result<String> {
    let needles = [
        "PRIVATE KEY",
        "SWMKEY-1-",
        "SWMTKN-1-",
        "raft-key-1",
        "raft-key-2 plain",
        SECRET,
        old_raft_key,
    ];
    let needles = needles.map(|needle| format!("-e '{needle}'")).join(" ");
    // The image is the harness's own, and has no keys of the swarm.
    let grep =
        format!("grep -rlaF -D skip --exclude-dir=images --exclude-dir=rootfs {needles} data");
    sh(host, &format!("{grep} || [ $? = 1 ]"))
}

fn servers(host: &Host) -> BTreeSet<i32> {
    // A server's children have its arguments, and are younger.
    let mut found = host.container_processes();
    found.retain(|process| process.args.starts_with("httpd"));
    found.sort_by_key(|process| process.id.start_time);
    let mut groups = BTreeSet::new();
    found.retain(|process| groups.insert(process.group.clone()));
    found.iter().map(|process| process.id.pid).collect()
}

#[test]
fn managers_are_locked_and_unlocked_while_their_tasks_serve() -> Result<()> {
    let story = Story::begin("autolock");
    let cluster = Cluster::builder()
        .managers(3)
        .workers(0)
        .host_args("m2", &["--unlock-key-file", KEY_FILE])
        .host_args("m3", &["--unlock-key-command", &format!("cat {KEY_FILE}")])
        .start()?;
    let [m1, m2, m3] = ["m1", "m2", "m3"].map(|name| cluster.host(name));
    // A stall of a busy machine must not replace the tasks.
    m1.docker_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    sh(m1, &format!("echo {SECRET} | docker secret create word -"))?;
    let create = format!(
        "service create -d --name web --replicas 3 --replicas-max-per-node 1 --secret word -p {PORT}:80"
    );
    let serve = "echo ok > /tmp/index.html; exec httpd -f -h /tmp";
    m1.docker_words(&create, &[IMAGE, "sh", "-c", serve])?;
    let tasks = ids(&settled(&m1.api(), "web", 3, DEADLINE)?);
    let raft_key = fs::read_to_string(m1.dir().join("data/swarm/raft/key"))?;
    let raft_key = raft_key.split_whitespace().last().context("no key")?;
    ensure!(
        exposed(m1, raft_key)?.lines().count() == 2,
        "the check finds nothing"
    );
    let visitors = Visitors::start_within(&cluster, cluster.hosts(), PORT, DEADLINE)?;
    eventually("all hosts serve", DEADLINE, || {
        visitors.take().all_answered()
    })?;

    let first = story.step("turning it on leaves no usable key on a disk", || {
        ensure!(
            m1.docker_refuses("swarm unlock-key", &[])?
                .contains("no unlock key is set")
        );
        let key = key_in(&m1.docker_words("swarm update --autolock", &[])?)?;
        report(m1, &["m1", "m2", "m3"], false)?;
        for host in cluster.hosts() {
            let first_segment = host.dir().join("data/swarm/raft/log-0000000000000000");
            eventually("the old log is gone", DEADLINE, || {
                let files = exposed(host, raft_key)?;
                ensure!(files.is_empty() && !first_segment.exists(), "{files}");
                Ok(())
            })?;
        }
        m2.docker_words("swarm update --task-history-limit 4", &[])?;
        ensure!(m3.docker_words("swarm unlock-key -q", &[])?.trim() == key);
        Ok(key)
    })?;

    story.step(
        "a locked manager keeps its tasks, and takes new ones",
        || {
            let before = servers(m1);
            restart(m1)?;
            is(m1, "locked", LOCKED)?;
            says(m1, "docker info", "Swarm: locked")?;
            refuses(m1, "docker node ls", LOCKED)?;
            refuses(m1, "docker swarm leave", "Please unlock it first")?;
            refuses(m1, "docker swarm init --force-new-cluster", LOCKED)?;
            report(m2, &["m1"], true)?;
            says(m2, "starling node ls", "Locked")?;
            ensure!(before.len() == 1 && servers(m1) == before);
            ensure!(ids(&settled(&m2.api(), "web", 3, DEADLINE)?) == tasks);
            let create = "service create -d --name late --constraint node.hostname==m1";
            m2.docker_words(create, &[IMAGE, "sleep", "1000"])?;
            settled(&m2.api(), "late", 1, DEADLINE).map(drop)
        },
    )?;

    story.step("only the right key unlocks it", || {
        let wrong = format!("SWMKEY-1-{}", "A".repeat(43));
        for (key, status, words) in [
            ("x", 400, "invalid key string"),
            (&wrong, 401, "invalid key provided"),
        ] {
            let body = json!({"UnlockKey": key});
            let reply = m1
                .api()
                .send_json("POST".parse()?, "/swarm/unlock", &body)?;
            ensure!(
                reply.status == status && reply.message().contains(words),
                "{}",
                reply.text()
            );
        }
        sh(m1, &format!("echo {first} | docker swarm unlock"))?;
        refuses(m1, "docker swarm unlock", "swarm is not locked")?;
        report(m1, &["m1"], false)
    })?;

    let second = story.step(
        "a manager that missed a rotation needs the previous key",
        || {
            m3.kill_daemon()?;
            let said = sh(m1, "starling swarm unlock-key --rotate 2>&1")?;
            ensure!(
                said.contains("manager m3 still needs the previous key"),
                "{said}"
            );
            let key = key_in(&said)?;
            report(m1, &["m1", "m2"], false)?;
            m3.start()?;
            is(
                m3,
                "locked",
                "unlock-key-command: it failed (exit status: 1): cat:",
            )?;
            refuses(
                m3,
                &format!("echo {key} | starling swarm unlock"),
                "needs the previous key",
            )?;
            sh(m3, &format!("printf '%s\\r\\n' {key} {first} > {KEY_FILE}"))?;
            report(m1, &["m3"], false)?;
            Ok(key)
        },
    )?;

    story.step("a daemon takes the key from its file", || {
        sh(m2, &format!("echo {second} > {KEY_FILE}"))?;
        restart(m2)?;
        is(m2, "active", "")?;
        report(m2, &["m2"], false)
    })?;

    story.step("without autolock a manager starts by itself", || {
        m1.docker_words("swarm update --autolock=false", &[])?;
        report(m1, &["m1", "m2", "m3"], false)?;
        restart(m1)?;
        is(m1, "active", "")?;
        ensure!(ids(&settled(&m1.api(), "web", 3, DEADLINE)?) == tasks);
        Ok(())
    })?;
    visitors.stop()?.all_answered()?;
    for host in cluster.hosts() {
        ensure!(!fs::read_to_string(host.log_file())?.contains(&first[9..]));
    }
    story.end("done");
    Ok(())
}

#[test]
fn a_locked_manager_says_so_in_ping_and_info() -> Result<()> {
    let builder = Cluster::builder().managers(1).workers(0);
    let cluster = builder.without_swarm().without_image().start()?;
    let host = cluster.host("m1");
    let address = host.address().to_string();
    let key = key_in(&host.docker_words("swarm init --autolock --advertise-addr", &[&address])?)?;
    restart(host)?;
    let mut ping = UnixStream::connect(host.docker_host().trim_start_matches("unix://"))?;
    ping.set_read_timeout(Some(DEADLINE))?;
    ping.write_all(b"GET /_ping HTTP/1.0\r\n\r\n")?;
    let answer = io::read_to_string(ping)?;
    ensure!(answer.to_lowercase().contains("swarm: locked"), "{answer}");
    says(host, "starling info", "The key has the fingerprint")?;
    sh(host, &format!("echo {key} | starling swarm unlock"))?;
    Ok(())
}
