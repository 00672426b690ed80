//! Hosts with unusual addresses or conflicting devices, and what tasks and workers report of their networks.
//! Needs root.

use anyhow::{Result, ensure};
use cluster_tests::hosts::service::{running, settled};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use test_support::DEADLINE;

fn sh(host: &Host, script: &str) -> Result<String> {
    let output = host.exec(&["sh", "-ec", script])?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

fn ensure_contains(text: &str, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(text.contains(part), "no {part:?} in {text}");
    }
    Ok(())
}

/// The device that has the host's address.
fn uplink(host: &Host) -> Result<String> {
    let script = format!("ip -o address show to {} | cut -d' ' -f2", host.address());
    Ok(sh(host, &script)?.trim().to_owned())
}

#[test]
fn a_worker_with_a_second_address_and_a_foreign_vxlan_device() -> Result<()> {
    let story = Story::begin("addresses");
    let cluster = Cluster::builder().workers(1).without_swarm().start()?;
    let (manager, worker) = (cluster.host("m1"), cluster.host("w1"));
    story.step(
        "the worker advertises an address off its route to the manager",
        || {
            sh(
                worker,
                &format!("ip address add 192.168.50.2/32 dev {}", uplink(worker)?),
            )?;
            sh(
                manager,
                &format!("ip route add 192.168.50.2 dev {}", uplink(manager)?),
            )?;
            manager.cli_words(
                &format!("swarm init --advertise-addr {}", manager.address()),
                &[],
            )?;
            let token = manager.cli_words("swarm join-token -q worker", &[])?;
            let join = "swarm join --advertise-addr 192.168.50.2 --token";
            worker.cli_words(join, &[token.trim(), &manager.cluster_address()])?;
            cluster.wait_all_ready()
        },
    )?;
    let task = |host: &Host| anyhow::Ok(host.cli_words("ps -q -f name=db", &[])?.trim().to_owned());
    story.step("tasks reach one another over that address, by hostname", || {
        manager.cli_words("network create -d overlay --subnet 10.7.0.0/24 app", &[])?;
        let create = "service create -d --init --name db --network app -p 8080:80 --mode global --hostname db-{{.Node.Hostname}}";
        manager.cli_words(create, &[IMAGE, "httpd", "-f", "-h", "/etc"])?;
        eventually("a task runs on each host", DEADLINE, || {
 ensure!(running(&manager.api(), "db")?.len() == 2);
 Ok(())
})?;
        eventually("the tunnel leads to the private address", DEADLINE, || ensure_contains(&sh(manager, "bridge fdb show")?, &["dst 192.168.50.2"]))?;
        let (here, there) = (task(manager)?, task(worker)?);
        for name in ["db-w1", &there] {
            let script = format!("timeout 5 wget -qO- http://{name}/hosts");
            eventually("the worker's task responds", DEADLINE, || {
                let hosts = manager.cli(&["exec", &here, "sh", "-c", &script])?;
                let own: Vec<&str> = hosts.lines().filter(|line| line.ends_with("db-w1")).collect();
                ensure!(own.len() == 1 && own[0].starts_with("10.7.0."), "{hosts}");
                Ok(())
            })?;
        }
        Ok(())
    })?;
    story.step("the worker shows the network of its task", || {
        let task = task(worker)?;
        let id = worker.cli_words(
            "inspect -f {{.NetworkSettings.Networks.app.NetworkID}}",
            &[&task],
        )?;
        let shown = worker.cli(&["network", "inspect", id.trim()])?;
        ensure_contains(&shown, &["\"app\"", "\"swarm\"", "10.7.0.0/24", &task])?;
        ensure_contains(&worker.cli(&["network", "ls"])?, &["app"])?;
        worker.cli_words("network prune -f", &[]).map(drop)
    })?;
    story.step("info and doctor report a network that the worker cannot create", || {
        sh(worker, "for id in $(seq 4096 4103); do ip link add other$id type vxlan id $id dstport 4789 || true; done")?;
        manager.cli_words("network create -d overlay late", &[])?;
        let create = "service create -d --init --name late --network late --mode global";
        manager.cli_words(create, &[IMAGE, "sleep", "1000000"])?;
        let words = ["the network late does not reach other hosts", "--data-path-port"];
        eventually("info shows the warning", DEADLINE, || ensure_contains(&worker.api().get("/info")?["Warnings"].to_string(), &words))?;
        ensure_contains(&manager.cli_refuses("swarm doctor", &[])?, &[&format!("on w1, {}", words[0]), words[1]])
    })?;
    cluster.take_down()
}

#[test]
fn a_single_host_swarm_survives_an_address_change() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let host = cluster.host("m1");
    // This extra address disappears at the next boot.
    sh(
        host,
        &format!("ip address add 192.168.50.1/32 dev {}", uplink(host)?),
    )?;
    host.cli_words("swarm init --advertise-addr 192.168.50.1", &[])?;
    host.cli_words("network create -d overlay app", &[])?;
    let create = "service create -d --init --name web --network app -p 8080:80 --restart-delay 0s";
    host.cli_words(create, &[IMAGE, "httpd", "-f", "-h", "/etc"])?;
    settled(&host.api(), "web", 1, DEADLINE)?;
    host.crash()?;
    host.start()?;
    sh(host, &format!("ip route add default dev {}", uplink(host)?))?;
    let port = (host.address(), 8080);
    eventually("the service answers again", DEADLINE, || {
        host.in_network(|| Ok(std::net::TcpStream::connect(port)?))
    })?;
    let remedy = "change-address --advertise-addr";
    ensure_contains(
        &host.api().get("/info")?["Swarm"]["Warnings"].to_string(),
        &["192.168.50.1", remedy],
    )?;
    ensure_contains(
        &host.cli_refuses("swarm doctor", &[])?,
        &["192.168.50.1 is gone", remedy],
    )?;
    host.cli_words(&format!("swarm {remedy} {}", host.address()), &[])?;
    eventually("doctor finds no problem", DEADLINE, || {
        host.cli(&["swarm", "doctor"])
    })?;
    cluster.take_down()
}
