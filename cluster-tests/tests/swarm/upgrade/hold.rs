//! The setting `hold-version`, and the return to the released binary.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::registries::{says, sh};
use cluster_tests::hosts::service::{Service, ids, serves};
use cluster_tests::hosts::{Cluster, Daemon, Host, IMAGE, Story, eventually};
use test_support::DEADLINE;

use super::stack::{Shop, managers_of};

const VERSION: &str = "0.7.0";

fn with_args(args: &[&str]) -> Result<Daemon> {
    let binary = Daemon::starling()?.binary()?.to_owned();
    let args = Vec::from_iter(args.iter().map(ToString::to_string));
    Ok(Daemon::Starling { binary, args })
}

fn shows(host: &Host, command: &str, text: &str) -> Result<()> {
    let script = format!("starling {command} 2>&1 || true");
    eventually(text, DEADLINE, || says(host, &script, text))
}

fn order_of(host: &Host, service: &str) -> Result<String> {
    let service = host.api().get(&format!("/services/{service}"))?;
    let order = service["Spec"]["UpdateConfig"]["Order"].as_str();
    Ok(order.unwrap_or_default().to_owned())
}

/// Creates a service whose update settings name no order, and returns the one that is stored.
fn stored_order(host: &Host) -> Result<String> {
    let create =
        "service create --no-resolve-image --name unset --replicas 0 --update-parallelism 2";
    for how in ["--dry-run", "--detach"] {
        host.cli_words(create, &[how, IMAGE])?;
    }
    let order = order_of(host, "unset")?;
    host.cli_words("service rm unset", &[]).map(|_| order)
}

fn stores_stop_first(host: &Host) -> Result<()> {
    let order = stored_order(host)?;
    ensure!(order == "stop-first", "{}: '{order}'", host.name());
    Ok(())
}

#[test]
fn held_hosts_deploy_a_protected_stack_and_return_to_0_7_0_with_it() -> Result<()> {
    let Some((cluster, released)) = managers_of(VERSION)? else {
        return Ok(());
    };
    let (story, manager) = (Story::begin("a hold and a downgrade"), cluster.host("m1"));
    let shop = Shop::prepare(&cluster)?;
    manager.cli_words("swarm update --snapshot-interval 20", &[])?;
    story.step("all hosts are upgraded with a hold", || {
        let file = cluster.dir().join("daemon.json");
        fs::write(&file, format!(r#"{{"hold-version": "{VERSION}"}}"#))?;
        // The leader comes last, so that the others forward to one of the released version.
        let leader = cluster.leader()?;
        let others = cluster.hosts().filter(|it| it.name() != leader.name());
        for host in others.chain([leader]) {
            host.replace_daemon(with_args(&["--config-file", &file.to_string_lossy()])?)?;
            cluster.wait_all_ready()?;
            stores_stop_first(host)?;
        }
        shows(
            manager,
            "swarm doctor",
            "held at version 0.7.0 by m1, m2, m3",
        )
    })?;
    story.step(
        "this version deploys, and writes snapshots of the state",
        || {
            sh(manager, "cd ../shop; mkdir data; : >data/state; echo setting >data/db.ini; git init -q; git add .")?;
            shop.deploy("first")?;
            sh(manager, "starling service exec shop_db sh -c 'echo kept >/data/state'")?;
            shop.deploy("second")?;
            let history = || manager.cli_words("stack history --format {{.Number}} shop", &[]);
            let revisions = history()?;
            shop.deploy("second")?;
            ensure!(history()? == revisions, "the unchanged file is a revision");
            ensure!(order_of(manager, "shop_db")? == "stop-first");
            for host in [cluster.leader()?, cluster.follower()?] {
                stores_stop_first(host)?;
            }
            let snapshots = || sh(manager, "ls data/swarm/raft | grep snapshot || true");
            let before = snapshots()?;
            eventually("a new snapshot", DEADLINE, || {
                manager.cli_words("node update --label-add touched=yes m1", &[])?;
                ensure!(snapshots()? != before, "{before}");
                Ok(())
            })
        },
    )?;
    story.step("all hosts return", || {
        shop.outlives_the_change_to(&released)?;
        // 0.7.0 mounts the uploads for a new task.
        manager.cli_words("service update --force shop_db", &[])?;
        says(
            manager,
            "starling service exec shop_db cat /data/state /data/db.ini",
            "kept\nsetting",
        )?;
        shop.serves("second")
    })?;
    story.step("0.7.0 would have deployed the same", || {
        let before = shop.tasks()?;
        shop.deploy("second")?;
        ensure!(shop.tasks()? == before, "a task was replaced");
        Ok(())
    })?;
    story.step("its standby takes over", || shop.survives_its_host())?;
    cluster.take_down()
}

#[test]
fn a_new_swarm_is_held_and_a_late_hold_is_a_problem_that_replaces_no_task() -> Result<()> {
    let Some(binary) = test_support::released(VERSION) else {
        return Ok(());
    };
    let args = Vec::new();
    let released = Daemon::Starling { binary, args };
    let held = with_args(&["--hold-version", VERSION])?;
    let hosts = Cluster::builder().workers(1).daemon(held.clone());
    let cluster = hosts.without_swarm().start()?;
    let [manager, worker] = ["m1", "w1"].map(|name| cluster.host(name));
    shows(manager, "info", "hold-version is 0.7.0")?;
    cluster.form_swarm()?;
    manager.cli_words("node drain --parallelism 1 w1", &[])?;
    let drain = &manager.api().get("/nodes/w1")?["Spec"]["Starling"]["Drain"];
    ensure!(drain["Order"] == "stop-first", "{drain}");
    manager.cli_words("node activate w1", &[])?;
    Service::named("web").replicas(2).create(&manager.api())?;
    let before = ids(&serves(&manager.api(), "web", 2, DEADLINE)?);
    let change = |host: &Host, daemon: &Daemon| {
        host.replace_daemon(daemon.clone())?;
        cluster.wait_all_ready()?;
        ensure!(ids(&serves(&manager.api(), "web", 2, DEADLINE)?) == before);
        Ok(())
    };
    change(manager, &released)?;

    // A worker's hold does not keep the log, as a worker of that release does not.
    change(manager, &with_args(&[])?)?;
    shows(manager, "swarm doctor", "no manager can return to 0.7.0")?;
    let refusal = manager.cli_refuses("node promote w1", &[])?;
    ensure!(refusal.contains("w1 is held at version 0.7.0"), "{refusal}");
    change(worker, &released)?;
    says(
        manager,
        "starling swarm doctor 2>&1 | grep -c hold-version || true",
        "0",
    )?;

    change(manager, &held)?;
    shows(manager, "swarm end-hold", "node w1 runs version 0.7.0")?;
    shows(manager, "info", "this manager cannot return to 0.7.0")?;
    shows(manager, "swarm doctor", "hold-version is set on m1")?;
    cluster.take_down()
}

#[test]
fn all_hosts_are_upgraded_and_return_under_writes_with_a_failover_in_between() -> Result<()> {
    let Some((cluster, released)) = managers_of(VERSION)? else {
        return Ok(());
    };
    let (story, manager) = (Story::begin("to this version and back"), cluster.host("m1"));
    let shop = Shop::prepare(&cluster)?;
    let exec = |script: &str| {
        let script = format!("starling service exec notes sh -c '{script}'");
        eventually(&script, DEADLINE, || sh(manager, &script))
    };
    // A move to the standby ends with a round, which must bring the new line.
    let hands_over = |line: &str| {
        exec(&format!("echo {line} >>/data/lines"))?;
        eventually("the volume with rounds moves", DEADLINE, || {
            let standby = shop.claim("with-rounds")?["Standbys"]["Members"][0]["Host"].clone();
            sh(
                manager,
                &format!("starling volume move with-rounds {standby}"),
            )
        })?;
        exec(&format!("grep {line} /data/lines"))
    };
    story.step("0.7.0 deploys a stack, and a service with rounds", || {
        shop.deploy("first")?;
        sh(
            manager,
            &format!(
                "starling service create --name notes --stop-signal KILL --update-monitor 200ms --mount src=with-rounds,dst=/data \
                 --label starling.standby=every=5s {IMAGE} sleep 1d"
            ),
        )?;
        exec("echo before >/data/lines")
    })?;
    story.step("all hosts are upgraded with a hold", || {
        shop.outlives_the_change_to(&with_args(&["--hold-version", VERSION])?)?;
        let notes = "swarm doctor --format '{{range .Notes}}{{.Problem}}{{end}}'";
        shows(manager, notes, "the supervisor of ")?;
        shows(manager, notes, "the server of volume shop_dir.data (0.7.0)")?;
        hands_over("held")
    })?;
    story.step("a standby takes over, and the lost host is back", || {
        shop.deploy("second")?;
        shop.survives_its_host()?;
        for lost in cluster.hosts().filter(|it| !it.is_up()) {
            lost.start()?;
        }
        cluster.wait_all_ready()
    })?;
    story.step("all hosts return", || {
        shop.outlives_the_change_to(&released)?;
        shop.serves("second")?;
        hands_over("returned")?;
        ensure!(exec("cat /data/lines")? == "before\nheld\nreturned");
        sh(
            manager,
            "starling volume backup verify --read-data shop_dir.data",
        )
    })?;
    story.step("its standby takes over again", || {
        shop.deploy("third")?;
        shop.survives_its_host()
    })?;
    cluster.take_down()
}

#[test]
fn one_command_ends_the_hold_of_all_nodes_for_good() -> Result<()> {
    let held = with_args(&["--hold-version", VERSION])?;
    let hosts = Cluster::builder().managers(3).workers(1);
    let cluster = hosts.daemon(held.clone()).start()?;
    let [manager, worker] = ["m1", "w1"].map(|name| cluster.host(name));
    Service::named("web").replicas(4).create(&manager.api())?;
    stores_stop_first(manager)?;
    let has_new_feature = || {
        let order = stored_order(manager)?;
        ensure!(order.is_empty(), "the stored order is {order}");
        Ok(())
    };

    worker.crash()?;
    shows(manager, "node ls", "Down")?;
    let refusal = manager.cli_refuses("swarm end-hold", &[])?;
    ensure!(refusal.contains("node w1 is not ready"), "{refusal}");
    says(manager, "starling info 2>&1", "hold-version is 0.7.0")?;
    worker.start()?;
    cluster.wait_all_ready()?;

    let before = ids(&serves(&manager.api(), "web", 4, DEADLINE)?);
    says(manager, "starling swarm end-hold", "The hold has ended")?;
    eventually("an order stays unset", DEADLINE, has_new_feature)?;
    for host in [manager, worker] {
        host.replace_daemon(held.clone())?;
        cluster.wait_all_ready()?;
    }
    says(manager, "starling swarm end-hold", "No node is held")?;
    has_new_feature()?;
    ensure!(ids(&serves(&manager.api(), "web", 4, DEADLINE)?) == before);
    cluster.take_down()
}
