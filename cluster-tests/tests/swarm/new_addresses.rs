//! Managers whose hosts get other addresses while their tasks run. Needs root.

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{ids, running};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use std::net::Ipv4Addr;
use test_support::DEADLINE;

/// Replaces the host's address with the one that is `step` above its original one.
pub(crate) fn renumber(host: &Host, from: Ipv4Addr, step: u32) -> Result<Ipv4Addr> {
    let to = Ipv4Addr::from(u32::from(host.address()) + step);
    let script = format!(
        "set -- $(ip -o address show to {from}); ip address del $4 dev $2; ip address add {to}/${{4#*/}} dev $2"
    );
    let output = host.exec(&["sh", "-ec", &script])?;
    ensure!(output.status.success(), "{output:?}");
    Ok(to)
}

pub(crate) fn change(host: &Host, to: Ipv4Addr) -> Result<()> {
    // A leader that has just lost its address may be replaced during the first attempt.
    eventually("the address is changed", DEADLINE, || {
        host.cli_words(&format!("swarm change-address --advertise-addr {to}"), &[])
    })?;
    eventually("the swarm shows the new address", DEADLINE, || {
        let format = "{{.ManagerStatus.Addr}} {{.ManagerStatus.Reachability}} {{.Status.Addr}} {{.Status.State}}";
        let shown = host.cli(&["node", "inspect", "-f", format, "self"])?;
        let expected = format!("{to}:2377 reachable {to} ready");
        ensure!(shown.trim() == expected, "{shown}");
        Ok(())
    })
}

/// During an election, the refusal has another reason.
fn is_refused(host: &Host, wrong: Ipv4Addr) -> Result<()> {
    let line = format!("swarm change-address --advertise-addr {wrong}");
    eventually("the leader refuses the address", DEADLINE, || {
        let refusal = host.cli_refuses(&line, &[])?;
        ensure!(refusal.contains("the leader cannot reach"), "{refusal}");
        Ok(())
    })
}

/// Waits until the task on `from` reaches the one on `to` through their overlay network.
fn reaches(from: &Host, to: &Host) -> Result<()> {
    let script = format!("timeout 2 wget -qO- http://on-{}/hosts", to.name());
    eventually("the tasks reach each other", DEADLINE, || {
        let task = from.cli_words("ps -q -f name=web", &[])?;
        from.cli(&["exec", task.trim(), "sh", "-c", &script])
    })
    .map(drop)
}

#[test]
fn managers_change_their_addresses_and_workers_find_them() -> Result<()> {
    let story = Story::begin("new addresses");
    let cluster = Cluster::builder().managers(3).workers(1).start()?;
    let [m1, m2, m3, w1] = ["m1", "m2", "m3", "w1"].map(|name| cluster.host(name));
    m1.cli_words("network create -d overlay app", &[])?;
    let create = "service create -d --init --name web --network app --mode global --hostname on-{{.Node.Hostname}}";
    m1.cli_words(create, &[IMAGE, "httpd", "-f", "-h", "/etc"])?;
    let tasks = eventually("a task runs on each host", DEADLINE, || {
        let tasks = running(&m1.api(), "web")?;
        ensure!(tasks.len() == 4, "{}", tasks.len());
        Ok(ids(&tasks))
    })?;
    // A host without its address counts as lost, and this test needs some seconds between its two commands.
    m1.cli_words("swarm update --dispatcher-heartbeat 20s", &[])?;
    story.step("an address that the leader cannot reach is refused", || {
        let follower = cluster.follower()?;
        // The first is another host's. The second is its own, so it begins to listen there.
        for wrong in [w1.address(), Ipv4Addr::LOCALHOST] {
            is_refused(follower, wrong)?;
        }
        eventually("it is reached at its old address", DEADLINE, || {
            let status = &cluster.nodes()?[follower.name()]["ManagerStatus"];
            let is_reached = status["Reachability"] == "reachable";
            ensure!(
                is_reached && status["Addr"] == follower.cluster_address(),
                "{status}"
            );
            Ok(())
        })
    })?;
    story.step("a follower and the leader move", || {
        for host in [cluster.follower()?, cluster.leader()?] {
            change(host, renumber(host, host.address(), 100)?)?;
            reaches(w1, host)?;
        }
        Ok(())
    })?;
    let leader = cluster.leader()?;
    let mut at = leader.cli_words("info -f {{.Swarm.NodeAddr}}", &[])?;
    story.step("the only manager moves, and the workers find it", || {
        for other in [m1, m2, m3].map(Host::name) {
            if other != leader.name() {
                leader.cli(&["node", "demote", other])?;
            }
        }
        eventually("one manager is left", DEADLINE, || {
            for host in cluster.hosts() {
                let swarm = &host.api().get("/info")?["Swarm"];
                let known = swarm["RemoteManagers"].as_array().map(Vec::len);
                ensure!(known == Some(1), "{}: {swarm}", host.name());
            }
            Ok(())
        })?;
        for wrong in [w1.address(), Ipv4Addr::LOCALHOST] {
            is_refused(leader, wrong)?;
        }
        let to = renumber(leader, at.trim().parse()?, 150)?;
        at = format!("{to}:2377");
        change(leader, to)?;
        eventually("all nodes know the new address", DEADLINE, || {
            for host in cluster.hosts() {
                let known = &host.api().get("/info")?["Swarm"]["RemoteManagers"];
                ensure!(known[0]["Addr"] == at, "{}: {known}", host.name());
            }
            Ok(())
        })?;
        reaches(w1, leader)
    })?;
    story.step("a manager is named by hand", || {
        w1.cli_words("swarm change-address --manager", &[&at])?;
        let own = w1.cluster_address();
        let refusal = w1.cli_refuses("swarm change-address --manager", &[&own])?;
        ensure!(refusal.contains("no manager of this swarm"), "{refusal}");
        Ok(())
    })?;
    ensure!(
        ids(&running(&leader.api(), "web")?) == tasks,
        "tasks were replaced"
    );
    cluster.take_down()
}
