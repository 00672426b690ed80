//! Installs the binary and the package's units on a host, and starts its daemon.

mod archive;
mod binary;
mod facts;
mod options;

pub(crate) use binary::Binary;
pub(crate) use facts::{Facts, PROBE};
pub(crate) use options::EngineOptions;

use crate::progress::Progress;
use crate::ssh::Login;
use crate::store::Machine;
use client::Result;
use notation::words::quote;

/// Returns a name and the text of a file of the package.
macro_rules! packaged {
    ($name:literal) => {
        (
            $name,
            include_str!(concat!("../../../../../scripts/lib/package/", $name)),
        )
    };
}

const UNITS: [(&str, &str); 3] = [
    packaged!("starling.service"),
    packaged!("starling.socket"),
    packaged!("starling-docker.socket"),
];
const POSTINST: &str = packaged!("postinst").1;
const DOCKER_NAMES: &str = packaged!("docker-names").1;
const NEEDRESTART: &str = packaged!("needrestart.conf").1;
const START: &str = include_str!("start.sh");
const INSTALL: &str = include_str!("install.sh");

/// Brings the host to this binary and the machine's options, and returns whether that needed a restart of the daemon.
/// Containers keep running. An empty `hostname` keeps the host's name.
pub(crate) async fn install(
    progress: &mut Progress<'_>,
    machine: &Machine,
    facts: &Facts,
    binary: &Binary,
    hostname: &str,
) -> Result<bool> {
    let login = machine.login()?;
    let upload = binary.upload(progress, login, facts).await?;
    if !hostname.is_empty() {
        progress.step(&format!("Setting the hostname to {hostname}..."))?;
    }
    progress.step("Installing and starting the daemon...")?;
    let variables = [
        ("upload", upload.as_deref().unwrap_or_default()),
        ("hostname", hostname),
        ("user", &login.user),
        ("flags", &machine.engine.flags()),
        ("launcher_text", &machine.engine.launcher()),
        ("docker_names_text", DOCKER_NAMES),
        ("needrestart_text", NEEDRESTART),
    ];
    let said = Facts(login.run_as_root(&script(&variables)).await?);
    login.reconnect().await;
    if !facts.has("systemd") {
        let docker = if facts.has("dockerd") {
            ""
        } else {
            " -H unix:///run/docker.sock"
        };
        progress.warn(&format!("the host has no systemd, so nothing restarts the daemon after a crash or a reboot: have its init system run 'sh /etc/starling/machine.sh -H unix:///run/starling.sock{docker}'"));
    }
    Ok(said.has("restarted"))
}

fn script(variables: &[(&str, &str)]) -> String {
    let variables = variables
        .iter()
        .map(|(name, value)| format!("{name}={}\n", quote(value)));
    let units = UNITS
        .map(|(name, text)| format!("put 644 /usr/lib/systemd/system/{name} {}\n", quote(text)));
    let (variables, units, postinst) = (
        variables.collect::<String>(),
        units.concat(),
        quote(POSTINST),
    );
    format!(
        "{variables}put_units() {{\n{units}}}\npostinst() {{ STARLING_VALIDATED=yes sh -c {postinst} postinst \"$@\" 9>&-; }}\n{START}{INSTALL}"
    )
}

/// The script that reboots a host in order.
pub(crate) fn reboot_script() -> String {
    format!("{START}reboot_host")
}

/// Starts the daemon unless it is running.
pub(crate) async fn start_daemon(login: &Login) -> Result<()> {
    login.run_as_root(&format!("{START}start_daemon")).await?;
    Ok(())
}
