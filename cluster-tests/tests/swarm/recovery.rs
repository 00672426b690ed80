//! `swarm init --force-new-cluster`: one manager continues after losing the others. Needs root and Docker's CLI.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{Service, ids, serves, serving, settled, summary};
use cluster_tests::hosts::{Api, Cluster, Host, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// Two on each of three hosts.
const REPLICAS: usize = 6;
const FORCE: &str = "swarm init --force-new-cluster";

#[test]
fn a_swarm_recovers_from_quorum_loss() -> Result<()> {
    let story = Story::begin("recovery");
    let cluster = story.step(
        "two managers and a worker, and a host that is in no swarm",
        begin,
    )?;
    let api = cluster.host("m1").api();
    let before = story.step("a service, a secret, a label of the swarm", || {
        create_objects(&api)
    })?;
    story.step("recovery is refused while both managers run", || {
        refused(&cluster)
    })?;
    let containers = surviving_containers(&cluster);
    ensure!(containers.len() == 4, "{containers:?}");
    cluster.host("m2").crash()?;
    story.step("the remaining manager recovers alone", || {
        recover_alone(&cluster, &before, &containers)
    })?;
    story.step("another host joins with the old token", || {
        joins(&cluster, &before)
    })?;
    story.step("the lost manager comes back, as a worker", || {
        comes_back(&cluster)
    })?;
    story.step("once more, over HTTP and with an address", || {
        recover_over_http(&cluster)
    })?;
    cluster.take_down()
}

fn begin() -> Result<Cluster> {
    let cluster = Cluster::builder()
        .managers(2)
        .workers(2)
        .without_swarm()
        .start()?;
    let m1 = cluster.host("m1");
    let address = m1.address().to_string();
    m1.docker_words("swarm init --advertise-addr", &[&address])?;
    for (host, role) in [("m2", "manager"), ("w1", "worker")] {
        let token = m1.docker_words("swarm join-token -q", &[role])?;
        let join = [&*token, &m1.cluster_address()];
        cluster
            .host(host)
            .docker_words("swarm join --token", &join)?;
        ready(&m1.api(), host)?;
    }
    Ok(cluster)
}

/// The state that must survive the recovery.
struct SavedState {
    swarm: Value,
    /// Tasks of the hosts that are left.
    tasks: BTreeSet<String>,
}

fn node(api: &Api, name: &str) -> Result<Value> {
    api.get(&format!("/nodes/{name}"))
}

/// Ids of the tasks that serve on a node.
fn tasks_on(api: &Api, name: &str) -> Result<BTreeSet<String>> {
    let id = node(api, name)?["ID"].clone();
    let mut there = serving(api, "web")?;
    there.retain(|task| task["NodeID"] == id);
    Ok(ids(&there))
}

fn create_objects(api: &Api) -> Result<SavedState> {
    api.post(
        "/secrets/create",
        &json!({"Name": "key", "Data": "c2VjcmV0"}),
    )?;
    let swarm = api.get("/swarm")?;
    let mut spec = swarm["Spec"].clone();
    spec["Labels"] = json!({"room": "7"});
    let version = &swarm["Version"]["Index"];
    api.post(&format!("/swarm/update?version={version}"), &spec)?;
    let replicas = REPLICAS as u64;
    Service::named("web").replicas(replicas).create(api)?;
    settled(api, "web", REPLICAS, DEADLINE)?;
    Ok(SavedState {
        swarm: api.get("/swarm")?,
        tasks: &tasks_on(api, "m1")? | &tasks_on(api, "w1")?,
    })
}

/// Pid and start of each container's first process.
type Containers = BTreeSet<(i32, u64)>;

fn containers(host: &Host) -> Containers {
    let all = host.container_processes().into_iter();
    all.filter(|process| process.args.contains("sleep 1000000 & wait"))
        .map(|process| (process.id.pid, process.id.start_time))
        .collect()
}

/// Containers of the hosts that are left.
fn surviving_containers(cluster: &Cluster) -> Containers {
    &containers(cluster.host("m1")) | &containers(cluster.host("w1"))
}

fn refused(cluster: &Cluster) -> Result<()> {
    for host in ["m1", "m2"] {
        let output = cluster.host(host).docker_refuses(FORCE, &[])?;
        ensure!(output.contains("the swarm has a leader"), "{output}");
    }
    Ok(())
}

fn recover_alone(
    cluster: &Cluster,
    before: &SavedState,
    containers_before: &Containers,
) -> Result<()> {
    let m1 = cluster.host("m1");
    let api = m1.api();
    let output = m1.docker_refuses("service ls", &[])?;
    ensure!(output.contains("--force-new-cluster"), "{output}");
    let output = m1.docker_words(FORCE, &[])?;
    let join = format!("{} {}", before.token("Worker")?, m1.cluster_address());
    ensure!(
        output.contains("is now a manager") && output.contains(&join),
        "{output}"
    );
    let after = api.get("/swarm")?;
    for same in ["ID", "JoinTokens", "TLSInfo", "Spec"] {
        ensure!(after[same] == before.swarm[same], "{same}: {}", after[same]);
    }
    ensure!(api.get("/secrets/key")?["Spec"]["Name"] == "key");
    let lost = node(&api, "m2")?;
    ensure!(
        lost["Spec"]["Role"] == "worker" && lost["ManagerStatus"].is_null(),
        "{lost}"
    );
    eventually("the lost host is down", DEADLINE, || {
        let state = node(&api, "m2")?["Status"].clone();
        ensure!(state["State"] == "down", "{state}");
        Ok(())
    })?;
    serves(&api, "web", REPLICAS, DEADLINE)?;
    let now = ids(&serving(&api, "web")?);
    ensure!(
        now.len() == REPLICAS && now.is_superset(&before.tasks),
        "{:?} became {now:?}:\n{}",
        before.tasks,
        summary(&api, "web")?
    );
    let now = surviving_containers(cluster);
    ensure!(
        now.is_superset(containers_before),
        "{containers_before:?} became {now:?}"
    );
    Ok(())
}

impl SavedState {
    fn token(&self, role: &str) -> Result<&str> {
        self.swarm["JoinTokens"][role].as_str().context("no token")
    }
}

fn ready(api: &Api, name: &str) -> Result<Value> {
    eventually(&format!("{name} is ready"), DEADLINE, || {
        let node = node(api, name)?;
        ensure!(node["Status"]["State"] == "ready", "{}", node["Status"]);
        Ok(node)
    })
}

fn joins(cluster: &Cluster, before: &SavedState) -> Result<()> {
    let (m1, w2) = (cluster.host("m1"), cluster.host("w2"));
    let token = before.token("Manager")?;
    w2.docker_words("swarm join --token", &[token, &m1.cluster_address()])?;
    let node = ready(&m1.api(), "w2")?;
    ensure!(
        node["ManagerStatus"]["Reachability"] == "reachable",
        "{node}"
    );
    ensure!(w2.api().get("/services/web")?["Spec"]["Name"] == "web");
    // Demote w2 again: the next step needs m1 as the only manager.
    m1.docker_words("node demote w2", &[])?;
    eventually("w2 is a worker", DEADLINE, || {
        let info = w2.api().get("/info")?["Swarm"].clone();
        ensure!(info["ControlAvailable"] == false, "{info}");
        Ok(())
    })
}

fn comes_back(cluster: &Cluster) -> Result<()> {
    let (m1, m2) = (cluster.host("m1"), cluster.host("m2"));
    m2.start()?;
    eventually("m2 knows that it is a worker", DEADLINE, || {
        let info = m2.api().get("/info")?["Swarm"].clone();
        ensure!(
            info["LocalNodeState"] == "active" && info["ControlAvailable"] == false,
            "{info}"
        );
        Ok(())
    })?;
    ready(&m1.api(), "m2")?;
    // Nothing runs twice.
    settled(&m1.api(), "web", REPLICAS, DEADLINE)?;
    eventually("as many containers as replicas", DEADLINE, || {
        let all: usize = cluster.hosts().map(|host| containers(host).len()).sum();
        ensure!(all == REPLICAS, "{all}:\n{}", summary(&m1.api(), "web")?);
        Ok(())
    })?;
    // The node can be promoted, as after any demotion.
    m1.docker_words("node promote m2", &[])?;
    eventually("m2 is a manager again", DEADLINE, || {
        let node = node(&m1.api(), "m2")?;
        let status = &node["ManagerStatus"]["Reachability"];
        ensure!(status == "reachable", "{node}");
        Ok(())
    })
}

fn recover_over_http(cluster: &Cluster) -> Result<()> {
    let (m1, m2) = (cluster.host("m1"), cluster.host("m2"));
    let api = m2.api();
    // Kill only the daemon: the containers keep running.
    m1.kill_daemon()?;
    let request = json!({
        "ForceNewCluster": true,
        "ListenAddr": "0.0.0.0:2377",
        "AdvertiseAddr": m2.cluster_address(),
        "Spec": {"Orchestration": {"TaskHistoryRetentionLimit": 3}},
    });
    let id = api.post("/swarm/init", &request)?;
    let node = node(&api, "m2")?;
    ensure!(
        node["ID"] == id && node["ManagerStatus"]["Leader"] == true,
        "{node}"
    );
    // Only the requested setting changes.
    let spec = api.get("/swarm")?["Spec"].clone();
    ensure!(
        spec["Orchestration"]["TaskHistoryRetentionLimit"] == 3 && spec["Labels"]["room"] == "7",
        "{spec}"
    );
    serves(&api, "web", REPLICAS, DEADLINE)?;
    m1.start()?;
    ready(&api, "m1")?;
    settled(&api, "web", REPLICAS, DEADLINE)?;
    // Instead of waiting for its new role, a node can leave and join again.
    m1.docker_words("swarm leave --force", &[])?;
    let token = m2.docker_words("swarm join-token -q manager", &[])?;
    m1.docker_words("swarm join --token", &[&token, &m2.cluster_address()])?;
    eventually("two managers", DEADLINE, || {
        let managers = m1.api().get("/info")?["Swarm"]["Managers"].clone();
        ensure!(managers == 2, "{managers}");
        Ok(())
    })
}
