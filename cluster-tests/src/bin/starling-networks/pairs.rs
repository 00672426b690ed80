//! Throughput and latency between two endpoints.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::packets::Inside;
use cluster_tests::hosts::{Host, eventually};
use serde_json::Value;

use crate::figures::median_and_p99;

/// Selects cubic, because the default congestion control of some machines paces packets and would skew the result.
pub(crate) const IPERF: &str = "iperf3 -c ADDRESS -t 3 -C cubic";
const STARTS: Duration = Duration::from_secs(5);
const WORDS: usize = 5_000;
const PORT: u16 = 7001;

/// Where a client or server runs.
#[derive(Clone, Copy)]
pub(crate) enum Peer<'a> {
    /// On a host.
    Host(&'a Host),
    /// In a container.
    Container(&'a Inside),
}

impl Peer<'_> {
    pub(crate) fn run<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        match self {
            Peer::Host(host) => host.in_network(work),
            Peer::Container(container) => container.run(work),
        }
    }
}

/// The throughput between two endpoints, in bits per second.
pub(crate) fn throughput(from: Peer<'_>, to: Peer<'_>, address: IpAddr) -> Result<f64> {
    // It ends by itself after one test, or when none comes.
    let serve = ["-s", "-1", "--idle-timeout", "10"];
    let mut server = to.run(|| {
        let mut server = Command::new("iperf3");
        let server = server.args(serve).stdout(Stdio::null()).spawn();
        server.context("cannot run iperf3")
    })?;
    let command = IPERF.replace("ADDRESS", &address.to_string());
    let report = eventually(&command, STARTS, || {
        let output = from.run(|| {
            let mut words = command.split(' ');
            let mut client = Command::new(words.next().unwrap_or_default());
            Ok(client.args(words).arg("-J").output()?)
        })?;
        let report: Value = serde_json::from_slice(&output.stdout)?;
        ensure!(report["error"].is_null(), "{}", report["error"]);
        Ok(report)
    });
    if report.is_err() {
        server.kill()?;
    }
    server.wait()?;
    let rate = &report?["end"]["sum_received"]["bits_per_second"];
    rate.as_f64().context("no rate in the report")
}

/// The median and the 99th percentile of the round-trip time of one byte.
pub(crate) fn latency(
    from: Peer<'_>,
    to: Peer<'_>,
    address: IpAddr,
) -> Result<(Duration, Duration)> {
    let server = to.run(|| Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))?))?;
    let answer = std::thread::spawn(move || -> Result<()> {
        let (mut client, _) = server.accept()?;
        client.set_nodelay(true)?;
        let mut word = [0];
        while client.read(&mut word)? > 0 {
            client.write_all(&word)?;
        }
        Ok(())
    });
    let times = from.run(|| {
        let mut stream = TcpStream::connect_timeout(&(address, PORT).into(), STARTS)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(STARTS))?;
        let ask = |_| {
            let begin = Instant::now();
            stream.write_all(&[7])?;
            stream.read_exact(&mut [0])?;
            Ok(begin.elapsed())
        };
        (0..WORDS).map(ask).collect::<Result<Vec<_>>>()
    })?;
    let answered = answer.join();
    answered.map_err(|_| anyhow::anyhow!("the server panicked"))??;
    Ok(median_and_p99(times))
}
