//! Containers on networks of one host, by Docker's command line. Needs root.

mod bridges;
mod lasting;
mod ports;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, eventually};
use test_support::DEADLINE;

/// After this time, a connection attempt counts as dropped.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Hosts without a swarm: `m1` and its neighbours. Their upstream DNS address has no server.
fn hosts(neighbours: u8, args: &[&str]) -> Result<Cluster> {
    let args = [&["--dns", "127.0.0.2", "--dns-search", "."][..], args].concat();
    Cluster::builder()
        .workers(neighbours)
        .without_swarm()
        .daemon_args(&args)
        .start()
}

fn docker(host: &Host, line: &str) -> Result<String> {
    Ok(host.docker_words(line, &[])?.trim().to_owned())
}

/// Starts a container that answers `GET /hostname` with `NAME-here`.
fn serve(host: &Host, name: &str, flags: &str) -> Result<()> {
    docker(
        host,
        &format!("run -d --init --name {name} -h {name}-here {flags} {IMAGE} httpd -f -h /etc"),
    )
    .map(drop)
}

fn exec_in(host: &Host, container: &str, script: &str) -> Result<String> {
    host.docker_words(&format!("exec {container} sh -c"), &[script])
}

fn on_host(host: &Host, script: &str) -> Result<String> {
    let output = host.exec(&["sh", "-ec", script])?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

fn ensure_contains(text: String, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(text.contains(part), "no {part:?} in {text}");
    }
    Ok(())
}

fn ensure_refused(host: &Host, line: &str, expected: &str) -> Result<()> {
    ensure_contains(host.docker_refuses(line, &[])?, &[expected])
}

fn ensure_run_refused(host: &Host, flags: &str, expected: &str) -> Result<()> {
    ensure_refused(host, &format!("run -d {flags} {IMAGE} true"), expected)
}

/// Waits until `container` gets a response from `server` at `address`.
fn wait_reachable(host: &Host, container: &str, address: &str, server: &str) -> Result<()> {
    let script = format!("timeout 5 wget -qO- http://{address}/hostname");
    eventually(&format!("{container} reaches {address}"), DEADLINE, || {
        ensure_contains(
            exec_in(host, container, &script)?,
            &[&format!("{server}-here")],
        )
    })
}

/// Checks that `container` cannot ping any of the space-separated `addresses`.
fn ensure_unreachable(host: &Host, container: &str, addresses: &str) -> Result<()> {
    let script = format!(
        "for p in {addresses}; do (ping -c1 -W1 $p >/dev/null 2>&1 && echo $p) & done; wait"
    );
    let reached = exec_in(host, container, &script)?;
    ensure!(reached.trim().is_empty(), "{container} reaches {reached}");
    Ok(())
}

fn get_hostname(from: &Host, address: &str) -> Result<String> {
    from.in_network(|| {
        let mut stream = TcpStream::connect_timeout(&address.parse()?, CONNECT_TIMEOUT)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        stream.write_all(b"GET /hostname HTTP/1.0\r\n\r\n")?;
        let mut page = String::new();
        stream.read_to_string(&mut page)?;
        Ok(page)
    })
}

/// Waits until the host `from` gets a response from `server` at `address`.
fn wait_reachable_from_host(from: &Host, address: &str, server: &str) -> Result<()> {
    eventually(&format!("{address} answers"), DEADLINE, || {
        ensure_contains(get_hostname(from, address)?, &[&format!("{server}-here")])
    })
}
