//! Runs the guides on nodes and managers, one after the other on one swarm.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::manual::{Page, Placement, Reader};
use cluster_tests::hosts::service::settled;
use cluster_tests::hosts::{Cluster, Host, eventually};
use test_support::DEADLINE;

/// A stall of a busy machine must not make a node count as down: this allows a minute.
const PATIENT: &str = "starling swarm update --dispatcher-heartbeat 20s";
/// For a page that shows a lost host. The test waits for three of these periods.
const ALERT: &str = "starling swarm update --dispatcher-heartbeat 2s";

/// A reader for whom the hosts have the manual's addresses and version.
pub(super) fn reader(cluster: &Cluster) -> Result<Reader<'_>> {
    let mut reader = Reader::new(cluster)?;
    reader.placement = Placement::Fixed;
    let [a, b, c, _] = cluster.host("m1").address().octets();
    reader.stand_in("10.0.0.", format!("{a}.{b}.{c}."));
    reader.stand_in("0.8.0", env!("CARGO_PKG_VERSION"));
    Ok(reader)
}

/// Runs a script until it succeeds, and returns its output.
pub(super) fn until(reader: &Reader<'_>, script: &str) -> Result<String> {
    eventually(script, DEADLINE, || reader.sh(script)).map(|output| output.trim().to_owned())
}

/// Follows a section, and waits before its last command until the script `condition` succeeds.
fn follows_with_pause(
    reader: &Reader<'_>,
    page: &Page,
    heading: &str,
    condition: &str,
) -> Result<()> {
    let examples = page.examples(heading)?;
    let (last, others) = examples.split_last().context("no example")?;
    for example in others {
        reader.types(example)?;
    }
    until(reader, condition)?;
    reader.types(last).map(drop)
}

fn on(host: &Host, script: &str) -> Result<()> {
    let output = host.exec(&["sh", "-ec", script])?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(())
}

#[test]
fn the_guides_on_nodes_show_what_their_commands_print() -> Result<()> {
    let builder = Cluster::builder().managers(3).workers(1);
    let cluster = builder.without_swarm().start()?;
    let [m1, m2, m3, w1] = ["m1", "m2", "m3", "w1"].map(|name| cluster.host(name));
    m1.cli_words("swarm init --advertise-addr", &[&m1.address().to_string()])?;
    let mut reader = reader(&cluster)?;
    reader.sh(PATIENT)?;
    let token = m1.cli_words("swarm join-token -q worker", &[])?;
    for host in [m2, m3] {
        host.cli_words("swarm join --token", &[token.trim(), &m1.cluster_address()])?;
    }
    reader.stand_in("SWMTKN-1-5bjvw5vl1i...", token.trim());

    let install = Page::read("docs/start/install.md")?;
    reader.follows(&install, "Check the installation")?;
    install.finish()?;
    let upgrading = Page::read("docs/start/upgrading.md")?;
    reader.follows(&upgrading, "Upgrade the hosts")?;
    upgrading.finish()?;

    // With one manager, no election can come between a command and its output.
    let nodes = Page::read("docs/guides/nodes.md")?;
    reader.follows(&nodes, "Add a node")?;
    reader.follows(&nodes, "Label nodes")?;
    firewall(&reader, m1, w1)?;
    troubleshooting(&mut reader)?;
    change_address(&reader, &nodes, w1)?;
    reader.follows(&nodes, "Add managers")?;
    cluster.wait_all_ready()?;
    certificates(&reader)?;
    repair_manager(&mut reader, m2)?;
    autolock(&reader, &cluster)?;
    recover_managers(&reader, &cluster)?;
    reader.sh(PATIENT)?;
    until(&reader, "starling node ls -f name=w1 | grep Ready")?;
    let has_left = "starling node ls -f name=w1 | grep Down";
    follows_with_pause(&reader, &nodes, "Remove a node", has_left)?;
    nodes.finish()?;
    cluster.take_down()
}

fn firewall(reader: &Reader<'_>, manager: &Host, blocked: &Host) -> Result<()> {
    let page = Page::read("docs/guides/network-security.md")?.before("Encrypt the traffic")?;
    reader.sh("starling service create -d --name web --init -p 8080:80 busybox httpd -f")?;
    settled(&manager.api(), "web", 1, DEADLINE)?;
    on(
        blocked,
        "nft add table inet closed
        nft add chain inet closed input '{ type filter hook input priority 0; }'
        nft add rule inet closed input udp dport 4789 drop",
    )?;
    reader.follows(&page, "Check the result")?;
    on(blocked, "nft delete table inet closed")?;
    page.finish()
}

fn troubleshooting(reader: &mut Reader<'_>) -> Result<()> {
    let page = Page::read("docs/guides/troubleshooting.md")?;
    reader.sh(
        "starling service create -d --name report --constraint node.labels.disk==ssd busybox true
        starling service create -d --name api busybox sh -c 'echo DATABASE_URL is not set; exit 1'",
    )?;
    reader.placement = Placement::Any;
    reader.follows(&page, "Ask the doctor")?;
    reader.follows(&page, "Ask a service")?;
    reader.placement = Placement::Fixed;
    reader.sh("starling service rm api report web")?;
    page.finish()
}

fn change_address(reader: &Reader<'_>, page: &Page, host: &Host) -> Result<()> {
    let [a, b, c, _] = host.address().octets();
    on(host, &format!("ip address add {a}.{b}.{c}.201/24 dev eth0"))?;
    let has_changed = format!("starling -H {} info | grep 10.0.0.201", host.docker_host());
    follows_with_pause(reader, page, "Change an address", &has_changed)?;
    reader
        .follows(page, "If a node has lost the managers")
        .map(drop)
}

fn certificates(reader: &Reader<'_>) -> Result<()> {
    let page = Page::read("docs/reference/keys.md")?.before("Lock the managers")?;
    let before = reader.sh("starling swarm ca")?;
    reader.follows(&page, "Rotate the CA")?;
    ensure!(reader.sh("starling swarm ca")? != before, "the same root");
    page.finish()
}

fn repair_manager(reader: &mut Reader<'_>, damaged: &Host) -> Result<()> {
    let page =
        Page::read("docs/guides/recover-managers.md")?.before("If most managers are lost")?;
    let data_root = damaged.dir().join("data");
    reader.stand_in("/var/lib/starling", data_root.display());
    damaged.kill_daemon()?;
    fs::remove_file(data_root.join("swarm/raft/key"))?;
    damaged.start()?;
    let info = format!("starling -H {} info", damaged.docker_host());
    until(reader, &format!("{info} | grep 'is damaged'"))?;
    reader.completes(page)
}

fn autolock(reader: &Reader<'_>, cluster: &Cluster) -> Result<()> {
    let page = Page::read("docs/reference/keys.md")?.starting_at("Lock the managers")?;
    reader.follows(&page, "Lock the managers")?;
    reader.sh("starling swarm unlock-key -q >unlock.key")?;
    let fingerprint = "starling node inspect m2 | grep UnlockKeyFingerprint";
    until(reader, fingerprint)?;
    cluster.host("m2").kill_daemon()?;
    cluster.host("m2").start()?;
    reader.follows(&page, "Unlock a manager")?;
    cluster.wait_all_ready()?;
    reader.follows(&page, "Change the key")?;
    page.finish()
}

fn recover_managers(reader: &Reader<'_>, cluster: &Cluster) -> Result<()> {
    let page =
        Page::read("docs/guides/recover-managers.md")?.starting_at("If most managers are lost")?;
    reader.sh(ALERT)?;
    cluster.host("m2").crash()?;
    cluster.host("m3").crash()?;
    reader.completes(page)
}
