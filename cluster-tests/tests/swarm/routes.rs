//! Routes, their certificates and floating addresses, on real hosts. Needs root and curl.

mod acme;
mod failover;
mod handover;
mod maintenance;
mod releases;
mod serving;
mod wagtail;

use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::web::{holder, spare_address};
use cluster_tests::hosts::{Cluster, Host, eventually};
use test_support::DEADLINE;

const SHOP: &str = "shop.example.com";
const SHOP_URL: &str = "https://shop.example.com/";
const SHOP_ROUTE: &str = "https://shop.example.com,port=8000";

/// Adds a floating address, and waits until a host has it.
fn add_address(cluster: &Cluster, flags: &str) -> Result<Ipv4Addr> {
    let address = spare_address(cluster);
    let add = format!("address add {address}/24 {flags}");
    cluster.leader()?.cli_words(add.trim(), &[])?;
    holder(cluster, address)?;
    Ok(address)
}

/// Moves a floating address, and waits until only that host has it.
fn move_address(cluster: &Cluster, address: Ipv4Addr, to: &Host) -> Result<()> {
    if holder(cluster, address)?.name() != to.name() {
        let words = format!("address move {address} {}", to.name());
        eventually(&words, DEADLINE, || {
            cluster.leader()?.cli_words(&words, &[])
        })?;
    }
    eventually("the address has moved", DEADLINE, || {
        let holder = holder(cluster, address)?.name();
        ensure!(holder == to.name(), "{holder} has it");
        Ok(())
    })
}

/// Waits until a line of a command's output has all of these words.
fn lists(host: &Host, command: &str, words: &[&str]) -> Result<()> {
    eventually(&format!("{command} says {words:?}"), DEADLINE, || {
        let output = host.try_cli(&Vec::from_iter(command.split(' ')))?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        let has_all = |line: &&str| words.iter().all(|word| line.contains(word));
        let found = text.lines().find(has_all).map(drop);
        found.with_context(|| text.clone())
    })
}
