//! Services reach one another by name across hosts, and clients reach them on any host. Needs root.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{
    SERVE_PAGES, Service, force_update, running, settled, update, update_over,
};
use cluster_tests::hosts::visitors::{Visitors, ask, serve};
use cluster_tests::hosts::{Api, Cluster, Host, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

const PUBLISHED: u16 = 8080;
/// The number of forced updates for each update order.
const FORCED_UPDATES: usize = 3;

#[test]
fn services_reach_one_another_and_users_reach_them() -> Result<()> {
    let story = Story::begin("networks");
    let cluster = story.step("a manager and two workers", || {
        Cluster::builder().managers(1).workers(2).start()
    })?;
    let api = cluster.leader()?.api();
    story.step("a network, and a service on it that is published", || {
        let network = json!({"Name": "shop", "Driver": "overlay"});
        api.post("/networks/create", &network)?;
        Service::named("web")
            .replicas(3)
            .runs(SERVE_PAGES)
            .with("/TaskTemplate/ContainerSpec/Init", json!(true))
            .updates("start-first", 1)
            .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]))
            .with(
                "/EndpointSpec",
                json!({"Ports": [{"TargetPort": 80, "PublishedPort": PUBLISHED}]}),
            )
            .create(&api)?;
        settled(&api, "web", 3, DEADLINE)
    })?;
    story.step("network inspect lists the members", || {
        inspect_lists_members(&cluster, &api)
    })?;
    story.step("web is reached by name from each host", || by_name(&api))?;
    for host in cluster.hosts() {
        let what = format!("web is reached on {}, wherever it runs", host.name());
        story.step(&what, || published_on(host))?;
    }
    story.step(
        "forced updates and a drain under load lose no request",
        || {
            updates_under_load(&cluster, &api)?;
            settled(&api, "web", 3, DEADLINE)?;
            cluster.hosts().try_for_each(published_on)
        },
    )?;
    story.step("an external change is repaired, with an event", || {
        repair(cluster.host("w1"))
    })?;
    story.step("a daemon restart interrupts no traffic", || {
        daemon_restart(&cluster, &api)
    })?;
    story.step("an encrypted network works across hosts", || {
        encrypted(&api)
    })?;
    story.step("a service without a network reaches the outside", || {
        outside(&cluster, &api)
    })?;
    story.step("a host-mode port reaches the local task", || {
        host_mode_ports(&cluster, &api)
    })?;
    story.step("a slow response reaches its client", || {
        slow_answer(&cluster, &api)
    })?;
    story.step("removal leaves nothing behind", || removal(&cluster, &api))?;
    cluster.take_down()
}

/// The manager shows all services and hosts, and its own containers as they are.
fn inspect_lists_members(cluster: &Cluster, api: &Api) -> Result<()> {
    let task = settled(api, "web", 3, DEADLINE)?.remove(0);
    let attachments = task["NetworksAttachments"]
        .as_array()
        .context("no network attachments")?;
    let names = attachments
        .iter()
        .map(|attachment| &attachment["Network"]["Spec"]["Name"]);
    let names: Vec<&Value> = names.collect();
    ensure!(names == ["ingress", "shop"], "{task}");
    let network = api.get("/networks/shop?verbose=true")?;
    let tasks = network["Services"]["web"]["Tasks"].as_array();
    let hosts = network["Peers"].as_array();
    let count = |list: Option<&Vec<Value>>| list.map_or(0, Vec::len);
    ensure!(count(tasks) == 3 && count(hosts) == 3, "{network:#}");
    let manager = cluster.leader()?;
    let id = cluster.nodes()?[manager.name()]["ID"].clone();
    let own = running(api, "web")?
        .into_iter()
        .find(|task| task["NodeID"] == id);
    let own = own.context("no task on the manager")?["Status"]["ContainerStatus"].take();
    let container = own["ContainerID"].as_str().context("no container")?;
    let shown = &network["Containers"][container];
    let addresses = format!("cat /proc/{}/root/sys/class/net/*/address", own["PID"]);
    let real = manager.exec(&["sh", "-c", &addresses])?.stdout;
    let real = String::from_utf8_lossy(&real).into_owned();
    let mut real = real.lines();
    ensure!(real.any(|mac| shown["MacAddress"] == mac), "{network:#}");
    let address = shown["IPv4Address"].as_str().unwrap_or_default();
    ensure!(address.ends_with("/24"), "{network:#}");
    let inspected = manager
        .api()
        .get(&format!("/containers/{container}/json"))?;
    let own = &inspected["NetworkSettings"]["Networks"]["shop"];
    let own = own["IPAddress"].as_str().unwrap_or_default();
    ensure!(address == format!("{own}/24"), "{inspected:#}");
    Ok(())
}

/// A client on each host asks all replicas by the service's name.
fn by_name(api: &Api) -> Result<()> {
    let ask = r"while true; do printf 'GET / HTTP/1.0\r\n\r\n' | nc -w 2 web 80 | tail -n 1; sleep 0.05; done";
    Service::named("client")
        .runs(ask)
        .with("/Mode", json!({"Global": {}}))
        .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]))
        .create(api)?;
    eventually("each client has reached each replica", DEADLINE, || {
        let mut replies = Vec::new();
        for task in running(api, "client")? {
            let id = task["ID"].as_str().context("a task without an id")?;
            let path = format!("/tasks/{id}/logs?stdout=1&stderr=1&tail=100");
            let output = api.send(hyper::Method::GET, &path, None)?.text();
            let lines = output
                .lines()
                .map(|line| line.trim_start_matches(|c: char| !c.is_ascii_alphanumeric()));
            replies.push(lines.map(str::to_owned).collect::<BTreeSet<_>>());
        }
        let all = replies.len() == 3 && replies.iter().all(|names| names.len() >= 3);
        ensure!(all, "{replies:?}");
        Ok(())
    })
}

/// Checks that every request is answered during updates and a drain.
fn updates_under_load(cluster: &Cluster, api: &Api) -> Result<()> {
    let visitors = Visitors::start(cluster, cluster.hosts(), PUBLISHED)?;
    for order in ["start-first", "stop-first"] {
        update(api, "web", |spec| {
            spec["UpdateConfig"]["Order"] = order.into();
        })?;
        for _ in 0..FORCED_UPDATES {
            force_update(api, "web")?;
            let state = update_over(api, "web", DEADLINE)?;
            ensure!(state == "completed", "{state}");
        }
        let visits = visitors.take();
        println!("    {order}: {} requests answered", visits.answered);
        visits.all_answered().context(order)?;
    }
    // In a plain drain, tasks stop before they are replaced, while the other replicas serve.
    let w2 = cluster.nodes()?["w2"]["ID"].clone();
    let tasks = running(api, "web")?;
    ensure!(tasks.iter().any(|task| task["NodeID"] == w2), "{tasks:#?}");
    let manager = cluster.leader()?;
    manager.cli(&["node", "drain", "--wait", "w2"])?;
    settled(api, "web", 3, DEADLINE)?;
    manager.cli(&["node", "update", "--availability", "active", "w2"])?;
    let visits = visitors.stop()?;
    println!("    drain: {} requests answered", visits.answered);
    visits.all_answered().context("a drain")?;
    // All hosts have a task again.
    manager.cli(&["service", "rebalance", "web"])?;
    Ok(())
}

/// The port answers on the host's own addresses, and leads to all replicas.
fn published_on(host: &Host) -> Result<()> {
    let localhost = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    for address in [&localhost[..], &[host.address().into()]].concat() {
        let address = SocketAddr::new(address, PUBLISHED);
        eventually(
            &format!("{address} leads to all replicas"),
            DEADLINE,
            || {
                let answers = host.in_network(|| {
                    let answers = (0..30).map(|_| ask(address));
                    answers.collect::<Result<BTreeSet<_>>>()
                })?;
                ensure!(answers.len() == 3, "{answers:?}");
                Ok(())
            },
        )?;
    }
    Ok(())
}

/// A host's own changes are not reported as repairs.
fn repair(host: &Host) -> Result<()> {
    let events = || {
        let filters = "--filter type=network --filter event=repair";
        host.docker_words(&format!("events --since 1h --until 0s {filters}"), &[])
    };
    let so_far = events()?;
    ensure!(so_far.is_empty(), "{so_far}");
    let tunnels = || {
        let listed = host.exec(&["ip", "-o", "link", "show", "type", "vxlan"])?;
        let listed = String::from_utf8(listed.stdout)?;
        let names = listed.lines().filter_map(|line| line.split(": ").nth(1));
        Ok::<_, anyhow::Error>(names.map(str::to_owned).collect::<BTreeSet<_>>())
    };
    let before = tunnels()?;
    let one = before.first().context("no tunnel")?;
    host.exec(&["ip", "link", "delete", one])?;
    eventually("the VXLAN device is restored", DEADLINE, || {
        let (now, repair_events) = (tunnels()?, events()?);
        ensure!(
            now == before && repair_events.contains("network repair"),
            "{now:?} {repair_events:?}"
        );
        Ok(())
    })?;
    published_on(host)
}

/// During a daemon restart, a connection between hosts survives, new ones work, and no DNS query is lost.
fn daemon_restart(cluster: &Cluster, api: &Api) -> Result<()> {
    let on = |service: Service, host: &str| {
        let networks = json!([{"Target": "shop"}]);
        let service = service.with("/TaskTemplate/Networks", networks);
        service.constraint(&format!("node.hostname=={host}"))
    };
    on(Service::named("echo").runs("nc -ll -p 7000 -e cat"), "w2").create(api)?;
    settled(api, "echo", 1, DEADLINE)?;
    let counts = "i=0; while :; do i=$((i+1)); echo $i; sleep 0.05; done | nc echo 7000";
    let asks = "while :; do printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 10 web 80 | grep -q 200 && echo good || echo lost; done";
    on(Service::named("counts").runs(counts), "w1").create(api)?;
    on(Service::named("asks").runs(asks), "w1").create(api)?;
    let more = |service: &str, than: usize| {
        eventually(&format!("{service} prints more"), DEADLINE, || {
            let (id, lines) = task_output(api, service)?;
            ensure!(lines.len() > than + 20, "{} lines", lines.len());
            Ok::<_, anyhow::Error>((id, lines))
        })
    };
    let before = [more("counts", 0)?, more("asks", 0)?];
    for host in ["w1", "w2"].map(|name| cluster.host(name)) {
        host.stop_daemon()?;
        host.start()?;
    }
    cluster.wait_all_ready()?;
    for (service, (id, lines)) in ["counts", "asks"].iter().zip(before) {
        let (now, output) = more(service, lines.len())?;
        ensure!(now == id, "{service} was restarted");
        let others = Vec::from_iter(output.iter().enumerate().filter(|(_, it)| *it != "good"));
        let is_lost = others.iter().any(|(_, line)| *line == "lost");
        ensure!(!is_lost, "of {} lines: {others:?}", output.len());
    }
    for service in ["echo", "counts", "asks"] {
        api.delete(&format!("/services/{service}"))?;
    }
    Ok(())
}

/// Returns the ID of the service's running task, and its log lines.
fn task_output(api: &Api, service: &str) -> Result<(String, Vec<String>)> {
    let task = running(api, service)?.pop().context("no task runs")?;
    let id = task["ID"].as_str().context("a task without an id")?;
    let path = format!("/tasks/{id}/logs?stdout=1&stderr=1");
    let text = api.send(hyper::Method::GET, &path, None)?.text();
    let lines = text.lines();
    let lines = lines.map(|line| line.trim_start_matches(|c: char| !c.is_ascii_alphanumeric()));
    Ok((id.to_owned(), lines.map(str::to_owned).collect()))
}

/// The tests of the `network` crate check what the hosts send on the wire.
fn encrypted(api: &Api) -> Result<()> {
    let network = json!({"Name": "vault", "Driver": "overlay", "Options": {"encrypted": ""}});
    api.post("/networks/create", &network)?;
    let on = |service: Service, host: &str| {
        let service = service.with("/TaskTemplate/Networks", json!([{"Target": "vault"}]));
        service.constraint(&format!("node.hostname=={host}"))
    };
    on(Service::named("safe").runs(SERVE_PAGES), "w2").create(api)?;
    let asks = "until printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 2 safe 80 | grep -q 200; do sleep 0.1; done; echo open; sleep 1000";
    on(Service::named("owner").runs(asks), "w1").create(api)?;
    eventually("an answer comes from another host", DEADLINE, || {
        let (_, lines) = task_output(api, "owner")?;
        ensure!(lines.iter().any(|line| line == "open"), "{lines:?}");
        Ok(())
    })?;
    api.delete("/services/safe")?;
    api.delete("/services/owner")?;
    eventually("the network can be removed", DEADLINE, || {
        api.delete("/networks/vault").map(drop)
    })
}

/// An external server sees the host's address, not the container's.
fn outside(cluster: &Cluster, api: &Api) -> Result<()> {
    let (server, address) = serve(cluster)?;
    let (ip, port) = (address.ip(), address.port());
    server.set_nonblocking(true)?;
    // Docker's default network is what every container has anyway.
    for networks in [json!([]), json!([{"Target": "bridge"}])] {
        Service::named("caller")
            .runs(&format!("echo hello | nc -w 5 {ip} {port}; sleep 1000"))
            .with("/TaskTemplate/Networks", networks)
            .create(api)?;
        let (mut caller, from) =
            eventually("the container connects", DEADLINE, || server.accept())?;
        caller.set_nonblocking(false)?;
        caller.set_read_timeout(Some(DEADLINE))?;
        let mut output = [0; 5];
        caller.read_exact(&mut output)?;
        ensure!(output == *b"hello", "{output:?}");
        let mut hosts = cluster.hosts();
        ensure!(hosts.any(|host| from.ip() == host.address()), "{from}");
        api.delete("/services/caller")?;
    }
    Ok(())
}

fn host_mode_ports(cluster: &Cluster, api: &Api) -> Result<()> {
    let port = json!({"TargetPort": 80, "PublishedPort": 8081, "PublishMode": "host"});
    Service::named("own")
        .runs(SERVE_PAGES)
        .with("/Mode", json!({"Global": {}}))
        .with("/EndpointSpec", json!({"Ports": [port]}))
        .create(api)?;
    eventually("a task runs on each host", DEADLINE, || {
        let count = running(api, "own")?.len();
        ensure!(count == 3, "{count} run");
        Ok(())
    })?;
    let mut pages = BTreeSet::new();
    for host in cluster.hosts() {
        let address = SocketAddr::new(host.address().into(), 8081);
        let page = || host.in_network(|| ask(address));
        let first = page()?;
        ensure!(page()? == first, "{address} leads to several tasks");
        pages.insert(first);
    }
    ensure!(pages.len() == 3, "{pages:?}");
    // Two tasks run on each host, with automatically assigned ports.
    let port = json!({"TargetPort": 80, "PublishMode": "host"});
    Service::named("any")
        .replicas(6)
        .runs(SERVE_PAGES)
        .with("/EndpointSpec", json!({"Ports": [port]}))
        .create(api)?;
    for task in settled(api, "any", 6, DEADLINE)? {
        let port = task["Status"]["PortStatus"]["Ports"][0]["PublishedPort"].as_u64();
        let port = u16::try_from(port.context("no port")?)?;
        let node = api.get(&format!("/nodes/{}", task["NodeID"].as_str().unwrap_or("")))?;
        let name = node["Description"]["Hostname"]
            .as_str()
            .context("no name")?;
        let host = cluster.host(name);
        let address = SocketAddr::new(host.address().into(), port);
        pages.insert(host.in_network(|| ask(address))?);
    }
    ensure!(pages.len() == 9, "{pages:?}");
    api.delete("/services/any")?;
    api.delete("/services/own").map(drop)
}

/// The response takes longer than the default drain period allows.
fn slow_answer(cluster: &Cluster, api: &Api) -> Result<()> {
    let port = json!({"TargetPort": 80, "PublishedPort": 8082});
    Service::named("slow")
        .runs("echo 'read question; sleep 4; echo answer' >/tmp/s; exec nc -ll -p 80 -e sh /tmp/s")
        .with("/TaskTemplate/ContainerSpec/Init", json!(true))
        .with("/EndpointSpec", json!({"Ports": [port]}))
        .with("/Starling", json!({"DrainPeriod": 20_000_000_000_u64}))
        .create(api)?;
    settled(api, "slow", 1, DEADLINE)?;
    let address = SocketAddr::new(cluster.host("m1").address().into(), 8082);
    let connect = || Ok(TcpStream::connect(address)?);
    let mut client = eventually("the port answers", DEADLINE, || {
        cluster.host("w1").in_network(connect)
    })?;
    client.write_all(b"question\n")?;
    client.set_read_timeout(Some(DEADLINE))?;
    std::thread::sleep(Duration::from_millis(500));
    api.delete("/services/slow")?;
    let mut answer = String::new();
    client.read_to_string(&mut answer)?;
    ensure!(answer == "answer\n", "{answer:?}");
    Ok(())
}

fn removal(cluster: &Cluster, api: &Api) -> Result<()> {
    let refused = api
        .delete("/networks/shop")
        .err()
        .context("a network in use was removed")?;
    ensure!(
        refused.to_string().contains("is in use by service"),
        "{refused:#}"
    );
    api.delete("/services/web")?;
    api.delete("/services/client")?;
    eventually("the network can be removed", DEADLINE, || {
        api.delete("/networks/shop")
    })?;
    for host in cluster.hosts() {
        eventually("the network's devices are removed", DEADLINE, || {
            let devices = host.exec(&["ls", "/sys/class/net"])?;
            let devices = String::from_utf8_lossy(&devices.stdout).into_owned();
            ensure!(
                devices.lines().filter(|d| d.starts_with("sv")).count() <= 1,
                "{devices}"
            );
            Ok(())
        })?;
    }
    Ok(())
}
