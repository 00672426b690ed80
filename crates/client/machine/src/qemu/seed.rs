//! The keys of a virtual machine, and the files from which cloud-init configures it at its first boot.

use super::{Vm, relay, remove_if_exists, run};
use crate::ssh_config::KNOWN_HOSTS;
use crate::store::Machine;
use client::{Error, Result};
use serde_json::json;
use std::fs;
use std::process::Command;

pub(super) const CLIENT_KEY: &str = "id_ed25519";
/// The directory that QEMU presents as a FAT volume.
pub(super) const SEED: &str = "seed";
/// The MAC address of `eth0`, which is alone on its network.
pub(super) const USER_MAC: &str = "52:54:00:12:34:56";
const HOST_KEY: &str = "host_key";

/// Creates a key pair, and returns its private and public part.
fn generate(machine: &Machine, file: &str) -> Result<(String, String)> {
    let path = machine.directory.join(file);
    let cannot = || Error::file(format!("cannot create {}", path.display()));
    remove_if_exists(&path).map_err(cannot())?;
    let mut keygen = Command::new("ssh-keygen");
    keygen.args(["-q", "-t", "ed25519", "-N", "", "-C", &machine.name, "-f"]);
    run(keygen.arg(&path))?;
    let read = |path| fs::read_to_string(path).map_err(cannot());
    Ok((read(path.clone())?, read(path.with_extension("pub"))?))
}

/// Writes new keys and the seed. The host key is known before the first connection, so none is trusted on first use.
pub(super) fn write(machine: &Machine, vm: &Vm) -> Result<()> {
    let (_, client) = generate(machine, CLIENT_KEY)?;
    let (private, public) = generate(machine, HOST_KEY)?;
    let (name, login) = (&machine.name, &vm.login);
    let known = format!("[{}]:{} {public}", login.address, login.port());
    machine.write(KNOWN_HOSTS, &known)?;
    let user = json!({
        "users": [{
            "name": login.user,
            "shell": "/bin/bash",
            "sudo": "ALL=(ALL) NOPASSWD:ALL",
            "ssh_authorized_keys": [client.trim()],
        }],
        "ssh_keys": {"ed25519_private": private, "ed25519_public": public.trim()},
        "ssh_pwauth": false,
        // Generating one takes long on an emulated processor.
        "locale": false,
        "manage_etc_hosts": "localhost",
    });
    let network = json!({
        "version": 2,
        "ethernets": {
            "eth0": {"match": {"macaddress": USER_MAC}, "set-name": "eth0", "dhcp4": true},
            "eth1": {
                "match": {"macaddress": relay::mac(vm.number)},
                "set-name": "eth1",
                "addresses": [format!("{}/24", vm.private_address())],
            },
        },
    });
    let meta = json!({"instance-id": name, "local-hostname": name});
    let directory = machine.directory.join(SEED);
    disk::create_private_dir(&directory).map_err(Error::file(format!(
        "cannot create {}",
        directory.display()
    )))?;
    // JSON is also YAML.
    [
        ("meta-data", format!("{meta:#}\n")),
        ("user-data", format!("#cloud-config\n{user:#}\n")),
        ("network-config", format!("{network:#}\n")),
    ]
    .iter()
    .try_for_each(|(file, text)| machine.write(&format!("{SEED}/{file}"), text))
}
