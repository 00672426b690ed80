//! Published ports.

use super::*;
use anyhow::Context as _;
use std::net::{TcpListener, UdpSocket};

#[test]
fn published_ports_are_reachable_and_exclusive() -> Result<()> {
    let cluster = hosts(1, &[])?;
    let (host, neighbour) = (cluster.host("m1"), cluster.host("w1"));
    let at = |port: u16| format!("{}:{port}", host.address());
    serve(host, "web", "-p 8080:80 -p 127.0.0.1:8081:80 --expose 443")?;
    for address in [
        at(8080).as_str(),
        "127.0.0.1:8080",
        "[::1]:8080",
        "127.0.0.1:8081",
    ] {
        wait_reachable_from_host(host, address, "web")?;
    }
    wait_reachable_from_host(neighbour, &at(8080), "web")?;
    ensure!(get_hostname(neighbour, &at(8081)).is_err());
    ensure_contains(
        docker(host, "ps")?,
        &["443/tcp", "0.0.0.0:8080->80/tcp", "127.0.0.1:8081->80/tcp"],
    )?;

    serve(host, "all", "-P --expose 80 -p 8080-8085:81")?;
    ensure_contains(docker(host, "port all 81")?, &["0.0.0.0:8082"])?;
    let chosen = docker(host, "port all 80")?;
    wait_reachable_from_host(
        neighbour,
        &at(chosen.rsplit(':').next().context("no port")?.parse()?),
        "all",
    )?;
    // A Docker on the same host makes bridged frames pass through netfilter.
    for filtered in [0, 1] {
        let setting = "/proc/sys/net/bridge/bridge-nf-call-iptables";
        on_host(
            host,
            &format!("[ ! -e {setting} ] || echo {filtered} > {setting}"),
        )?;
        wait_reachable(host, "web", &at(8080), "web")?;
        wait_reachable(host, "all", &at(8080), "web")?;
    }

    ensure_run_refused(host, "-p 8070:80 -p 8081:81", "port is already allocated")?;
    let listen = |port: u16| host.in_network(|| Ok(TcpListener::bind(("0.0.0.0", port))?));
    let _other = listen(8070)?;
    ensure_run_refused(host, "-p 8070:80", "address already in use")?;
    ensure!(listen(8080).is_err());

    docker(host, "network create other")?;
    docker(host, "network connect other web")?;
    docker(host, "network disconnect bridge web")?;
    wait_reachable_from_host(neighbour, &at(8080), "web")?;
    wait_reachable_from_host(host, "[::1]:8080", "web")?;
    docker(host, "restart web")?;
    wait_reachable(host, "all", &at(8080), "web")?;
    docker(host, "stop web")?;
    ensure!(docker(host, "port web")?.is_empty());
    listen(8080).map(drop)
}

#[test]
fn udp_reaches_a_container_started_after_the_client() -> Result<()> {
    let cluster = hosts(0, &[])?;
    let host = cluster.host("m1");
    serve(host, "first", "")?;
    let open = |own: &str| host.in_network(|| Ok(UdpSocket::bind((own, 0))?));
    let clients = [open("127.0.0.1")?, open("::1")?];
    let send = |client: &UdpSocket| client.send_to(b"?", (client.local_addr()?.ip(), 5353));
    clients
        .iter()
        .try_for_each(|client| send(client).map(drop))?;
    serve(host, "late", "-p 5353:53/udp")?;
    // The container has no listener on the port, so the datagram increments its `NoPorts` counter.
    let count = || {
        exec_in(
            host,
            "late",
            "awk '/^Udp: [0-9]/ {print $3}' /proc/net/snmp",
        )
    };
    for client in &clients {
        let before = count()?;
        send(client)?;
        eventually("the datagram arrives", DEADLINE, || {
            ensure!(count()? != before, "still {before} from {client:?}");
            Ok(())
        })?;
    }
    docker(host, "restart late").map(drop)
}

#[test]
fn ipv6_works_inbound_and_outbound() -> Result<()> {
    let cluster = hosts(1, &[])?;
    let (host, neighbour) = (cluster.host("m1"), cluster.host("w1"));
    for (host, last) in [(host, 1), (neighbour, 2)] {
        on_host(
            host,
            &format!(
                "echo 0 > /proc/sys/net/ipv6/conf/eth0/disable_ipv6; ip addr add fd77::{last}/64 dev eth0 nodad"
            ),
        )?;
    }
    serve(neighbour, "far", "--network host")?;
    docker(host, "network create --ipv6 --subnet fd78::/64 six")?;
    serve(host, "web", "--network six --ip6 fd78::80 -p 8080:80")?;
    serve(host, "app", "--network six")?;
    ensure_contains(exec_in(host, "app", "ping -6 -c1 web")?, &["fd78::80"])?;
    wait_reachable(host, "app", "[fd77::2]", "far")?;
    // The kernel forwards this without the daemon.
    host.kill_daemon()?;
    wait_reachable_from_host(neighbour, "[fd77::1]:8080", "web")
}
