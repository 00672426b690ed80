//! `machine start`, `stop`, `kill` and `restart`.

use crate::daemon::{Daemon, await_health, await_other_managers, is_reachable};
use crate::install::{reboot_script, start_daemon};
use crate::progress::{Patience, Progress, in_time};
use crate::qemu::{self, Vm, process};
use crate::ssh::Failure;
use crate::store::{Machine, Store};
use crate::{Names, failed};
use api_types::swarm::Node;
use clap::Args;
use client::{Error, Result};
use console::session::Session;
use std::fs::File;

/// Prints an ID that changes with each boot.
const BOOT_ID: &str = "tail -n 1 /proc/sys/kernel/random/boot_id";

#[derive(Debug, Clone, Args)]
pub(crate) struct PowerArgs {
    #[command(flatten)]
    machines: Names,
    #[command(flatten)]
    patience: Patience,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct StopArgs {
    #[command(flatten)]
    power: PowerArgs,
    /// Stop a manager even if the remaining nodes lose their quorum
    #[arg(short, long)]
    force: bool,
}

/// Reads the named machines, which must all be virtual. As in docker-machine, a host that could not be started again is not
/// stopped either.
fn read_virtual(store: &Store, names: &[String], verb: &str) -> Result<Vec<(Machine, Vm)>> {
    let with_vm = |machine: Machine| match machine.driver.vm().cloned() {
        Some(vm) => Ok((machine, vm)),
        None => Err(failed(format!(
            "{} driver does not support {verb}: it cannot switch the power of {}",
            machine.driver.name(),
            machine.name
        ))),
    };
    store.read_all(names)?.into_iter().map(with_vm).collect()
}

fn lock_all(store: &Store, machines: &[(Machine, Vm)]) -> Result<Vec<File>> {
    let names = machines.iter().map(|(machine, _)| &machine.name);
    names.map(|name| store.lock(name)).collect()
}

/// Starts all machines, and then waits for their daemons. It does not wait for their swarm, which may need further machines.
pub(crate) async fn start(session: &mut Session, store: &Store, args: &PowerArgs) -> Result<()> {
    let machines = read_virtual(store, &args.machines.names, "start")?;
    let _locks = lock_all(store, &machines)?;
    for (machine, vm) in &machines {
        let name = &machine.name;
        session.console.line(format!("Starting {name:?}..."))?;
        let progress = &mut Progress::new(&mut session.console, name, args.patience);
        qemu::power_on(progress, store, machine, vm).map_err(error_of("starting", name))?;
    }
    for (machine, vm) in &machines {
        let name = &machine.name;
        let progress = &mut Progress::new(&mut session.console, name, args.patience);
        let started = await_daemon(progress, machine, vm).await;
        started.map_err(error_of("starting", name))?;
        session
            .console
            .line(format!("Machine {name:?} was started."))?;
    }
    Ok(())
}

fn error_of(action: &str, name: &str) -> impl FnOnce(Error) -> Error {
    move |err| failed(format!("Error {action} {name}: {err}"))
}

async fn await_daemon(progress: &mut Progress<'_>, machine: &Machine, vm: &Vm) -> Result<()> {
    qemu::await_login(progress, machine, vm).await?;
    if !machine.is_complete {
        progress.warn("'machine create' has not finished: repeat it");
        return Ok(());
    }
    let responds = async || Daemon::connect(machine).await.map(drop);
    progress.until("the daemon responds", responds).await
}

/// Shuts all machines down at the same time, so that none waits for tasks to start on the next.
pub(crate) async fn stop(session: &mut Session, store: &Store, args: &StopArgs) -> Result<()> {
    let machines = read_virtual(store, &args.power.machines.names, "stop")?;
    let _locks = lock_all(store, &machines)?;
    if !args.force {
        check_quorums(store, &machines).await?;
    }
    // A machine that is still booting ignores the button, so it is pressed at each check.
    let press = async |machine: &Machine| -> Result<()> {
        if machine.is_powered_off()? {
            return Ok(());
        }
        let pressed = process::press_power_button(&machine.directory).await;
        pressed.map_err(Error::file("cannot reach its QEMU"))?;
        Err(failed("it is still running"))
    };
    for (machine, _) in &machines {
        session
            .console
            .line(format!("Stopping {:?}...", machine.name))?;
        // The wait below reports the outcome.
        let _ = in_time(press(machine)).await;
    }
    for (machine, _) in &machines {
        let name = &machine.name;
        let progress = &mut Progress::new(&mut session.console, name, args.power.patience);
        let stopped = progress.quietly("it has shut down", async || press(machine).await);
        stopped.await.map_err(|err| {
            failed(format!(
                "Error stopping {name}: {err}\n'machine kill {name}' cuts its power."
            ))
        })?;
        session
            .console
            .line(format!("Machine {name:?} was stopped."))?;
    }
    Ok(())
}

/// Fails if a swarm would lose its quorum. A daemon that cannot list the nodes has none to lose.
async fn check_quorums(store: &Store, machines: &[(Machine, Vm)]) -> Result<()> {
    let (mut swarms, mut stopping) = (Vec::new(), Vec::new());
    for (machine, _) in machines {
        let Ok(daemon) = Daemon::connect(machine).await else {
            stopping.push(machine.node.clone());
            continue;
        };
        stopping.push(daemon.info.swarm.node_id.clone());
        if daemon.is_manager() {
            swarms.extend(in_time(daemon.nodes()).await.map(|it| (&machine.name, it)));
        }
    }
    // The swarm takes some seconds to notice a machine that has stopped.
    let mut stopped = Vec::new();
    for machine in store.others("")? {
        if machine.is_powered_off()? {
            stopped.push(machine.node);
        }
    }
    for (name, nodes) in swarms {
        if let Some(node) = left_without_quorum(&nodes, &stopped, &stopping) {
            return Err(failed(format!(
                "Nothing was stopped, because the swarm of {name} would lose its quorum while node {} runs: stop all its machines in one command, or use --force",
                node.description.hostname
            )));
        }
    }
    Ok(())
}

/// Returns a node that keeps running, if its swarm has a quorum now and none without the `stopping` nodes.
fn left_without_quorum<'a>(
    nodes: &'a [Node],
    stopped: &[String],
    stopping: &[String],
) -> Option<&'a Node> {
    let has_quorum = |gone: &[String]| {
        let managers = nodes.iter().filter(|node| node.manager_status.is_some());
        let votes = |node: &&Node| is_reachable(node) && !gone.contains(&node.id);
        2 * managers.clone().filter(votes).count() > managers.count()
    };
    let gone = [stopped, stopping].concat();
    let runs = |node: &&Node| node.status.state != "down" && !gone.contains(&node.id);
    let is_lost = has_quorum(stopped) && !has_quorum(&gone);
    nodes.iter().find(runs).filter(|_| is_lost)
}

/// Takes no lock, since it is the way out of a command that waits for a machine that hangs.
pub(crate) async fn kill(session: &mut Session, store: &Store, names: &[String]) -> Result<()> {
    for (machine, _) in read_virtual(store, names, "kill")? {
        let name = &machine.name;
        session.console.line(format!("Killing {name:?}..."))?;
        let killed = process::kill(&machine.directory).await;
        killed.map_err(error_of("killing", name))?;
        session
            .console
            .line(format!("Machine {name:?} was killed."))?;
    }
    Ok(())
}

/// Reboots each machine once the one before it is healthy again.
pub(crate) async fn restart(session: &mut Session, store: &Store, args: &PowerArgs) -> Result<()> {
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
    if let Some(vm) = machine.driver.vm()
        && machine.is_powered_off()?
    {
        qemu::power_on(progress, store, machine, vm)?;
        return await_daemon(progress, machine, vm).await;
    }
    let boot =
        async || -> Result<_> { Ok(login.run(BOOT_ID).await?.lines().last().map(str::to_owned)) };
    let before = boot().await?;
    await_other_managers(progress, machine).await?;
    // The shutdown may close the connection before the command has ended.
    if let Err(refused @ Failure::Command(_)) = login.run_as_root(&reboot_script()).await {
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_stop_keeps_the_quorum_or_ends_the_whole_swarm() {
        let nodes = ["m1", "m2", "m3", "w1"].map(|id| {
            let manager = id
                .starts_with('m')
                .then(|| json!({"Reachability": "reachable"}));
            let node = json!({"ID": id, "Status": {"State": "ready"}, "ManagerStatus": manager});
            serde_json::from_value::<Node>(node).unwrap()
        });
        let ids = |line: &str| -> Vec<String> { line.split(' ').map(String::from).collect() };
        for (stopped, stopping, left) in [
            ("", "m1 w1", None),
            ("", "m1 m2", Some("m3")),
            ("m1", "m2", Some("m3")),
            ("", "m1 m2 m3", Some("w1")),
            ("w1", "m1 m2 m3", None),
            ("m1 m2", "m3", None),
        ] {
            let node = left_without_quorum(&nodes, &ids(stopped), &ids(stopping));
            assert_eq!(node.map(|it| it.id.as_str()), left, "{stopped}/{stopping}");
        }
    }
}
