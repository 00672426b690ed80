//! `machine start`, `stop` and `restart`.

use crate::daemon::{await_health, await_other_managers};
use crate::driver::Driver;
use crate::install::start_daemon;
use crate::progress::{Patience, Progress};
use crate::ssh::Failure;
use crate::store::{Machine, Store};
use crate::{Names, failed};
use clap::Args;
use client::Result;
use commands::session::Session;

/// Prints an ID that changes with each boot.
const BOOT_ID: &str = "tail -n 1 /proc/sys/kernel/random/boot_id";

#[derive(Debug, Clone, Args)]
pub(crate) struct RestartArgs {
    #[command(flatten)]
    machines: Names,
    #[command(flatten)]
    patience: Patience,
}

/// Runs `start` or `stop`. As in docker-machine, a host that could not be started again is not stopped either.
pub(crate) async fn switch(
    session: &mut Session,
    store: &Store,
    names: &[String],
    verb: &str,
) -> Result<()> {
    let switch = async |_: &mut Session, name: &str| match store.read(name)?.driver {
        driver @ (Driver::Generic(_) | Driver::None { .. }) => Err(failed(format!(
            "{} driver does not support {verb}: it cannot switch the power of {name}",
            driver.name()
        ))),
    };
    session.each(names, switch).await
}

/// Reboots each machine once the one before it is healthy again.
pub(crate) async fn restart(
    session: &mut Session,
    store: &Store,
    args: &RestartArgs,
) -> Result<()> {
    let machines = store.read_all(&args.machines.names)?;
    machines
        .iter()
        .try_for_each(|machine| machine.login().map(drop))?;
    for machine in &machines {
        let name = &machine.name;
        session.console.line(format!("Restarting {name:?}..."))?;
        let progress = &mut Progress::new(&mut session.console, name, args.patience);
        let rebooted = reboot(progress, store, machine).await;
        rebooted.map_err(|err| failed(format!("The restart stopped at {name}: {err}")))?;
    }
    Ok(())
}

async fn reboot(progress: &mut Progress<'_>, store: &Store, machine: &Machine) -> Result<()> {
    let (_lock, login) = (store.lock(&machine.name)?, machine.login()?);
    let boot =
        async || -> Result<_> { Ok(login.run(BOOT_ID).await?.lines().last().map(str::to_owned)) };
    let before = boot().await?;
    await_other_managers(progress, machine).await?;
    // The shutdown may close the connection before the command has ended.
    if let Err(refused @ Failure::Command(_)) = login.run_as_root("reboot").await {
        return Err(refused.into());
    }
    let has_booted = async || match boot().await? == before {
        true => Err(failed("it has not shut down")),
        false => Ok(()),
    };
    progress.until("it has booted", has_booted).await?;
    start_daemon(login).await?;
    await_health(progress, store, machine).await.map(drop)
}
