//! The file that tells the next daemon which addresses this one held. Without it, they only last for their lifetime or
//! until the leader names them again, so failures are logged and nothing else.

use disk::Durability;
use ipnet::IpNet;
use model::address::HeldAddress;
use serde::{Deserialize, Serialize};
use std::io;
use std::net::IpAddr;
use std::path::Path;

const FILE: &str = "floating.json";

#[derive(Serialize, Deserialize)]
struct SavedAddress {
    address: IpAddr,
    prefix_length: u8,
    interface: String,
    generation: u64,
}

pub(super) fn read(dir: &Path) -> Vec<HeldAddress> {
    let path = dir.join(FILE);
    let saved = disk::read_if_exists(&path).and_then(|text| match text {
        Some(text) => Ok(serde_json::from_str::<Vec<SavedAddress>>(&text)?),
        None => Ok(Vec::new()),
    });
    let saved = saved.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot read {}: no floating address is adopted", path.display());
        Vec::new()
    });
    let held = saved.into_iter().filter_map(|saved| {
        Some(HeldAddress {
            address: IpNet::new(saved.address, saved.prefix_length).ok()?,
            interface: saved.interface,
            generation: saved.generation,
            ..HeldAddress::default()
        })
    });
    held.collect()
}

/// Returns whether it succeeded.
pub(super) fn write(dir: &Path, held: &[HeldAddress]) -> bool {
    let saved = held.iter().map(|held| SavedAddress {
        address: held.address.addr(),
        prefix_length: held.address.prefix_len(),
        interface: held.interface.clone(),
        generation: held.generation,
    });
    let path = dir.join(FILE);
    let write = || -> io::Result<()> {
        disk::create_private_dir(dir)?;
        let file = disk::replace(&path, disk::PUBLIC).durability(Durability::Process);
        file.write(serde_json::to_vec(&saved.collect::<Vec<_>>())?)
    };
    let warn = |error: &io::Error| {
        tracing::warn!(%error, "cannot write {}: the next daemon will not adopt floating addresses", path.display());
    };
    write().inspect_err(warn).is_ok()
}
