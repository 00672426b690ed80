//! Overlay networks recover after a partition. Needs root.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::packets::{
    ForwardingTable, Inside, Rules, forwarding_table, host_rules, insides,
};
use cluster_tests::hosts::service::{
    SERVE_PAGES, Service, force_update, serving, settled, summary, update, update_over,
};
use cluster_tests::hosts::visitors::ask;
use cluster_tests::hosts::{Api, Cluster, Host, Story, eventually};
use serde_json::json;
use test_support::{DEADLINE, expect_within};

/// The time from restoring the link until full recovery. It takes less than 3 s; a debug build on two busy cores is
/// given more.
const HEAL_LIMIT: Duration = Duration::from_secs(10);
const PUBLISHED: u16 = 8080;
/// A global service and a replicated one. Both publish a port.
const SERVICES: [&str; 2] = ["each", "web"];

#[test]
fn networks_recover_after_a_partition() -> Result<()> {
    let story = Story::begin("healing");
    let cluster = story.step("three managers and a worker", || {
        Cluster::builder().managers(3).workers(1).start()
    })?;
    let leader = cluster.leader()?;
    let api = leader.api();
    story.step("services that reach one another", || {
        let network = json!({"Name": "shop", "Driver": "overlay"});
        api.post("/networks/create", &network)?;
        let on_it = |name| {
            Service::named(name)
                .runs(SERVE_PAGES)
                .with("/TaskTemplate/ContainerSpec/Init", json!(true))
                .updates("start-first", 2)
                .with("/TaskTemplate/Networks", json!([{"Target": "shop"}]))
        };
        // Both publish a port, so that all containers have the same nftables rules.
        let ports = |port| json!({"Ports": [{"TargetPort": 80, "PublishedPort": port}]});
        let each = on_it("each").with("/Mode", json!({"Global": {}}));
        let each = each.with("/EndpointSpec", ports(PUBLISHED));
        each.create(&api)?;
        let web = on_it("web").replicas(4);
        web.with("/EndpointSpec", ports(PUBLISHED + 1))
            .create(&api)?;
        settled(&api, "web", 4, DEADLINE)?;
        eventually("the network has converged", DEADLINE, || {
            ensure_converged(&cluster, &api)
        })
    })?;
    story.step(
        "a host is cut off, services change, the host returns",
        || {
            let lost = cluster.host("w1");
            lost.cut()?;
            changes(&api, 5)?;
            heals(&cluster, &api, || lost.heal())
        },
    )?;
    story.step("the same with half of the hosts", || {
        let others = cluster.hosts().filter(|host| host.name() != leader.name());
        let apart: Vec<&Host> = others.skip(1).collect();
        apart.iter().try_for_each(|host| host.part())?;
        changes(&api, 3)?;
        heals(&cluster, &api, || {
            apart.iter().try_for_each(|host| host.rejoin())
        })
    })?;
    cluster.take_down()
}

/// Changes that the partitioned hosts miss: new tasks, and a different number of them.
fn changes(api: &Api, replicas: u64) -> Result<()> {
    update(api, "web", |spec| {
        spec["Mode"]["Replicated"]["Replicas"] = replicas.into();
    })?;
    force_update(api, "web")?;
    let state = update_over(api, "web", DEADLINE)?;
    ensure!(state == "completed", "{state}");
    let count = usize::try_from(replicas)?;
    eventually("the others have all replicas", DEADLINE, || {
        let serving = serving(api, "web")?;
        ensure!(serving.len() == count, "{}", summary(api, "web")?);
        Ok::<_, anyhow::Error>(())
    })
}

fn heals(cluster: &Cluster, api: &Api, heal: impl FnOnce() -> Result<()>) -> Result<()> {
    let begin = Instant::now();
    heal()?;
    let (mut took, mut missing) = (Duration::ZERO, String::new());
    eventually("the network has converged again", DEADLINE, || {
        // The check itself takes a while, so record the time at which it started.
        took = begin.elapsed();
        let converged = ensure_converged(cluster, api);
        if let Err(error) = &converged {
            missing = format!("{error:#}");
        }
        converged
    })?;
    expect_within(
        &format!("healing (last missing: {missing})"),
        took,
        HEAL_LIMIT,
    );
    Ok(())
}

/// A task that should be running, according to the managers.
struct Member {
    host: String,
    service: &'static str,
    /// The task's address on the service's own network.
    address: IpAddr,
    /// The task's address on the ingress network.
    published: Option<IpAddr>,
}

/// Checks that the containers match the managers' tasks, that all hosts forward alike, that containers reach one
/// another by name, and that the published port responds on each host.
fn ensure_converged(cluster: &Cluster, api: &Api) -> Result<()> {
    let members = members(cluster, api)?;
    let mut containers = BTreeMap::new();
    for host in cluster.hosts() {
        for inside in insides(host)? {
            containers.insert(inside.task.clone(), (host.name(), inside));
        }
    }
    let actual_tasks = containers.iter().map(|(task, (host, _))| (&**task, *host));
    let wanted = members
        .iter()
        .map(|(task, member)| (&**task, &*member.host));
    let (actual_tasks, wanted): (BTreeSet<_>, BTreeSet<_>) =
        (actual_tasks.collect(), wanted.collect());
    ensure!(
        actual_tasks == wanted,
        "{actual_tasks:?} run instead of {wanted:?}"
    );
    // Each host assigns its own addresses for outbound traffic.
    let mut own = BTreeMap::new();
    for (task, (host, inside)) in &containers {
        let member = &members[task];
        let shared = [Some(member.address), member.published];
        let mut all = inside.addresses()?;
        for address in shared.into_iter().flatten() {
            ensure!(all.remove(&address), "{task} is not at {address}: {all:?}");
        }
        let local = all.iter().next().copied();
        own.insert(task.as_str(), (*host, local));
    }
    let shared = members
        .values()
        .flat_map(|m| [Some(m.address), m.published]);
    let shared: Vec<IpAddr> = shared.flatten().collect();
    let unique: BTreeSet<&IpAddr> = shared.iter().collect();
    ensure!(
        unique.len() == shared.len(),
        "duplicate addresses: {shared:?}"
    );

    same_forwarding(cluster)?;
    let first = cluster.leader_now()?;
    let rules = host_rules(first)?.rules;
    for host in cluster.hosts() {
        let theirs = host_rules(host)?;
        same_rules(first.name(), &rules, host.name(), &theirs.rules)?;
        let published = members.iter().filter(|(_, m)| m.published.is_some());
        let backends = published.filter_map(|(task, member)| match own[task.as_str()] {
            (here, local) if here == host.name() => local,
            _ => member.published,
        });
        let backends: BTreeSet<String> = backends.map(|a| a.to_string()).collect();
        let name = host.name();
        let actual = theirs.members;
        ensure!(
            actual == backends,
            "{name} forwards to {actual:?}, not {backends:?}"
        );
        let port = SocketAddr::new(host.address().into(), PUBLISHED);
        let page = host.in_network(|| ask(port));
        page.with_context(|| format!("port {PUBLISHED} of {name}"))?;
    }
    let insides: Vec<&Inside> = containers.values().map(|(_, inside)| inside).collect();
    reach_one_another(&insides, &members)
}

fn members(cluster: &Cluster, api: &Api) -> Result<BTreeMap<String, Member>> {
    let nodes = cluster.nodes()?;
    let mut members = BTreeMap::new();
    for service in SERVICES {
        for task in serving(api, service)? {
            let host = nodes.iter().find(|(_, node)| node["ID"] == task["NodeID"]);
            let (host, _) = host.context("a task without a host")?;
            let asked = &task["Spec"]["Networks"][0]["Target"];
            let attachments = task["NetworksAttachments"].as_array();
            let attachments = attachments.context("a task without networks")?;
            let address = |is_asked: bool| {
                let mut all = attachments.iter();
                let found = all.find(|a| (a["Network"]["ID"] == *asked) == is_asked)?;
                let address = found["Addresses"][0].as_str()?;
                address.split('/').next()?.parse().ok()
            };
            let member = Member {
                host: host.clone(),
                service,
                address: address(true).context("a task without an address")?,
                published: address(false),
            };
            let id = task["ID"].as_str().context("a task without an id")?;
            members.insert(id.to_owned(), member);
        }
    }
    let each = members.values().filter(|member| member.service == "each");
    let each = each.count();
    ensure!(each == nodes.len(), "{each} on {} hosts", nodes.len());
    Ok(members)
}

/// Checks that all hosts have the same forwarding entries.
fn same_forwarding(cluster: &Cluster) -> Result<()> {
    let hosts = cluster.hosts();
    let tables: Result<Vec<(&Host, ForwardingTable)>> = hosts
        .map(|host| Ok((host, forwarding_table(host)?)))
        .collect();
    let tables = tables?;
    let mut all = ForwardingTable::new();
    for (_, forwarding_table) in &tables {
        let to_others = forwarding_table
            .iter()
            .filter(|(_, forwarded)| !forwarded.hosts.is_empty());
        all.extend(to_others.map(|(key, forwarded)| (key.clone(), forwarded.clone())));
    }
    for (host, forwarding_table) in &tables {
        let (name, own) = (host.name(), BTreeSet::from([host.address().to_string()]));
        for (key, forwarded) in &all {
            let known = forwarding_table.get(key);
            // Local containers are behind a veth, if the bridge has learned their addresses.
            let is_right = match forwarded.hosts == own {
                true => known.is_none_or(|known| known.ports == BTreeSet::from(["veth"])),
                false => known == Some(forwarded),
            };
            ensure!(
                is_right,
                "{name} has {known:?} for {key:?}, others {forwarded:?}"
            );
        }
        let unexpected = forwarding_table.keys().find(|key| !all.contains_key(key));
        ensure!(unexpected.is_none(), "{name} alone has {unexpected:?}");
    }
    Ok(())
}

fn same_rules(one: &str, rules: &Rules, other: &str, others: &Rules) -> Result<()> {
    let only = |a: &Rules, b: &Rules| a.difference(b).cloned().collect::<Vec<_>>().join("\n");
    ensure!(
        rules == others,
        "nftables rules: only on {one}:\n{}\nonly on {other}:\n{}",
        only(rules, others),
        only(others, rules)
    );
    Ok(())
}

fn reach_one_another(containers: &[&Inside], members: &BTreeMap<String, Member>) -> Result<()> {
    let rules = containers[0].rules()?;
    for container in containers {
        let task = &container.task;
        same_rules(&containers[0].task, &rules, task, &container.rules()?)?;
        for service in SERVICES {
            let members = members.values().filter(|member| member.service == service);
            let members: BTreeSet<IpAddr> = members.map(|member| member.address).collect();
            let known = container.look_up(&format!("tasks.{service}"))?;
            ensure!(known == members, "{task}: {known:?}, not {members:?}");
            let balanced = container.look_up(service)?;
            ensure!(balanced.len() == 1, "{task}: {service} is {balanced:?}");
            container.run(|| {
                for address in known.iter().chain(&balanced) {
                    let page = ask(SocketAddr::new(*address, 80));
                    page.with_context(|| format!("{task} asks {service} at {address}"))?;
                }
                Ok(())
            })?;
        }
    }
    Ok(())
}
