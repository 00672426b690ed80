//! Inspects how a host routes packets: its kernel's configuration, and what its containers see.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::host::Host;
use super::switch::in_network;

/// Where a daemon of ours has its containers' networks, seen from the top of its host.
const NETWORKS: &str = "run/starling/networks";
/// The extension of the record next to each container's network namespace.
const RECORD: &str = "joined";
/// The name prefixes of a network's devices. The network's ID follows.
const TUNNEL: &str = "sv";
const BRIDGE: &str = "sb";
/// The prefix of containers' MAC addresses.
const ENDPOINT: &str = "02:42:";
/// The rules in which containers differ: their resolvers have ports of their own, and each has an address of its own.
const OWN_RULES: [&str; 2] = ["names to the resolver", "to the address that answers them"];
/// The name suffix of maps that hold members.
const MEMBERS_OF: &str = "-members";
/// The map from published ports to addresses.
const MEMBERS: &str = "published4-members";
/// A resolver that knows the name answers at once.
const ANSWER_LIMIT: Duration = Duration::from_millis(500);

/// The network of a container, whatever managers know of it.
pub struct Inside {
    /// Its task.
    pub task: String,
    namespace: File,
}

/// Where a host forwards the frames for one MAC address of a network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forwarding {
    /// The IP addresses that resolve to the MAC address.
    pub addresses: BTreeSet<String>,
    /// The hosts that receive the frames.
    pub hosts: BTreeSet<String>,
    /// The bridge ports: the tunnel device, or the veth of a local container.
    pub ports: BTreeSet<&'static str>,
}

/// By network and hardware address.
pub type ForwardingTable = BTreeMap<(String, String), Forwarding>;

/// The nftables chains, rules, maps and sets, one per element.
pub type Rules = BTreeSet<String>;

/// The networks of all containers on a host.
pub fn insides(host: &Host) -> Result<Vec<Inside>> {
    let dir = PathBuf::from(format!("/proc/{}/root", host.init()?.pid)).join(NETWORKS);
    let mut insides = Vec::new();
    for entry in fs::read_dir(&dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let record = entry?.path();
        if record.extension().is_some_and(|end| end == RECORD) {
            let place = record.with_extension("");
            let task = place.file_name().unwrap_or_default().to_string_lossy();
            // One that is being removed has its record a moment longer.
            if let Ok(namespace) = File::open(&place) {
                let task = task.into_owned();
                insides.push(Inside { task, namespace });
            }
        }
    }
    Ok(insides)
}

impl Inside {
    /// Runs a function on a thread inside of it.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        in_network(&self.namespace, work)
    }

    /// Its addresses, except for loopback addresses.
    pub fn addresses(&self) -> Result<BTreeSet<IpAddr>> {
        let devices = self.run(|| said(&["ip", "-j", "address", "show", "scope", "global"]))?;
        let addresses = list(&devices).flat_map(|device| list(&device["addr_info"]));
        Ok(addresses
            .filter_map(|address| address["local"].as_str()?.parse().ok())
            .collect())
    }

    /// The addresses that its resolver has for a name; none when there is no such name.
    pub fn look_up(&self, name: &str) -> Result<BTreeSet<IpAddr>> {
        self.run(|| look_up(name))
    }

    /// Its nftables rules, except for those that are specific to one container.
    pub fn rules(&self) -> Result<Rules> {
        self.run(rules)
    }
}

/// A host's own nftables rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostRules {
    /// All but the members.
    pub rules: Rules,
    /// Where published ports lead. Containers of its own have addresses there that only it knows.
    pub members: BTreeSet<String>,
}

/// Reads a host's own nftables rules.
pub fn host_rules(host: &Host) -> Result<HostRules> {
    let mut members = BTreeSet::new();
    let mut rules = host.in_network(rules)?;
    rules.retain(|part| {
        let part: Value = serde_json::from_str(part).unwrap_or_default();
        let is_map = part["map"]["name"] == MEMBERS;
        // Each element is a pair of a port with a number and an address with a port.
        let addresses = list(&part["map"]["elem"]).map(|pair| &pair[1]["concat"][0]);
        members.extend(addresses.filter(|_| is_map).map(text));
        !is_map
    });
    Ok(HostRules { rules, members })
}

/// Reads a host's forwarding entries for the containers of all hosts.
pub fn forwarding_table(host: &Host) -> Result<ForwardingTable> {
    let (neighbours, forwarding) = host.in_network(|| {
        let neighbours = said(&["ip", "-j", "neighbour", "show", "nud", "permanent"])?;
        Ok((neighbours, said(&["bridge", "-j", "fdb", "show"])?))
    })?;
    // The kernel gives each device a random address, which may have the prefix of an endpoint.
    let devices = host.in_network(|| said(&["ip", "-j", "link"]))?;
    let is_of_device = |mac: &str| list(&devices).any(|it| it["address"] == mac);
    let mut forwarding_table = ForwardingTable::new();
    for neighbour in list(&neighbours) {
        let device = neighbour["dev"].as_str().unwrap_or_default();
        if let Some(network) = device.strip_prefix(BRIDGE) {
            let forwarded =
                forwarding_table.entry((network.to_owned(), text(&neighbour["lladdr"])));
            let forwarded = forwarded.or_default();
            forwarded.addresses.insert(text(&neighbour["dst"]));
        }
    }
    for entry in list(&forwarding) {
        let (device, mac) = (text(&entry["ifname"]), text(&entry["mac"]));
        let bridge = text(&entry["master"]);
        let network = device.strip_prefix(TUNNEL);
        let Some(network) = network.or(bridge.strip_prefix(BRIDGE)) else {
            continue;
        };
        if !mac.starts_with(ENDPOINT) || is_of_device(&mac) {
            continue;
        }
        let forwarded = forwarding_table
            .entry((network.to_owned(), mac))
            .or_default();
        match entry["dst"].as_str() {
            Some(host) => forwarded.hosts.insert(host.to_owned()),
            None => forwarded.ports.insert(match device.starts_with(TUNNEL) {
                true => "tunnel",
                false => "veth",
            }),
        };
    }
    Ok(forwarding_table)
}

/// Asks the resolver of the calling thread's network.
fn look_up(name: &str) -> Result<BTreeSet<IpAddr>> {
    // A question with number 1 that wants recursion; type A, class IN.
    let mut question = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        question.push(u8::try_from(label.len())?);
        question.extend(label.as_bytes());
    }
    question.extend([0, 0, 1, 0, 1]);
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.set_read_timeout(Some(ANSWER_LIMIT))?;
    socket.send_to(&question, (Ipv4Addr::new(127, 0, 0, 11), 53))?;
    let mut reply = [0; 4096];
    let length = socket.recv(&mut reply).context("no answer for a name")?;
    let answers = reply.get(question.len()..length);
    let answers = answers.context("an answer without its question")?;
    // An unknown name is forwarded upstream, where there may be no server.
    let code = reply[3] & 0xf;
    ensure!([0, 2, 3].contains(&code), "{name}: error {code}");
    // Each record: a name in 2 bytes, type, class, lifetime, length, and the address.
    let records = answers.chunks_exact(16);
    let address = |record: &[u8]| Ipv4Addr::new(record[12], record[13], record[14], record[15]);
    Ok(records.map(|record| address(record).into()).collect())
}

/// Our table in the calling thread's network.
fn rules() -> Result<Rules> {
    let mut table = said(&["nft", "-j", "list", "table", "inet", "starling"])?;
    forget_numbers(&mut table);
    settle(&mut table);
    let parts = list(&table["nftables"]).filter(|part| part["metainfo"].is_null());
    let shared = parts.filter(|part| {
        let comment = part["rule"]["comment"].as_str();
        comment.is_none_or(|comment| !OWN_RULES.contains(&comment))
    });
    Ok(shared.map(Value::to_string).collect())
}

/// Members of a service have numbers, which depend on the order in which they came.
fn forget_numbers(table: &mut Value) {
    let parts = table["nftables"].as_array_mut().into_iter().flatten();
    let is_numbered = |part: &&mut Value| {
        let name = part["map"]["name"].as_str();
        name.is_some_and(|name| name.ends_with(MEMBERS_OF))
    };
    for part in parts.filter(is_numbered) {
        let pairs = part["map"]["elem"].as_array_mut().into_iter().flatten();
        for pair in pairs {
            if let Some(key) = pair[0]["concat"].as_array_mut() {
                key.pop();
            }
        }
    }
}

/// Removes the handles that the kernel assigns, and sorts unordered elements.
fn settle(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.remove("handle");
            if let Some(Value::Array(elements)) = fields.get_mut("elem") {
                elements.sort_by_key(Value::to_string);
            }
            fields.values_mut().for_each(settle);
        }
        Value::Array(values) => values.iter_mut().for_each(settle),
        _ => {}
    }
}

/// What a program prints in the calling thread's network, as JSON.
fn said(command: &[&str]) -> Result<Value> {
    let output = Command::new(command[0]).args(&command[1..]).output();
    let output = output.with_context(|| format!("cannot run {}", command[0]))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {errors}", command.join(" "));
    if output.stdout.trim_ascii().is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&output.stdout).with_context(|| command.join(" "))
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
