//! Five managers: how many may be lost, and which nodes may leave or join. Needs root and Docker's command line.

use std::collections::BTreeSet;
use std::process::Output;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::hosts::service::{Service, next_write, serves, serving, settled};
use cluster_tests::hosts::{Api, Cluster, Host, Story, eventually};
use hyper::Method;
use serde_json::json;
use test_support::{DEADLINE, expect_within};

/// The time limit from the loss of a leader to the next write.
const FAILOVER_LIMIT: Duration = Duration::from_secs(5);
/// Docker's managers time out a call after 20 s. The client should get its error shortly after that.
const REFUSAL_LIMIT: Duration = Duration::from_secs(23);
const NO_LEADER: &str = "The swarm does not have a leader. It's possible that too few managers are online. \
                         Make sure more than half of the managers are online.";

type Step = fn(&Cluster) -> Result<()>;

#[test]
fn quorum_and_membership_rules_hold_with_five_managers() -> Result<()> {
    let story = Story::begin("five managers");
    let cluster = story.step("5 managers, 2 workers, a service", || {
        let cluster = Cluster::builder().managers(5).workers(2).start()?;
        let api = cluster.leader()?.api();
        Service::named("web").replicas(3).create(&api)?;
        settled(&api, "web", 3, DEADLINE)?;
        Ok(cluster)
    })?;
    let steps: [(&str, Step); 6] = [
        ("two and then three of five die", three_of_five_die),
        ("a manager is not removed", a_manager_is_not_removed),
        ("a manager leaves by force", a_manager_leaves),
        ("a worker leaves", a_worker_leaves),
        ("wrong tokens and a foreign CA", wrong_tokens),
        ("a worker is removed", a_worker_is_removed),
    ];
    for (what, step) in steps {
        story.step(what, || step(&cluster))?;
    }
    cluster.take_down()
}

/// Checks that a command failed, and returns its stderr.
fn refusal(output: &Output) -> Result<String> {
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(
        !output.status.success(),
        "the command succeeded: {}",
        String::from_utf8_lossy(&output.stdout)
    );
    Ok(printed)
}

fn id_of(cluster: &Cluster, name: &str) -> Result<String> {
    let nodes = cluster.nodes()?;
    let node = nodes
        .get(name)
        .with_context(|| format!("no node {name} in {:?}", nodes.keys()))?;
    Ok(node["ID"].as_str().context("no ID")?.to_owned())
}

fn names(api: &Api) -> Result<BTreeSet<String>> {
    let services = api.get("/services")?;
    let services = services.as_array().context("not a list")?;
    Ok(services
        .iter()
        .filter_map(|service| Some(service["Spec"]["Name"].as_str()?.to_owned()))
        .collect())
}

fn three_of_five_die(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader()?;
    let (mut dead, mut alive): (Vec<&Host>, Vec<&Host>) = (vec![leader], Vec::new());
    for host in cluster.managers().filter(|h| h.name() != leader.name()) {
        if dead.len() < 2 {
            dead.push(host);
        } else {
            alive.push(host);
        }
    }
    dead.iter().try_for_each(|host| host.kill_daemon())?;
    let took = next_write(&alive, "web", "two-of-five-lost", DEADLINE)?;
    expect_within("the fail-over", took, FAILOVER_LIMIT);
    let api = alive[0].api();
    for number in 0..10 {
        Service::named(&format!("written{number}"))
            .replicas(0)
            .create(&api)?;
    }
    let known = names(&api)?;
    ensure!(known.len() == 11, "{known:?}");
    // Losing one more would lose the quorum, so a manager that tries to leave is warned.
    let stderr = eventually("two managers count as unreachable", DEADLINE, || {
        let stderr = refusal(&alive[0].try_docker(&["swarm", "leave"])?)?;
        ensure!(stderr.contains("leaves 2 managers out of 5"), "{stderr}");
        Ok::<_, anyhow::Error>(stderr)
    })?;
    ensure!(
        stderr.contains(
            "You are attempting to leave the swarm on a node that is participating as a manager."
        ) && stderr.contains("Without a Raft quorum your swarm will be inaccessible."),
        "{stderr}"
    );

    demotion_would_lose_quorum(cluster)?;

    let third = cluster.leader()?;
    alive.retain(|host| host.name() != third.name());
    third.kill_daemon()?;
    for host in &alive {
        refuses_without_quorum(host)?;
    }
    commands_without_quorum(&alive)?;
    third.start()?;
    let took = next_write(&alive, "web", "the-third-is-back", DEADLINE)?;
    println!(
        "            next write after {:.2} s with the third back",
        took.as_secs_f64()
    );
    expect_within("the fail-over", took, FAILOVER_LIMIT);
    cluster.start_all()?;
    cluster.wait_all_ready()?;
    for host in cluster.managers() {
        eventually("each manager knows every service", DEADLINE, || {
            let names = names(&host.api())?;
            ensure!(names == known, "{}: {names:?}", host.name());
            Ok::<_, anyhow::Error>(())
        })?;
    }
    for name in known.iter().filter(|name| *name != "web") {
        cluster
            .leader()?
            .api()
            .delete(&format!("/services/{name}"))?;
    }
    settled(&cluster.leader()?.api(), "web", 3, DEADLINE).map(drop)
}

fn refuses_without_quorum(host: &Host) -> Result<()> {
    let begin = Instant::now();
    let lost = Service::named("lost").replicas(0);
    let reply = host.api().within(REFUSAL_LIMIT).send_json(
        Method::POST,
        "/services/create",
        lost.spec(),
    )?;
    println!(
        "            {} refused after {:.2} s: {} {}",
        host.name(),
        begin.elapsed().as_secs_f64(),
        reply.status,
        reply.message()
    );
    ensure!(
        reply.status == 500 && reply.message().contains(NO_LEADER),
        "{}: {}",
        reply.status,
        reply.message()
    );
    Ok(())
}

/// With three of five managers left, demoting the leader or a follower would lose the quorum.
fn demotion_would_lose_quorum(cluster: &Cluster) -> Result<()> {
    let (leader, follower) = (cluster.leader()?, cluster.follower()?);
    for name in [follower.name(), leader.name()] {
        let stderr = refusal(&follower.try_docker(&["node", "demote", name])?)?;
        ensure!(
            stderr.contains(
                "can't remove member from the raft: this would result in a loss of quorum"
            ),
            "{stderr}"
        );
    }
    let info = leader.api().get("/info")?["Swarm"].clone();
    ensure!(info["Managers"] == 5, "{info}");
    Ok(())
}

/// Checks Docker's error for each kind of write. The commands run concurrently, because each waits for the timeout.
fn commands_without_quorum(alive: &[&Host]) -> Result<()> {
    let host = alive[0];
    let other = alive[1].name();
    let commands: [&[&str]; 6] = [
        &["node", "demote", other],
        &["node", "rm", "--force", "w1"],
        &["node", "update", "--label-add", "a=b", "w1"],
        &[
            "service",
            "update",
            "-d",
            "--no-resolve-image",
            "--label-add",
            "a=b",
            "web",
        ],
        &["service", "rm", "web"],
        &["swarm", "update", "--task-history-limit", "3"],
    ];
    let begin = Instant::now();
    std::thread::scope(|scope| {
        let asked = commands.map(|args| (args, scope.spawn(move || host.try_docker(args))));
        for (args, answer) in asked {
            let answer = answer
                .join()
                .map_err(|_| anyhow::anyhow!("the thread panicked"))?;
            let stderr = refusal(&answer?).with_context(|| format!("{args:?}"))?;
            ensure!(stderr.contains(NO_LEADER), "{args:?}: {stderr}");
        }
        Ok::<_, anyhow::Error>(())
    })?;
    let took = begin.elapsed();
    println!(
        "            six commands refused after {:.2} s",
        took.as_secs_f64()
    );
    // Some commands read first, and that read has its own timeout.
    ensure!(took < REFUSAL_LIMIT * 2, "{took:?}");
    Ok(())
}

fn a_manager_is_not_removed(cluster: &Cluster) -> Result<()> {
    let (leader, other) = (cluster.leader()?, cluster.follower()?);
    let member = "is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal";
    for args in [
        vec!["node", "rm", other.name()],
        vec!["node", "rm", "--force", other.name()],
    ] {
        let stderr = refusal(&leader.try_docker(&args)?)?;
        ensure!(stderr.contains(member), "{stderr}");
    }
    let stderr = refusal(&leader.try_docker(&["node", "rm", "w2"])?)?;
    ensure!(
        stderr.contains("is not down and can't be removed"),
        "{stderr}"
    );
    ensure!(cluster.nodes()?.len() == 7);
    Ok(())
}

fn a_manager_leaves(cluster: &Cluster) -> Result<()> {
    // The leader leaves, so the next leader has had no heartbeat from its node.
    let leaver = cluster.leader()?;
    let stays = |host: &&Host| host.name() != leaver.name();
    let other = cluster.managers().find(stays).context("no other manager")?;
    let stderr = refusal(&leaver.try_docker(&["swarm", "leave"])?)?;
    ensure!(stderr.contains("participating as a manager"), "{stderr}");
    leaver.docker(&["swarm", "leave", "--force"])?;
    let info = leaver.api().get("/info")?["Swarm"].clone();
    ensure!(info["LocalNodeState"] == "inactive", "{info}");
    let id = eventually("the node is down and no longer a manager", DEADLINE, || {
        let nodes = other.api().get("/nodes")?;
        let nodes = nodes.as_array().context("not a list")?;
        let left = nodes
            .iter()
            .find(|node| node["Description"]["Hostname"] == leaver.name())
            .context("the node is not listed")?;
        ensure!(
            left["Status"]["State"] == "down" && left.get("ManagerStatus").is_none(),
            "{left}"
        );
        Ok::<_, anyhow::Error>(left["ID"].as_str().context("no ID")?.to_owned())
    })?;
    other.docker(&["node", "rm", &id])?;
    // Three of four are a majority: one of those that stayed may die.
    let left: Vec<&Host> = cluster.managers().filter(stays).collect();
    left[3].kill_daemon()?;
    let took = next_write(&left[..3], "web", "three-of-four", DEADLINE)?;
    expect_within("the fail-over", took, FAILOVER_LIMIT);
    left[3].start()?;
    eventually("the remaining managers are reachable", DEADLINE, || {
        let nodes = cluster.nodes()?;
        let reachable = nodes
            .values()
            .filter(|node| node["ManagerStatus"]["Reachability"] == "reachable");
        ensure!(reachable.count() == 4, "{nodes:#?}");
        Ok::<_, anyhow::Error>(())
    })
}

fn a_worker_leaves(cluster: &Cluster) -> Result<()> {
    let (worker, api) = (cluster.host("w1"), cluster.leader()?.api());
    Service::named("onw1")
        .constraint("node.hostname==w1")
        .create(&api)?;
    settled(&api, "onw1", 1, DEADLINE)?;
    ensure!(!worker.container_processes().is_empty());
    worker.docker(&["swarm", "leave"])?;
    let info = worker.api().get("/info")?["Swarm"].clone();
    ensure!(info["LocalNodeState"] == "inactive", "{info}");
    eventually("its containers are gone", DEADLINE, || {
        let left = worker.container_processes();
        ensure!(left.is_empty(), "{left:#?}");
        let listed = worker.api().get("/containers/json?all=1")?;
        ensure!(listed == json!([]), "{listed}");
        Ok(())
    })?;
    eventually("the managers see it down", DEADLINE, || {
        let state = cluster.nodes()?["w1"]["Status"]["State"].clone();
        ensure!(state == "down", "{state}");
        Ok::<_, anyhow::Error>(())
    })?;
    // A task on a node that is down keeps its last status until the node is removed.
    serves(&api, "web", 3, DEADLINE)?;
    two_managers(cluster)?.1.docker(&["node", "rm", "w1"])?;
    settled(&api, "web", 3, DEADLINE)?;
    ensure!(!cluster.nodes()?.contains_key("w1"));
    api.delete("/services/onw1").map(drop)
}

/// Returns the leader and another manager that is still in the swarm. An earlier step made one leave.
fn two_managers(cluster: &Cluster) -> Result<(&Host, &Host)> {
    let leader = cluster.leader()?;
    let others = cluster.managers().filter(|h| h.name() != leader.name());
    for other in others {
        if other.api().get("/info")?["Swarm"]["ControlAvailable"] == true {
            return Ok((leader, other));
        }
    }
    bail!("the leader is alone")
}

fn join(cluster: &Cluster, host: &Host, token: &str) -> Result<Output> {
    let (manager, _) = two_managers(cluster)?;
    let address = host.address().to_string();
    let listen = host.cluster_address();
    host.try_docker(&[
        "swarm",
        "join",
        "--token",
        token,
        "--listen-addr",
        &listen,
        "--advertise-addr",
        &address,
        &manager.cluster_address(),
    ])
}

fn wrong_tokens(cluster: &Cluster) -> Result<()> {
    let ((manager, other), outsider) = (two_managers(cluster)?, cluster.host("w1"));
    let token = |role: &str| manager.docker(&["swarm", "join-token", "-q", role]);
    let old = token("manager")?;
    // The token is rotated on one manager, and all must refuse the old one.
    let rotate = ["swarm", "join-token", "--rotate", "-q", "manager"];
    other.docker(&rotate)?;
    let fresh = eventually("the leader has the new token", DEADLINE, || {
        let now = token("manager")?;
        ensure!(now != old, "it is still {now}");
        Ok::<_, anyhow::Error>(now)
    })?;
    // To get a token of a foreign CA, the host creates its own swarm and then leaves it.
    let address = outsider.address().to_string();
    let listen = outsider.cluster_address();
    outsider.docker(&[
        "swarm",
        "init",
        "--listen-addr",
        &listen,
        "--advertise-addr",
        &address,
    ])?;
    let foreign = outsider.docker(&["swarm", "join-token", "-q", "worker"])?;
    outsider.docker(&["swarm", "leave", "--force"])?;
    let own_ca = fresh.rsplit_once('-').context("no token")?.0;
    let wrong = format!("{own_ca}-{}", "0".repeat(25));
    for (token, words) in [
        (
            old.as_str(),
            "A valid join token is necessary to join this cluster",
        ),
        (
            &wrong,
            "A valid join token is necessary to join this cluster",
        ),
        (&foreign, "remote CA does not match fingerprint"),
        ("SWMTKN-1-nonsense", "invalid join token"),
    ] {
        let stderr = refusal(&join(cluster, outsider, token)?)?;
        ensure!(stderr.contains(words), "no {words:?} in: {stderr}");
        ensure!(
            token
                .rsplit_once('-')
                .is_none_or(|(_, secret)| secret.len() < 25 || !stderr.contains(secret)),
            "the refusal reveals the secret: {stderr}"
        );
        let state = outsider.api().get("/info")?["Swarm"]["LocalNodeState"].clone();
        ensure!(state == "inactive", "{state}");
    }
    let output = join(cluster, outsider, &token("worker")?)?;
    ensure!(
        output.status.success(),
        "the worker's token, which was not rotated: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    eventually("w1 is ready again", DEADLINE, || {
        let node = cluster.nodes()?.remove("w1").context("no node w1")?;
        ensure!(node["Status"]["State"] == "ready", "{}", node["Status"]);
        Ok::<_, anyhow::Error>(())
    })
}

fn a_worker_is_removed(cluster: &Cluster) -> Result<()> {
    let (worker, api) = (cluster.host("w2"), cluster.leader()?.api());
    let id = id_of(cluster, "w2")?;
    Service::named("onw2")
        .constraint("node.hostname==w2")
        .create(&api)?;
    settled(&api, "onw2", 1, DEADLINE)?;
    let (manager, other) = two_managers(cluster)?;
    other.docker(&["node", "rm", "--force", "w2"])?;
    ensure!(!cluster.nodes()?.contains_key("w2"));
    eventually(
        "the removed node's daemon reports the removal",
        DEADLINE,
        || {
            let info = worker.api().get("/info")?["Swarm"].clone();
            let error = info["Error"].as_str().unwrap_or_default();
            ensure!(
                info["LocalNodeState"] == "error"
                    && error.contains(&format!("node {id} was removed from swarm")),
                "{info}"
            );
            Ok::<_, anyhow::Error>(())
        },
    )?;
    eventually("its containers are gone", DEADLINE, || {
        let left = worker.container_processes();
        ensure!(left.is_empty(), "{left:#?}");
        Ok::<_, anyhow::Error>(())
    })?;
    ensure!(serving(&api, "onw2")?.is_empty());
    settled(&api, "web", 3, DEADLINE)?;
    // After leaving, the removed node can join again.
    worker.docker(&["swarm", "leave", "--force"])?;
    let token = manager.docker(&["swarm", "join-token", "-q", "worker"])?;
    let output = join(cluster, worker, &token)?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    settled(&api, "onw2", 1, DEADLINE).map(drop)
}
