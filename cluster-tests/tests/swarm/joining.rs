//! Hosts that join one by one: tokens with labels, what a host allows, and tasks that move to a late joiner.
//! Needs root and Docker's command line.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, Watch, ids, serving, settled, summary};
use cluster_tests::hosts::{Api, Cluster, Host, IMAGE, Story, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use test_support::DEADLINE;

/// An auto-rebalanced service moves only when no node has joined or left for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(30);
/// The minimum pause between two moves. A busy machine can only make it longer.
const BETWEEN_MOVES: Duration = Duration::from_secs(10);
/// Allows for the delay between a join and the test noticing it.
const TOLERANCE: Duration = Duration::from_secs(5);
/// A join outlasts a manager's stall of this length, which is above the timeouts of other calls.
const STALL: Duration = Duration::from_secs(4);

#[test]
fn hosts_join_with_labels_and_receive_tasks() -> Result<()> {
    let story = Story::begin("joining");
    let cluster = story.step("four hosts, one allows privileges", || {
        Cluster::builder()
            .workers(3)
            .without_swarm()
            .host_args("w1", &["--allow-privileged-services"])
            .start()
    })?;
    let host = cluster.host("m1");
    let api = host.api();
    let listen = host.cluster_address();
    let address = host.address().to_string();
    let init = ["--listen-addr", &listen, "--advertise-addr", &address];
    ensure!(state(host)? == "inactive");
    let printed = host.docker_refuses("node ls", &[])?;
    ensure!(
        printed.contains("This node is not a swarm manager"),
        "{printed}"
    );
    let printed = host.docker_words("swarm init", &init)?;
    ensure!(
        printed.contains("is now a manager")
            && printed.contains("docker swarm join --token SWMTKN-1-"),
        "{printed}"
    );
    ensure!(state(host)? == "active");
    let listed = host.docker_words("node ls", &[])?;
    ensure!(
        listed.contains(" * ") && listed.contains("Leader"),
        "{listed}"
    );
    story.step("a token's labels are applied to the joining node", || {
        labelled_token(&cluster, &api)
    })?;
    story.step("a token that was removed, and another one", || {
        removed_token(&cluster, &api)
    })?;
    let late = story.step("two services, then a host that joins", || {
        late_host(&cluster, &api)
    })?;
    story.step("privileges and devices where they are allowed", || {
        allowed(&cluster, &api)
    })?;
    story.step("privileges and devices where they are not allowed", || {
        not_allowed(&cluster, &api)
    })?;
    story.step("tasks move to the late host, slowly", || {
        late.moves(&cluster, &api)
    })?;
    cluster.take_down()
}

#[test]
fn a_managers_join_outlasts_a_stall_of_the_leader() -> Result<()> {
    let hosts = Cluster::builder().managers(2).without_swarm();
    let cluster = hosts.without_image().start()?;
    let (leader, joiner) = (cluster.host("m1"), cluster.host("m2"));
    let address = leader.address().to_string();
    leader.cli_words("swarm init --advertise-addr", &[&address])?;
    let token = leader.cli_words("swarm join-token -q manager", &[])?;
    let nft = |command: &str| {
        let output = joiner.exec(&["nft", command])?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };
    // The joiner's last call stays open while the leader cannot connect back.
    nft(&format!(
        "add table ip held; add chain ip held input {{ type filter hook input priority -10; }}; \
         add rule ip held input ip saddr {address} tcp dport 2377 counter drop"
    ))?;
    let daemon = leader.daemon().context("no daemon")?;
    std::thread::scope(|scope| {
        let joined = scope.spawn(|| ensure_joins(joiner, &token));
        eventually("the leader connects back", DEADLINE, || {
            let rules = nft("list table ip held")?;
            ensure!(!rules.contains("packets 0 "), "{rules}");
            Ok(())
        })?;
        daemon.signal(Signal::SIGSTOP)?;
        nft("delete table ip held")?;
        std::thread::sleep(STALL);
        daemon.signal(Signal::SIGCONT)?;
        joined.join().map_err(|_| anyhow!("it panicked"))?
    })?;
    cluster.wait_all_ready()?;
    cluster.take_down()
}

fn state(host: &Host) -> Result<String> {
    host.docker_words("info --format {{.Swarm.LocalNodeState}}", &[])
}

/// `docker swarm join` on `host`, with its addresses in the cluster's network.
fn join(host: &Host, token: &str) -> Result<std::process::Output> {
    let (listen, address) = (host.cluster_address(), host.address().to_string());
    host.try_docker(&[
        "swarm",
        "join",
        "--token",
        token,
        "--listen-addr",
        &listen,
        "--advertise-addr",
        &address,
        "10.211.0.11:2377",
    ])
}

fn ensure_joins(host: &Host, token: &str) -> Result<()> {
    let output = join(host, token)?;
    ensure!(
        output.status.success(),
        "{} does not join: {}",
        host.name(),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// Waits until a node is ready, and returns it.
fn ready(api: &Api, name: &str) -> Result<Value> {
    eventually(&format!("{name} is ready"), DEADLINE, || {
        let node = api.get(&format!("/nodes/{name}"))?;
        ensure!(node["Status"]["State"] == "ready", "{}", node["Status"]);
        Ok(node)
    })
}

fn labelled_token(cluster: &Cluster, api: &Api) -> Result<()> {
    let (host, w1) = (cluster.host("m1"), cluster.host("w1"));
    let printed = host.cli_words("swarm token create rack7 --label rack=7 --label row=b", &[])?;
    let token = host.cli_words("swarm token ls --format {{.Token}}", &[])?;
    ensure!(
        token.starts_with("SWMTKN-1-")
            && printed.contains("swarm join")
            && printed.contains(&token),
        "{printed}"
    );
    let listed = host.cli_words("swarm token ls", &[])?;
    ensure!(
        listed.contains("rack7") && listed.contains("rack=7,row=b") && !listed.contains(&token),
        "{listed}"
    );
    let twice = host.cli_refuses("swarm token create rack7 --label rack=9", &[])?;
    ensure!(twice.contains("rack7"), "{twice}");
    let daemon = host.daemon().context("no daemon")?;
    daemon.signal(Signal::SIGSTOP)?;
    let resumed = std::thread::spawn(move || {
        std::thread::sleep(STALL);
        daemon.signal(Signal::SIGCONT)
    });
    ensure_joins(w1, &token)?;
    resumed.join().map_err(|_| anyhow!("it panicked"))??;
    let node = ready(api, "w1")?;
    ensure!(
        node["Spec"]["Labels"] == json!({"rack": "7", "row": "b"})
            && node["Spec"]["Role"] == "worker",
        "{}",
        node["Spec"]
    );
    // Constraints match these labels like any other.
    let create =
        "service create -q --name racked --no-resolve-image --constraint node.labels.rack==7";
    host.docker_words(create, &[IMAGE, "sh", "-c", RUN_UNTIL_STOPPED])?;
    let task = &settled(api, "racked", 1, DEADLINE)?[0];
    ensure!(task["NodeID"] == node["ID"], "{task}");
    host.docker_words("service rm racked", &[]).map(drop)
}

fn removed_token(cluster: &Cluster, api: &Api) -> Result<()> {
    let (host, w2) = (cluster.host("m1"), cluster.host("w2"));
    let old = host.cli_words("swarm token ls --format {{.Token}}", &[])?;
    host.cli_words("swarm token rm rack7", &[])?;
    let output = join(w2, &old)?;
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(
        !output.status.success()
            && printed.contains("A valid join token is necessary to join this cluster"),
        "{printed}"
    );
    ensure!(
        ready(api, "w1")?["Spec"]["Labels"]["rack"] == "7",
        "removing the token changed the labels of a node that joined with it"
    );
    // A new token with the same name has a different secret.
    let fresh = host.cli_words("swarm token create -q rack7 --label rack=8", &[])?;
    ensure!(fresh != old, "the removed token is valid again");
    // A token spliced from two valid ones is invalid.
    let plain = host.docker_words("swarm join-token -q worker", &[])?;
    let (own_ca, _) = fresh.rsplit_once('-').context("no token")?;
    let mixed = format!("{own_ca}-{}", "0".repeat(25));
    ensure!(!join(w2, &mixed)?.status.success());
    ensure_joins(w2, &fresh)?;
    ensure!(ready(api, "w2")?["Spec"]["Labels"] == json!({"rack": "8"}));
    // A worker cannot set its own labels.
    let printed = w2.docker_refuses("node update --label-add rack=7 w2", &[])?;
    ensure!(
        printed.contains("This node is not a swarm manager"),
        "{printed}"
    );
    // A node that leaves and rejoins with a plain token has no labels.
    w2.docker_words("swarm leave", &[])?;
    let id = api.get("/nodes/w2")?["ID"]
        .as_str()
        .context("no ID")?
        .to_owned();
    eventually("w2 is down", DEADLINE, || {
        let state = api.get(&format!("/nodes/{id}"))?["Status"]["State"].clone();
        ensure!(state == "down", "{state}");
        Ok(())
    })?;
    host.docker_words("node rm", &[&id])?;
    ensure_joins(w2, &plain)?;
    let spec = ready(api, "w2")?["Spec"].clone();
    ensure!(
        spec["Labels"].as_object().is_none_or(|l| l.is_empty()),
        "{spec}"
    );
    Ok(())
}

/// Tracks the tasks that move to the host that joined last.
struct LateJoiner {
    joined: Instant,
    watch: Watch,
    stop: Arc<AtomicBool>,
    /// The times at which the host got its first task, its second one, and so on.
    arrivals: JoinHandle<Vec<Instant>>,
    stay: std::collections::BTreeSet<String>,
}

fn late_host(cluster: &Cluster, api: &Api) -> Result<LateJoiner> {
    let host = cluster.host("m1");
    let create = "service create -d --no-resolve-image --replicas 9 --update-order start-first --update-monitor 200ms";
    for (name, auto) in [
        ("moves", "--auto-rebalance"),
        ("stays", "--auto-rebalance=false"),
    ] {
        let command = [auto, "--name", name, IMAGE, "sh", "-c", RUN_UNTIL_STOPPED];
        host.cli_words(create, &command)?;
    }
    settled(api, "moves", 9, DEADLINE)?;
    let stay = ids(&settled(api, "stays", 9, DEADLINE)?);
    let watch = Watch::start(api.clone(), "moves");
    let token = host.docker_words("swarm join-token -q worker", &[])?;
    ensure_joins(cluster.host("w3"), &token)?;
    let id = ready(api, "w3")?["ID"].clone();
    let stop = Arc::new(AtomicBool::new(false));
    let (stopped, api) = (stop.clone(), api.clone());
    let arrivals = std::thread::spawn(move || {
        let mut arrivals = Vec::new();
        loop {
            // Read the flag before polling, so that the last poll sees the final state.
            let is_last = stopped.load(Ordering::Relaxed);
            let there = serving(&api, "moves").unwrap_or_default();
            let there = there.iter().filter(|task| task["NodeID"] == id).count();
            if there > arrivals.len() {
                arrivals.push(Instant::now());
            }
            if is_last {
                return arrivals;
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    });
    Ok(LateJoiner {
        joined: Instant::now(),
        watch,
        stop,
        arrivals,
        stay,
    })
}

impl LateJoiner {
    /// Nine tasks on three hosts become nine on four: two moves, one after the other, and never fewer than nine.
    fn moves(self, cluster: &Cluster, api: &Api) -> Result<()> {
        let id = cluster.nodes()?["w3"]["ID"].clone();
        eventually("two of nine are on w3", DEADLINE, || {
            let there = serving(api, "moves")?;
            let there = there.iter().filter(|task| task["NodeID"] == id).count();
            ensure!(there == 2, "{}", summary(api, "moves")?);
            Ok(())
        })?;
        settled(api, "moves", 9, DEADLINE)?;
        self.stop.store(true, Ordering::Relaxed);
        let arrivals = self
            .arrivals
            .join()
            .map_err(|_| anyhow!("the thread panicked"))?;
        let seen = self.watch.stop()?;
        ensure!(seen.least == 9 && seen.going_on <= 10, "{seen:?}");
        ensure!(arrivals.len() == 2, "{arrivals:?}");
        let first = arrivals[0].duration_since(self.joined);
        let pause = arrivals[1].duration_since(arrivals[0]);
        println!(
            "            first move after {:.1} s, the next one {:.1} s later",
            first.as_secs_f64(),
            pause.as_secs_f64()
        );
        ensure!(
            first + TOLERANCE >= QUIET_PERIOD && pause + TOLERANCE >= BETWEEN_MOVES,
            "too fast: {first:?} {pause:?}"
        );
        ensure!(
            self.stay == ids(&serving(api, "stays")?),
            "a service without auto-rebalance moved: {}",
            summary(api, "stays")?
        );
        let tasks = serving(api, "moves")?;
        for node in cluster.nodes()?.values() {
            let there = tasks.iter().filter(|it| it["NodeID"] == node["ID"]);
            ensure!(
                (2..=3).contains(&there.count()),
                "the service is still unbalanced: {}",
                summary(api, "moves")?
            );
        }
        Ok(())
    }
}

/// Runs `command` on `node` in a service with these options, and waits until it prints `word`.
fn wait_for_task_output(
    cluster: &Cluster,
    node: &str,
    options: &str,
    command: &str,
    word: &str,
) -> Result<()> {
    let host = cluster.host("m1");
    let create = format!(
        "service create -d --name can --no-resolve-image --constraint node.hostname=={node} {options}"
    );
    let command = format!("{command}; {RUN_UNTIL_STOPPED}");
    host.cli_words(&create, &[IMAGE, "sh", "-c", &command])?;
    eventually(&format!("the task prints {word}"), DEADLINE, || {
        let logs = host.docker_words("service logs --raw can", &[])?;
        ensure!(
            logs.contains(word),
            "{logs}\n{}",
            summary(&host.api(), "can")?
        );
        Ok(())
    })?;
    host.docker_words("service rm can", &[]).map(drop)
}

fn allowed(cluster: &Cluster, api: &Api) -> Result<()> {
    // Neither is possible in a container that has only Docker's usual rights.
    let mount = "mount -t tmpfs none /tmp && echo mounted";
    wait_for_task_output(cluster, "w1", "--privileged", mount, "mounted")?;
    let open = "ls -l /dev/tunnel && exec 3<>/dev/tunnel && echo opened";
    wait_for_task_output(
        cluster,
        "w1",
        "--device /dev/net/tun:/dev/tunnel:rw",
        open,
        "opened",
    )?;
    // FUSE's device: Docker's default list does not have it.
    let without = "exec 2>&1; mknod /tmp/fuse c 10 229; (exec 3<>/tmp/fuse) || echo closed";
    wait_for_task_output(cluster, "w1", "--cap-add MKNOD", without, "closed")?;
    // Inspecting the container shows that it is privileged.
    let host = cluster.host("m1");
    let create = "service create -q --name all --privileged --no-resolve-image --constraint node.labels.rack==7";
    host.cli_words(create, &[IMAGE, "sh", "-c", RUN_UNTIL_STOPPED])?;
    let task = settled(api, "all", 1, DEADLINE)?.remove(0);
    let container = task["Status"]["ContainerStatus"]["ContainerID"]
        .as_str()
        .context("no container")?;
    let format = ["--format", "{{.HostConfig.Privileged}}", container];
    let printed = cluster
        .host("w1")
        .docker_words("container inspect", &format)?;
    ensure!(printed == "true", "{printed}");
    let pretty = host.cli_words("service inspect --pretty all", &[])?;
    ensure!(pretty.to_lowercase().contains("privileged"), "{pretty}");
    host.docker_words("service rm all", &[]).map(drop)
}

fn not_allowed(cluster: &Cluster, api: &Api) -> Result<()> {
    let host = cluster.host("m1");
    for options in ["--privileged", "--device /dev/net/tun"] {
        let create = format!(
            "service create -d --name cannot --no-resolve-image --constraint node.hostname==w2 {options}"
        );
        host.cli_words(&create, &[IMAGE, "sh", "-c", RUN_UNTIL_STOPPED])?;
        let why = "no suitable node (scheduling constraints not satisfied on 3 nodes; devices and privileges not allowed on 1 node)";
        eventually("the task waits and reports why", DEADLINE, || {
            let listed = host.docker_words("service ps --no-trunc cannot", &[])?;
            ensure!(
                listed.contains("Pending") && listed.contains(why),
                "{listed}"
            );
            Ok(())
        })?;
        // Without the constraint, the tasks go to a host that allows them.
        let free = "service update -d --no-resolve-image --constraint-rm node.hostname==w2 --replicas 2 cannot";
        host.docker_words(free, &[])?;
        let w1 = api.get("/nodes/w1")?["ID"].clone();
        let there = settled(api, "cannot", 2, DEADLINE)?;
        ensure!(
            there.iter().all(|task| task["NodeID"] == w1),
            "{}",
            summary(api, "cannot")?
        );
        host.docker_words("service rm cannot", &[])?;
    }
    Ok(())
}
