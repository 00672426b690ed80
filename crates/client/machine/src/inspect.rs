//! `machine inspect`, with docker-machine's field names.

use crate::Name;
use crate::store::{Machine, Store};
use clap::Args;
use client::{Result, Tls};
use console::inspect::InspectFormat;
use console::session::Session;
use console::template::{Missing, Template, unescape};
use serde_json::{Value, json};

/// The version of docker-machine's output that has these fields.
const CONFIG_VERSION: u32 = 3;

#[derive(Debug, Clone, Args)]
pub(crate) struct InspectArgs {
    #[command(flatten)]
    machine: Name,
    #[command(flatten)]
    format: InspectFormat,
}

pub(crate) fn run(session: &mut Session, store: &Store, args: &InspectArgs) -> Result<()> {
    let details = details(&store.read(&args.machine.name)?);
    session
        .console
        .verbatim(match args.format.format.as_deref() {
            None | Some("") => format!("{details:#}"),
            Some("json") => details.to_string(),
            Some(text) => Template::parse(&unescape(text))?.render(&details, Missing::Empty)?,
        })
}

fn details(machine: &Machine) -> Value {
    let (login, tls) = (machine.driver.login(), Tls::found_in(&machine.directory));
    let path = |path: Option<&std::path::Path>| {
        path.map(|it| it.display().to_string()).unwrap_or_default()
    };
    let mut details = json!({
        "ConfigVersion": CONFIG_VERSION,
        "Name": machine.name,
        "DriverName": machine.driver.name(),
        "Driver": {
            "MachineName": machine.name,
            "IPAddress": machine.driver.address(),
            "URL": machine.driver.url(),
            "SSHUser": login.map_or("", |login| &login.user),
            "SSHPort": login.map_or(0, |login| login.port()),
            "SSHKeyPath": path(login.and_then(|login| login.key.as_deref())),
            "StorePath": path(machine.directory.ancestors().nth(2)),
        },
        "HostOptions": {
            "EngineOptions": machine.engine,
            "SwarmOptions": {"IsSwarm": !machine.node.is_empty(), "Name": machine.swarm, "NodeID": machine.node},
            "AuthOptions": {
                "StorePath": path(Some(&machine.directory)),
                "CaCertPath": path(tls.authority.as_deref()),
                "ClientCertPath": path(tls.certificate.as_deref()),
                "ClientKeyPath": path(tls.key.as_deref()),
            },
        },
    });
    if let Some(vm) = machine.driver.vm() {
        for (name, value) in [
            ("PrivateIPAddress", json!(vm.private_address())),
            ("Image", json!(vm.image)),
            ("CPU", json!(vm.cpus)),
            ("Memory", json!(vm.memory)),
            ("DiskSize", json!(vm.disk_size)),
            ("Ports", json!(vm.ports)),
        ] {
            details["Driver"][name] = value;
        }
    }
    details
}
