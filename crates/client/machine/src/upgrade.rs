//! `machine upgrade`: one host at a time, managers first, and no further than the first host that is not healthy.

use crate::daemon::{Daemon, await_health, await_other_managers};
use crate::install::{Binary, Facts, PROBE, install};
use crate::progress::{Patience, Progress};
use crate::store::{Machine, Store};
use crate::{Names, failed};
use clap::Args;
use client::{Error, Result};
use console::session::Session;
use futures_util::future::join_all;

#[derive(Debug, Clone, Args)]
pub(crate) struct UpgradeArgs {
    #[command(flatten)]
    machines: Names,
    #[command(flatten)]
    binary: Binary,
    #[command(flatten)]
    patience: Patience,
}

pub(crate) async fn run(session: &mut Session, store: &Store, args: &UpgradeArgs) -> Result<()> {
    let mut machines = store.read_all(&args.machines.names)?;
    let is_alone = machines.len() == 1;
    if !is_alone {
        for machine in machines.extract_if(.., |machine| machine.driver.login().is_none()) {
            session.console.line_err(format!(
                "Skipping {}, whose driver has no SSH login.",
                machine.name
            ));
        }
    }
    let _locks = machines
        .iter()
        .map(|machine| store.lock(&machine.name))
        .collect::<Result<Vec<_>>>()?;
    // An upgrade may be the repair, so a machine that is named alone need not respond.
    if !is_alone {
        machines = managers_first(machines).await?;
        // A bad archive for the last host's architecture must not leave the swarm with two versions.
        if args.binary.archive.is_some() {
            for machine in &machines {
                let facts = Facts(machine.login()?.run(PROBE).await?);
                args.binary.check_file(facts.get("architecture"))?;
            }
        }
    }
    for (at, machine) in machines.iter().enumerate() {
        let progress = &mut Progress::new(&mut session.console, &machine.name, args.patience);
        if let Err(err) = upgrade(progress, store, machine, &args.binary, is_alone).await {
            let rest: Vec<&str> = machines[at + 1..]
                .iter()
                .map(|it| it.name.as_str())
                .collect();
            let rest = if rest.is_empty() {
                String::new()
            } else {
                format!("\nNot upgraded: {}", rest.join(", "))
            };
            return Err(failed(format!(
                "The upgrade stopped at {}: {err}{rest}",
                machine.name
            )));
        }
    }
    Ok(())
}

/// Sorts the machines by the roles that their daemons report.
async fn managers_first(machines: Vec<Machine>) -> Result<Vec<Machine>> {
    let daemons = join_all(machines.iter().map(Daemon::connect)).await;
    let mut sorted = Vec::new();
    for (machine, daemon) in machines.into_iter().zip(daemons) {
        let name = &machine.name;
        let is_manager =
            daemon.and_then(|daemon| daemon.check_state(name).map(|()| daemon.is_manager()));
        let is_manager = is_manager.map_err(|err: Error| {
            failed(format!("Nothing was upgraded, because {name} is not healthy: {err}\nRepair it, leave it out, or upgrade it alone."))
        })?;
        sorted.push((is_manager, machine));
    }
    sorted.sort_by_key(|(is_manager, _)| !is_manager);
    Ok(sorted.into_iter().map(|(_, machine)| machine).collect())
}

async fn upgrade(
    progress: &mut Progress<'_>,
    store: &Store,
    machine: &Machine,
    binary: &Binary,
    is_alone: bool,
) -> Result<()> {
    let login = machine.login()?;
    machine.check_running()?;
    progress.step("Checking the host...")?;
    let facts = Facts(login.run(PROBE).await?);
    binary.check(&facts)?;
    if !is_alone {
        await_health(progress, store, machine).await?;
    }
    await_other_managers(progress, machine).await?;
    let is_restarted = install(progress, machine, &facts, binary, "").await?;
    let version = await_health(progress, store, machine)
        .await?
        .info
        .server_version;
    progress.step(&format!(
        "{} {version}.",
        if is_restarted {
            "Upgraded to"
        } else {
            "Already at"
        }
    ))
}
