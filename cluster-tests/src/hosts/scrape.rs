//! Reads a host's metrics.

use std::io::{Read, Write};
use std::net::TcpStream;

use super::Host;
use anyhow::{Context, Result, ensure};
use test_support::DEADLINE;

/// The flags with which a daemon serves what [`Scrape::of`] reads.
pub const FLAGS: [&str; 2] = ["--metrics-addr", "0.0.0.0:9323"];

/// The body of the response to `GET path` at a port of the host's loopback address.
pub fn get(host: &Host, port: u16, path: &str) -> Result<String> {
    let mut stream = host.in_network(|| Ok(TcpStream::connect(("127.0.0.1", port))?))?;
    stream.set_read_timeout(Some(DEADLINE))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let end = text.find("\r\n\r\n").context("no response")?;
    ensure!(text[..end].contains(" 200 "), "{path}: {text}");
    text.drain(..end + 4);
    Ok(text)
}

/// The text of one scrape.
pub struct Scrape(pub String);

impl Scrape {
    /// Scrapes a host.
    pub fn of(host: &Host) -> Result<Scrape> {
        get(host, 9323, "/metrics").map(Scrape)
    }

    /// The values of the series with this name whose labels contain `labels`, such as `name="web"`.
    pub fn values(&self, name: &str, labels: &str) -> Vec<f64> {
        let series = self.0.lines().filter_map(|line| line.strip_prefix(name));
        let series = series.filter(|rest| rest.starts_with(['{', ' ']) && rest.contains(labels));
        let values = series.filter_map(|rest| rest.rsplit(' ').next()?.parse().ok());
        values.collect()
    }

    /// The value of the only such series.
    pub fn value(&self, name: &str, labels: &str) -> Result<f64> {
        let values = self.values(name, labels);
        ensure!(values.len() == 1, "{name}{{{labels}}} is {values:?}");
        Ok(values[0])
    }

    /// Checks the values of several series, each given by name and labels.
    pub fn has(&self, expected: &[(&str, &str, u32)]) -> Result<()> {
        for (name, labels, expected) in expected {
            let value = self.value(name, labels)?;
            ensure!(
                value == f64::from(*expected),
                "{name}{{{labels}}} is {value}, not {expected}"
            );
        }
        Ok(())
    }
}
