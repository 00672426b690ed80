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

/// After so long a connection counts as dropped.
const SILENCE: Duration = Duration::from_millis(500);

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

fn inside(host: &Host, container: &str, script: &str) -> Result<String> {
    host.docker_words(&format!("exec {container} sh -c"), &[script])
}

fn on_host(host: &Host, script: &str) -> Result<String> {
    let output = host.exec(&["sh", "-ec", script])?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

fn has(text: String, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(text.contains(part), "no {part:?} in {text}");
    }
    Ok(())
}

fn refused(host: &Host, line: &str, why: &str) -> Result<()> {
    has(host.docker_refuses(line, &[])?, &[why])
}

fn run_refused(host: &Host, flags: &str, why: &str) -> Result<()> {
    refused(host, &format!("run -d {flags} {IMAGE} true"), why)
}

/// A container finds the server of this name at a place.
fn reaches(host: &Host, container: &str, place: &str, server: &str) -> Result<()> {
    let script = format!("timeout 5 wget -qO- http://{place}/hostname");
    eventually(&format!("{container} reaches {place}"), DEADLINE, || {
        has(
            inside(host, container, &script)?,
            &[&format!("{server}-here")],
        )
    })
}

/// A container gets no answer from any of them.
fn misses(host: &Host, container: &str, places: &str) -> Result<()> {
    let script =
        format!("for p in {places}; do (ping -c1 -W1 $p >/dev/null 2>&1 && echo $p) & done; wait");
    let reached = inside(host, container, &script)?;
    ensure!(reached.trim().is_empty(), "{container} reaches {reached}");
    Ok(())
}

fn ask(from: &Host, place: &str) -> Result<String> {
    from.in_network(|| {
        let mut stream = TcpStream::connect_timeout(&place.parse()?, SILENCE)?;
        stream.set_read_timeout(Some(DEADLINE))?;
        stream.write_all(b"GET /hostname HTTP/1.0\r\n\r\n")?;
        let mut page = String::new();
        stream.read_to_string(&mut page)?;
        Ok(page)
    })
}

/// A host finds the server of this name at a place.
fn answers(from: &Host, place: &str, server: &str) -> Result<()> {
    eventually(&format!("{place} answers"), DEADLINE, || {
        has(ask(from, place)?, &[&format!("{server}-here")])
    })
}
