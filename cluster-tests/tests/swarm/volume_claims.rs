//! A database never starts on an empty volume. Needs root.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, ids, settled, summary, tasks};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// A service that adds a line to its volume at each start.
pub(super) fn create(manager: &Host, name: &str, flags: &str) -> Result<Vec<Value>> {
    let script = format!("echo started >>/data/starts; {RUN_UNTIL_STOPPED}");
    let line = format!(
        "service create -d --no-resolve-image --restart-delay 100ms --name {name} {flags} {IMAGE} sh -c"
    );
    manager.docker_words(&line, &[&script])?;
    settled(&manager.api(), name, 1, DEADLINE)
}

pub(super) fn volume(host: &Host) -> PathBuf {
    host.dir().join("data/volumes/data")
}

pub(super) fn has_started(host: &Host, times: usize) -> Result<()> {
    eventually("the database has started on its data", DEADLINE, || {
        let starts = fs::read_to_string(volume(host).join("_data/starts"))?;
        ensure!(starts.lines().count() == times, "{starts}");
        Ok(())
    })
}

pub(super) fn wait_for_task_error(manager: &Host, service: &str, words: &str) -> Result<()> {
    eventually(words, DEADLINE, || {
        let has_error = |task: &Value| {
            task["Status"]["Err"]
                .as_str()
                .is_some_and(|e| e.contains(words))
        };
        let all = tasks(&manager.api(), service)?;
        ensure!(
            all.iter().any(has_error),
            "{}",
            summary(&manager.api(), service)?
        );
        Ok(())
    })
}

fn has_no_container(host: &Host) -> Result<()> {
    eventually("the containers are gone", DEADLINE, || {
        let left = host.docker_words("ps -aq --filter volume=data", &[])?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    })
}

#[test]
fn a_database_stays_with_its_volume() -> Result<()> {
    const DB: &str = "--mount source=data,target=/data";
    let story = Story::begin("volume claims");
    let cluster = Cluster::builder().workers(1).start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    let api = manager.api();
    let before = story.step(
        "a database, a cache and a single writer on the worker",
        || {
            manager.docker_words("node update --availability pause m1", &[])?;
            let db = create(manager, "db", DB)?;
            let cache = "--mount source=cache,target=/data,volume-label=starling.claim=false";
            create(manager, "cache", cache)?;
            let file = cluster.dir().join("stack.yaml");
            let service = json!({"image": IMAGE, "command": ["sh", "-c", RUN_UNTIL_STOPPED], "x-host-wait": "forever"});
            fs::write(&file, json!({"services": {"writer": service}}).to_string())?;
            let deploy = "stack deploy --resolve-image never nfs -c";
            manager.cli_words(deploy, &[&file.display().to_string()])?;
            let writer = settled(&api, "nfs_writer", 1, DEADLINE)?;
            manager.docker_words("node update --availability active m1", &[])?;
            let listed = manager.cli_words("volume ls", &[])?;
            ensure!(
                listed.contains("db on w1") && !listed.contains("cache"),
                "{listed}"
            );
            let names = manager.cli_words("volume ls -q", &[])?;
            ensure!(names.trim().is_empty(), "{names}");
            Ok((db, writer))
        },
    )?;
    story.step("the host is cut off: only the cache moves", || {
        worker.cut()?;
        wait_for_task_error(manager, "db", "waits for volume data on host w1")?;
        wait_for_task_error(manager, "nfs_writer", "waits for host w1")?;
        let table = manager.cli_words("service ps db", &[])?;
        ensure!(table.contains("Unknown (node down)"), "{table}");
        ensure!(table.contains("\"w1 is down"), "{table}");
        eventually("the cache runs on the manager", DEADLINE, || {
            manager.docker_words("volume inspect cache", &[])
        })?;
        worker.heal()?;
        cluster.wait_all_ready()?;
        ensure!(ids(&settled(&api, "db", 1, DEADLINE)?) == ids(&before.0));
        ensure!(ids(&settled(&api, "nfs_writer", 1, DEADLINE)?) == ids(&before.1));
        has_started(worker, 1)
    })?;
    story.step("the data outlives its service and a clean-up", || {
        manager.docker_words("service rm db", &[])?;
        has_no_container(worker)?;
        let pruned = worker.try_cli(&["volume", "prune", "-a", "-f"])?;
        let kept = String::from_utf8_lossy(&pruned.stderr);
        ensure!(kept.contains("data is kept: it is claimed"), "{pruned:?}");
        create(manager, "db", DB)?;
        has_started(worker, 2)
    })?;
    story.step("a drain names the volume, and the slot waits", || {
        let output = manager.try_cli(&["node", "drain", "w1"])?;
        let warning = String::from_utf8_lossy(&output.stderr);
        ensure!(warning.contains("volume data of service db"), "{output:?}");
        wait_for_task_error(manager, "db", "w1 is drained")?;
        let running = || worker.cli_words("ps -q", &[]);
        ensure!(
            !running()?.is_empty(),
            "a task that cannot move was stopped"
        );
        manager.cli_words("node drain --order stop-first w1", &[])?;
        eventually("the task is evicted", DEADLINE, || {
            ensure!(running()?.is_empty());
            Ok(())
        })
    })?;
    story.step("a volume that is missing or replaced is an error", || {
        fs::remove_dir_all(volume(worker))?;
        manager.docker_words("node update --availability active w1", &[])?;
        wait_for_task_error(
            manager,
            "db",
            "the claimed volume data on host w1 is missing",
        )?;
        ensure!(!volume(worker).exists() && !volume(manager).exists());
        fs::create_dir_all(volume(worker).join("_data"))?;
        manager.docker_words("service update -d --force db", &[])?;
        wait_for_task_error(manager, "db", "was replaced by another one")
    })?;
    story.step("an operator gives up the volume", || {
        manager.docker_words("node update --availability pause w1", &[])?;
        manager.docker_words("service rm db", &[])?;
        has_no_container(worker)?;
        eventually("the last task on w1 has ended", DEADLINE, || {
            manager.cli_words("volume release data", &[])
        })?;
        // The other volume of that name never had a claim. Once w1 has reported it, a task waits for it.
        worker.cli_words("volume rm data", &[])?;
        create(manager, "db", DB)?;
        has_started(manager, 1)
    })?;
    cluster.take_down()
}

#[test]
fn claims_are_turned_on_later_and_a_missing_image_stops_nothing() -> Result<()> {
    let story = Story::begin("volume claims, later");
    let cluster = Cluster::builder().start()?;
    let manager = cluster.host("m1");
    let api = manager.api();
    manager.cli_words("swarm update --volume-claims=false", &[])?;
    let flags = "--mount source=data,target=/data --publish mode=host,published=8080,target=80";
    let before = create(manager, "db", flags)?;
    story.step(
        "info and the doctor name the service and the command",
        || {
            let command = "starling swarm update --volume-claims";
            let warnings = api.get("/info")?["Swarm"]["Warnings"].to_string();
            let findings = api.get("/swarm/doctor")?["Findings"].to_string();
            for text in [warnings, findings] {
                ensure!(
                    text.contains("host: db") && text.contains(command),
                    "{text}"
                );
            }
            manager.cli_words(command.trim_start_matches("starling "), &[])?;
            // Docker's client does not know the setting, and must not turn it off.
            manager.docker_words("swarm update --task-history-limit 4", &[])?;
            let claims =
                manager.cli_words("volume ls --cluster --format {{.Name}}@{{.Host}}", &[])?;
            ensure!(claims.trim() == "data@m1", "{claims}");
            ensure!(api.get("/info")?["Swarm"]["Warnings"].is_null());
            Ok(())
        },
    )?;
    story.step("an image that cannot be pulled pauses the update", || {
        let missing = format!("sha256:{}", "0".repeat(64));
        let update = "service update --no-resolve-image db --image";
        let refusal = manager.cli_refuses(update, &[&missing])?;
        ensure!(refusal.contains("paused"), "{refusal}");
        let all = tasks(&api, "db")?;
        let old = all.iter().find(|task| task["ID"] == before[0]["ID"]);
        let old = old.context("the old task is forgotten")?;
        ensure!(
            old["DesiredState"] == "running" && old["Status"]["State"] == "running",
            "{old}"
        );
        has_started(manager, 1)
    })?;
    story.step("the next update takes over the port and the data", || {
        let update = "service update -d --no-resolve-image --force db --image";
        manager.docker_words(update, &[IMAGE])?;
        has_started(manager, 2)?;
        settled(&api, "db", 1, DEADLINE).map(drop)
    })?;
    cluster.take_down()
}

#[test]
fn a_host_keeps_claimed_volumes_without_a_manager_and_after_joining_again() -> Result<()> {
    let story = Story::begin("volume claims, clean-up");
    let cluster = Cluster::builder().workers(1).start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    let keeps = |names: &str| {
        worker.cli_words("volume prune -a -f", &[])?;
        let left = worker.cli_words("volume ls -q", &[])?;
        ensure!(left.split_whitespace().eq(names.split(' ')), "{left}");
        Ok(())
    };
    story.step(
        "a second replica on a claimed volume causes a warning",
        || {
            create(
                manager,
                "db",
                "--mount source=data,target=/data --constraint node.role==worker",
            )?;
            let output = manager.try_cli(&["service", "update", "-d", "--replicas=2", "db"])?;
            let warning = String::from_utf8_lossy(&output.stderr);
            ensure!(warning.contains("all replicas run there"), "{output:?}");
            manager.docker_words("service rm db", &[])?;
            has_no_container(worker)
        },
    )?;
    story.step("no manager answers", || {
        worker.cli_words("volume create other", &[])?;
        worker.cut()?;
        keeps("data other")?;
        let refusal = worker.docker_refuses("volume rm data", &[])?;
        ensure!(refusal.contains("no manager answers"), "{refusal}");
        eventually("the doctor names the volume", DEADLINE, || {
            let notes = manager.api().get("/swarm/doctor")?["Notes"].to_string();
            ensure!(notes.contains("that no service mounts: data"), "{notes}");
            Ok(())
        })?;
        worker.heal()?;
        // An ARP request that was lost during the cut can still fail the first connection.
        eventually("the worker reaches the manager", DEADLINE, || {
            let port = (manager.address(), 2377);
            worker.in_network(|| Ok(std::net::TcpStream::connect(port).map(drop)?))
        })
    })?;
    story.step("the host has another node id", || {
        worker.cli_words("swarm leave", &[])?;
        let join = manager.cli_words("swarm join-token worker", &[])?;
        let (_, flags) = join.split_once("swarm join ").context("no command")?;
        worker.cli_words(&format!("swarm join {flags}"), &[])?;
        eventually("only the claimed volume is left", DEADLINE, || {
            keeps("data")
        })
    })?;
    cluster.take_down()
}

#[test]
fn a_project_grows_into_a_stack_with_its_data_and_never_runs_beside_it() -> Result<()> {
    let cluster = Cluster::builder().workers(1).start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    let script = format!("echo started >>/data/starts; {RUN_UNTIL_STOPPED}").replace('$', "$$");
    let db = json!({"image": IMAGE, "command": ["sh", "-c", script], "volumes": ["data:/data"]});
    let project = json!({"services": {"db": db}, "volumes": {"data": {"name": "data"}}});
    let file = cluster.dir().join("compose.yaml");
    fs::write(&file, project.to_string())?;
    let compose = |args: &str| format!("compose -p old -f {} {args}", file.display());
    worker.cli_words(&compose("up -d"), &[])?;
    has_started(worker, 1)?;

    // The manager would be the better node without the data.
    create(manager, "load", "--constraint node.role==worker")?;
    let deploy = format!(
        "stack deploy -d --resolve-image never -c {} shop",
        file.display()
    );
    manager.cli_words(&deploy, &[])?;
    wait_for_task_error(
        manager,
        "shop_db",
        "Compose runs this service with volume data",
    )?;
    worker.cli_words(&compose("stop"), &[])?;
    has_started(worker, 2)?;

    for (host, args) in [
        (worker, "start"),
        (worker, "up -d"),
        (manager, "run -T --rm db true"),
    ] {
        let refusal = host.cli_refuses(&compose(args), &[])?;
        ensure!(refusal.contains("service exec shop_db"), "{refusal}");
    }
    ensure!(!volume(manager).try_exists()?);
    has_started(worker, 2)
}
