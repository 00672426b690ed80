//! `backup create --output` and `swarm restore`. Needs root, Docker's CLI and the programs `age` and `age-keygen`.

mod freeze;
mod rotation;
pub(super) mod schedule;

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{SERVE_PAGES, Service, force_update, ids, serves, settled};
use cluster_tests::hosts::visitors::Visitors;
use cluster_tests::hosts::writers::{Writers, service_names};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

const PUBLISHED: u16 = 8080;
const WORKERS: [&str; 2] = ["w1", "w2"];
const DEPLOY: &str = "stack deploy books --detach=true --compose-file";
const STACK: &str = "
services:
  db:
    image: IMAGE
    init: true
    command: [sleep, '1000000']
    deploy:
      placement:
        constraints: [node.labels.runs==services]
";

/// A directory with a key that `age-keygen` made.
pub(super) struct Files {
    dir: tempfile::TempDir,
    pub(super) recipient: String,
}

fn program(name: &str, args: &[&str]) -> Result<Vec<u8>> {
    let output = Command::new(name).args(args).output();
    let output = output.with_context(|| format!("cannot run {name}"))?;
    ensure!(output.status.success(), "{name}: {output:?}");
    Ok(output.stdout)
}

impl Files {
    pub(super) fn new() -> Result<Files> {
        let dir = tempfile::tempdir_in("/var/tmp")?;
        let key = dir.path().join("key").display().to_string();
        program("age-keygen", &["-o", &key])?;
        let recipient = String::from_utf8(program("age-keygen", &["-y", &key])?)?;
        let recipient = recipient.trim().to_owned();
        Ok(Files { dir, recipient })
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// The arguments that open a backup.
    fn open(&self, name: &str) -> String {
        format!("{} --identity {}", self.path(name), self.path("key"))
    }

    fn back_up(&self, host: &Host, name: &str, flags: &str) -> Result<String> {
        let line = format!("backup create {flags} --recipient {}", self.recipient);
        host.cli_words(&line, &["--output", &self.path(name)])
    }
}

pub(super) fn has(text: &str, part: &str) -> Result<()> {
    ensure!(text.contains(part), "{part:?} is not in: {text}");
    Ok(())
}

/// What `starling info` prints on standard error.
fn warnings(host: &Host) -> Result<String> {
    Ok(String::from_utf8(host.try_cli(&["info"])?.stderr)?)
}

#[test]
fn a_swarm_is_restored_after_all_managers_are_destroyed() -> Result<()> {
    let story = Story::begin("backup");
    let files = Files::new()?;
    let cluster = story.step("three managers, two workers, a service", begin)?;
    let workers = || WORKERS.map(|name| cluster.host(name));
    let (m1, fresh) = (cluster.host("m1"), cluster.host("w3"));
    let original = m1.api().get("/swarm")?;
    let stack = files.path("stack.yml");
    fs::write(&stack, STACK.replace("IMAGE", IMAGE))?;
    m1.cli_words(DEPLOY, &[&stack])?;
    let write = |prefix| Writers::start(&cluster, prefix).under_way(DEADLINE);
    let saved = story.step("a follower makes a backup while clients write", || {
        let early = write("early")?;
        files.back_up(cluster.follower()?, "first", "")?;
        let (saved, late) = (early.stop()?, write("late")?);
        files.back_up(cluster.follower()?, "swarm", "")?;
        late.stop().map(|_| saved)
    })?;
    let web = story.step("tasks are replaced, and a service is created", || {
        let api = m1.api();
        let before = ids(&settled(&api, "web", 2, DEADLINE)?);
        let first = before.first().context("no task")?;
        m1.cli_words("service restart --detach --task", &[first])?;
        m1.cli_words("service scale --detach books_db=2", &[])?;
        on_workers("newer").replicas(2).create(&api)?;
        serves(&api, "books_db", 2, DEADLINE)?;
        serves(&api, "newer", 2, DEADLINE)?;
        eventually("a newer task", DEADLINE, || {
            let now = ids(&settled(&api, "web", 2, DEADLINE)?);
            ensure!(!now.contains(first), "{now:?}");
            Ok(now)
        })
    })?;
    let containers = || workers().map(containers_of);
    let before = containers();
    let visitors = Visitors::start_within(&cluster, workers().into_iter(), PUBLISHED, DEADLINE)?;
    eventually("both workers serve", DEADLINE, || {
        visitors.take().all_answered()
    })?;
    story.step("a recovery is refused while a manager runs", || {
        let line = format!("swarm restore {}", files.open("swarm"));
        let address = fresh.address().to_string();
        let refusal = fresh.cli_refuses(&line, &["--advertise-addr", &address])?;
        has(&refusal, "a manager of this swarm is running at")
    })?;
    story.step(
        "the managers are destroyed; the last saves its copy",
        || {
            let writers = write("last")?;
            cluster.host("m2").crash()?;
            cluster.host("m3").crash()?;
            has(
                &files.back_up(m1, "stale", "--stale")?,
                "stale: it may lack",
            )?;
            m1.crash()?;
            writers.stop()
        },
    )?;
    story.step("damaged files and wrong keys are refused", || {
        refusals(fresh, &files)
    })?;
    story.step("a clone at a manager's address gets no worker", || {
        clone(m1, &files, &original)
    })?;
    story.step("a fresh host recovers the swarm", || {
        let line = format!("swarm restore {}", files.open("swarm"));
        let line = format!("{line} --advertise-addr {}", fresh.address());
        has(&fresh.cli_words(&line, &["--dry-run"])?, "would recover")?;
        is_outside(fresh)?;
        let output = fresh.cli_words(&line, &[])?;
        has(&output, "Volumes and images are not in the backup")?;
        has(&output, "service newer was created after the backup")?;
        let (api, swarm) = (fresh.api(), fresh.api().get("/swarm")?);
        ensure!(swarm["ID"] == original["ID"] && swarm["TLSInfo"] == original["TLSInfo"]);
        ensure!(swarm["JoinTokens"]["Worker"] != original["JoinTokens"]["Worker"]);
        ensure!(service_names(&api)?.is_superset(&saved), "a write is lost");
        has(&fresh.docker_words("secret ls", &[])?, "key")?;
        ensure!(ids(&settled(&api, "web", 2, DEADLINE)?) == web);
        serves(&api, "newer", 2, DEADLINE)
    })?;
    story.step("two old managers return together, as workers", || {
        let old = ["m2", "m3"].map(|name| cluster.host(name));
        old.iter().try_for_each(|host| host.launch())?;
        old.iter().try_for_each(|host| is_worker_of(fresh, host))
    })?;
    let visits = visitors.stop()?;
    ensure!(visits.failed == 0 && visits.answered > 0, "{visits:?}");
    ensure!(
        containers() == before,
        "{before:?}, then {:?}",
        containers()
    );
    story.step("deploying the same file ends a freeze", || {
        let why = "service books_db was scaled up after the backup, so it is frozen";
        let says = |args: &[&str]| anyhow::Ok(String::from_utf8(fresh.try_cli(args)?.stderr)?);
        has(&says(&["service", "ps", "books_db"])?, why)?;
        has(&says(&["stack", "ps", "books"])?, why)?;
        let plan = fresh.cli_words(DEPLOY, &[&stack, "--dry-run"])?;
        has(&plan, "update service books_db: it is frozen")?;
        fresh.cli_words(DEPLOY, &[&stack])?;
        ensure!(says(&["service", "ps", "books_db"])?.is_empty());
        ensure!(!warnings(fresh)?.contains("books_db"));
        serves(&fresh.api(), "books_db", 1, DEADLINE)
    })?;
    story.step("the recovered swarm takes changes", || {
        has(&warnings(fresh)?, "service newer was created")?;
        fresh.docker_words("service rm newer", &[])?;
        ensure!(!warnings(fresh)?.contains("service newer"));
        force_update(&fresh.api(), "web")?;
        eventually("new containers only", DEADLINE, || {
            let mut pairs = containers().into_iter().zip(&before);
            ensure!(pairs.all(|(now, before)| now.is_disjoint(before)));
            serves(&fresh.api(), "web", 2, DEADLINE)
        })
    })?;
    cluster.take_down()
}

#[test]
fn a_locked_swarm_is_recovered_and_its_only_manager_gives_way() -> Result<()> {
    let files = Files::new()?;
    let cluster = Cluster::builder().managers(2).workers(0).without_swarm();
    let cluster = cluster.without_image().start()?;
    let (old, new) = (cluster.host("m1"), cluster.host("m2"));
    let address = old.address().to_string();
    old.docker_words("swarm init --autolock --advertise-addr", &[&address])?;
    let key = old.docker_words("swarm unlock-key -q", &[])?;
    files.back_up(old, "swarm", "")?;
    old.cut()?;
    let line = format!("swarm restore {}", files.open("swarm"));
    let output = new.cli_words(&line, &["--advertise-addr", &new.address().to_string()])?;
    has(&output, "Autolock is on")?;
    new.kill_daemon()?;
    new.start()?;
    has(&new.docker_refuses("node ls", &[])?, "needs to be unlocked")?;
    let unlock = json!({"UnlockKey": key.trim()});
    new.api().post("/swarm/unlock", &unlock)?;
    let audit = new.cli_words("audit", &[])?;
    has(&audit, "swarm.backup").and(has(&audit, "swarm.restore"))?;
    old.heal()?;
    is_worker_of(new, old)?;
    eventually("the epoch is stored", DEADLINE, || {
        let state = fs::read_to_string(old.dir().join("data/swarm/state.json"))?;
        has(&state, "\"epoch\"")
    })?;
    cluster.take_down()
}

fn on_workers(name: &str) -> Service {
    Service::named(name)
        .constraint("node.labels.runs==services")
        .with("/TaskTemplate/ContainerSpec/Init", json!(true))
        .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]))
}

fn begin() -> Result<Cluster> {
    let cluster = Cluster::builder().managers(3).workers(3).start()?;
    let m1 = cluster.host("m1");
    cluster.host("w3").docker_words("swarm leave", &[])?;
    m1.docker_words("node rm --force w3", &[])?;
    for worker in WORKERS {
        m1.docker_words("node update --label-add runs=services", &[worker])?;
    }
    m1.docker_words("network create --driver overlay shop", &[])?;
    let secret = json!({"Name": "key", "Data": "c2VjcmV0"});
    m1.api().post("/secrets/create", &secret)?;
    let ports = json!({"Ports": [{"TargetPort": 80, "PublishedPort": PUBLISHED}]});
    let web = on_workers("web").replicas(2).runs(SERVE_PAGES);
    web.with("/EndpointSpec", ports).create(&m1.api())?;
    settled(&m1.api(), "web", 2, DEADLINE)?;
    Ok(cluster)
}

/// Pid and start of the programs of the services.
fn containers_of(host: &Host) -> BTreeSet<(i32, u64)> {
    let mut found = host.container_processes();
    found.retain(|it| it.args.contains("hostname >") || it.args.contains("& wait"));
    // A shell's children have its arguments at first, and are younger.
    found.sort_by_key(|it| (it.id.start_time, it.id.pid));
    let mut groups = BTreeSet::new();
    found.retain(|it| groups.insert(it.group.clone()));
    found
        .iter()
        .map(|process| (process.id.pid, process.id.start_time))
        .collect()
}

fn is_outside(host: &Host) -> Result<()> {
    let state = &host.api().get("/info")?["Swarm"]["LocalNodeState"];
    ensure!(state == "inactive", "{state}");
    Ok(())
}

fn is_worker_of(manager: &Host, host: &Host) -> Result<()> {
    eventually("a former manager is a worker", DEADLINE, || {
        let node = manager.api().get(&format!("/nodes/{}", host.name()))?;
        ensure!(node["Status"]["State"] == "ready", "{}", node["Status"]);
        let swarm = &host.api().get("/info")?["Swarm"];
        let is_worker = swarm["LocalNodeState"] == "active" && swarm["ControlAvailable"] == false;
        ensure!(is_worker, "{swarm}");
        Ok(())
    })
}

fn refusals(host: &Host, files: &Files) -> Result<()> {
    let file = fs::read(files.path("swarm"))?;
    fs::write(files.path("cut"), &file[..file.len() - 1])?;
    let mut changed = file.clone();
    changed[file.len() / 2] ^= 1;
    fs::write(files.path("changed"), changed)?;
    let mut plain = program(
        "age",
        &["-d", "-i", &files.path("key"), &files.path("swarm")],
    )?;
    ensure!(plain.starts_with(b"starling-backup 1\n"));
    let encrypt = |name: &str, plain: &[u8]| {
        let (from, to) = (files.path("plain"), files.path(name));
        fs::write(&from, plain)?;
        program("age", &["-r", &files.recipient, "-o", &to, &from])
    };
    encrypt("by-age", &plain)?;
    let inspect = format!("backup verify {}", files.open("by-age"));
    has(&host.cli_words(&inspect, &[])?, "The backup is intact")?;
    encrypt("short", &plain[..plain.len() - 1])?;
    plain["starling-backup ".len()] = b'2';
    encrypt("newer", &plain)?;
    let other = Files::new()?;
    fs::copy(files.path("swarm"), other.path("swarm"))?;
    for (open, why) in [
        (files.open("cut"), "incomplete or was changed"),
        (files.open("changed"), "incomplete or was changed"),
        (files.open("short"), "its checksum does not match"),
        (files.open("newer"), "it has format 2"),
        (files.open("key"), "not a backup"),
        (other.open("swarm"), "not encrypted to this key"),
    ] {
        for command in ["backup verify", "swarm restore"] {
            has(&host.cli_refuses(&format!("{command} {open}"), &[])?, why)?;
        }
    }
    is_outside(host)
}

/// Makes a clone on an emptied manager, whose address the workers keep calling.
fn clone(host: &Host, files: &Files, original: &Value) -> Result<()> {
    fs::remove_dir_all(host.dir().join("data/swarm"))?;
    host.start()?;
    let line = format!("swarm restore --clone {}", files.open("swarm"));
    host.cli_words(&line, &["--advertise-addr", &host.address().to_string()])?;
    let (api, swarm) = (host.api(), host.api().get("/swarm")?);
    ensure!(swarm["ID"] != original["ID"] && swarm["TLSInfo"] != original["TLSInfo"]);
    // A node has no host name until its first session.
    let node = host.docker_words("node ls -q", &[])?;
    host.docker_words("node update --label-add runs=services", &[node.trim()])?;
    serves(&api, "web", 2, DEADLINE)?;
    ensure!(host.docker_words("node ls -q", &[])?.lines().count() == 1);
    Ok(())
}
