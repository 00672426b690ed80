//! `machine rm`: drains and demotes a node, takes it out of its swarm, and forgets the machine.

use crate::daemon::{Daemon, is_reachable, manager_of, other_managers};
use crate::progress::{Patience, Progress};
use crate::store::{Machine, Store};
use crate::{Contexts, failed, images, qemu};
use api_types::Filters;
use api_types::starling::{Change, Drain};
use api_types::swarm::{Node, NodeSpec};
use api_types::task::Task;
use api_types::task::ended;
use api_types::volume::VolumeList;
use clap::Args;
use client::{Error, Result};
use console::confirm::confirmed;
use console::session::{Session, object};
use std::time::{Duration, Instant};

const FORCE: (&str, &str) = ("force", "1");
/// How long no task may leave the node before the rest are evicted. A successor has a minute to listen.
const MOVE_LIMIT: Duration = Duration::from_secs(90);
const DISK_WARNING: &str = "its disk is deleted, with all images and volumes";

#[derive(Debug, Clone, Args)]
pub(crate) struct RmArgs {
    /// Machine names
    #[arg(required = true, value_name = "MACHINE")]
    names: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Also remove a machine that does not respond, and forget it despite errors; implies -y
    #[arg(short, long)]
    force: bool,
    /// Only forget the machine, and leave its host and its swarm unchanged
    #[arg(long)]
    forget: bool,
    #[command(flatten)]
    patience: Patience,
}

/// A machine's place in its swarm.
enum Membership {
    /// It is in no swarm.
    Outside,
    /// It has a node that another machine manages. `own` is absent if its daemon does not respond.
    Managed {
        own: Option<Box<Daemon>>,
        manager: Daemon,
    },
    /// It is a manager, and no other machine is one.
    OnlyManager(Daemon),
}

pub(crate) async fn run(
    session: &mut Session,
    store: &Store,
    contexts: &dyn Contexts,
    args: &RmArgs,
) -> Result<()> {
    let mut machines = Vec::new();
    for name in &args.names {
        match store.read(name) {
            // Its record cannot be read, so nothing is known about its host.
            Err(_) if args.force && store.names()?.contains(name) => {
                let _lock = store.lock(name)?;
                if qemu::has_disk(&store.root.join(name))? {
                    if args.forget {
                        return Err(cannot_forget(name));
                    }
                    Progress::new(&mut session.console, name, args.patience).warn(DISK_WARNING);
                }
                forget(session, store, contexts, name).await?
            }
            machine => machines.push(machine?.name),
        }
    }
    let mut machines = store.read_all(&machines)?;
    let is_virtual = |machine: &&Machine| machine.driver.vm().is_some();
    if let Some(machine) = machines.iter().find(is_virtual).filter(|_| args.forget) {
        return Err(cannot_forget(&machine.name));
    }
    let _locks = machines
        .iter()
        .map(|machine| store.lock(&machine.name))
        .collect::<Result<Vec<_>>>()?;
    let leaves = |machine: &Machine| !args.forget && machine.driver.login().is_some();
    let mut managers = Vec::new();
    let mut swarms = Vec::new();
    for machine in machines.iter_mut().filter(|machine| leaves(machine)) {
        let progress = &mut Progress::new(&mut session.console, &machine.name, args.patience);
        match survey(progress, store, machine, args.force).await {
            Ok(nodes)
                if nodes
                    .iter()
                    .any(|node| node.id == machine.node && is_manager(node)) =>
            {
                managers.push(machine.name.clone());
                swarms.push(nodes);
            }
            Ok(_) => {}
            Err(err) if args.force => progress.warn(&err.to_string()),
            Err(err) => return Err(refusal(&machine.name, &err)),
        }
    }
    let removed: Vec<&str> = machines
        .iter()
        .map(|machine| machine.node.as_str())
        .collect();
    for (name, nodes) in managers.iter().zip(&swarms) {
        match ends_swarm(nodes, &removed) {
            Ok(true) => Progress::new(&mut session.console, name, args.patience)
                .warn("no manager remains: the swarm's services, secrets and configs are erased"),
            Err(err) if !args.force => return Err(refusal(name, &err)),
            Ok(false) | Err(_) => {}
        }
    }
    for machine in machines.iter().filter(is_virtual) {
        Progress::new(&mut session.console, &machine.name, args.patience).warn(DISK_WARNING);
    }
    let question = format!("About to remove {}", args.names.join(", "));
    if !args.yes && !args.force && !confirmed(session, &question)? {
        return Err(failed("Nothing was removed."));
    }
    // Workers need a manager to be drained, and the quorum needs the reachable managers until the others are gone.
    machines.sort_by_key(|machine| {
        let mut nodes = swarms.iter().flatten();
        (
            managers.contains(&machine.name),
            nodes.any(|node| node.id == machine.node && is_reachable(node)),
        )
    });
    for machine in &mut machines {
        if leaves(machine) {
            let progress = &mut Progress::new(&mut session.console, &machine.name, args.patience);
            match take_out(progress, store, machine, args.force).await {
                Ok(()) => {}
                Err(err) if args.force => {
                    progress.warn(&format!("it may still be in its swarm: {err}"))
                }
                Err(err) => return Err(refusal(&machine.name, &err)),
            }
        }
        forget(session, store, contexts, &machine.name).await?;
    }
    Ok(())
}

async fn forget(
    session: &mut Session,
    store: &Store,
    contexts: &dyn Contexts,
    name: &str,
) -> Result<()> {
    // The record may be unreadable, so the driver is not asked.
    qemu::process::kill(&store.root.join(name)).await?;
    if contexts.remove(name)? {
        session.console.line_err(format!(
            "WARNING: {name} was the current context, so commands now go to \"default\", which is this computer: choose another with 'starling context use NAME'"
        ));
    }
    store.remove(name)?;
    session.console.line(format!("Successfully removed {name}"))
}

fn cannot_forget(name: &str) -> Error {
    Error::usage(format!(
        "--forget cannot keep the virtual machine {name}: omit the flag to delete it"
    ))
}

fn refusal(name: &str, err: &Error) -> Error {
    failed(format!(
        "Error removing {name}: {err}\nRepeat the command to continue. --force continues despite errors, and --forget only forgets an existing host."
    ))
}

fn is_manager(node: &Node) -> bool {
    node.spec.role == "manager" || node.manager_status.is_some()
}

/// Returns whether no node remains. Fails if only workers would.
fn ends_swarm(nodes: &[Node], removed: &[&str]) -> Result<bool> {
    let mut remaining = nodes
        .iter()
        .filter(|node| !removed.contains(&node.id.as_str()));
    match remaining.clone().next() {
        None => Ok(true),
        Some(_) if remaining.any(is_manager) => Ok(false),
        Some(worker) => Err(only_manager(worker)),
    }
}

/// Fails if the node is a manager whose demotion would be refused.
fn check_quorum(nodes: &[Node], id: &str) -> Result<()> {
    let votes = nodes
        .iter()
        .any(|node| node.id == id && node.manager_status.is_some());
    let (reachable, silent): (Vec<_>, Vec<_>) =
        other_managers(nodes, id).partition(|node| is_reachable(node));
    match silent.first() {
        Some(node) if votes && reachable.len() <= silent.len() => Err(failed(format!(
            "manager {} is not reachable: repair or remove it first",
            node.description.hostname
        ))),
        _ => Ok(()),
    }
}

fn only_manager(other: &Node) -> Error {
    failed(format!(
        "no other machine is a manager of its swarm, which still has the node {}: make another machine a manager with 'node promote', or remove the other nodes first",
        other.description.hostname
    ))
}

/// Finds the machine's node, and records its ID, which the host forgets when it leaves.
async fn membership(
    progress: &mut Progress<'_>,
    store: &Store,
    machine: &mut Machine,
    force: bool,
) -> Result<Membership> {
    let own = Daemon::connect(machine).await;
    let own = match own.and_then(|own| own.check_state(&machine.name).map(|()| own)) {
        Ok(own) => Some(own),
        Err(_) if force && !machine.node.is_empty() => None,
        // Its installation failed, so it cannot have joined.
        Err(_) if !machine.is_complete && machine.node.is_empty() && is_bare(machine).await => None,
        Err(err) => return Err(err),
    };
    if let Some(own) = own.as_ref().filter(|own| own.is_member()) {
        machine.node.clone_from(&own.info.swarm.node_id);
        machine.save()?;
    }
    if machine.node.is_empty() {
        return Ok(Membership::Outside);
    }
    let find = async || manager_of(store, machine, &machine.node).await;
    let manager = match find().await {
        // The removal of the previous machine may have caused an election.
        Err(_) if !force => progress.until("its managers respond", find).await?,
        found => found?,
    };
    match (own, manager) {
        (own, Some(manager)) => Ok(Membership::Managed {
            own: own.map(Box::new),
            manager,
        }),
        (Some(own), None) if !own.is_member() => Ok(Membership::Outside),
        (Some(own), None) if own.is_manager() => Ok(Membership::OnlyManager(own)),
        _ => Err(failed(
            "no machine is a manager of its swarm: add one with 'machine create --driver none'",
        )),
    }
}

/// Whether the host responds and has no Starling, or has never responded.
async fn is_bare(machine: &Machine) -> bool {
    if machine.driver.vm().is_some() && matches!(qemu::has_booted(machine), Ok(false)) {
        return true;
    }
    match machine.driver.login() {
        Some(login) => login.run("[ ! -e /usr/bin/starling ]").await.is_ok(),
        None => false,
    }
}

/// Warns of what the swarm loses with this machine, and returns all nodes of that swarm.
async fn survey(
    progress: &mut Progress<'_>,
    store: &Store,
    machine: &mut Machine,
    force: bool,
) -> Result<Vec<Node>> {
    let manager = match membership(progress, store, machine, force).await? {
        Membership::Outside => return Ok(Vec::new()),
        Membership::Managed { manager, .. } | Membership::OnlyManager(manager) => manager,
    };
    let read = async || {
        let volumes: VolumeList = manager.client.get("/volumes", &[("claims", "1")]).await?;
        let knows_claims = !["0.1.", "0.2."]
            .iter()
            .any(|old| manager.info.server_version.starts_with(old));
        let ours = match volumes.starling {
            Some(ours) => ours,
            None if knows_claims => return Err(failed("the swarm has no leader")),
            None => Default::default(),
        };
        let images = images::last_copies(&manager, &machine.node).await?;
        Ok((manager.nodes().await?, ours, images))
    };
    let (nodes, ours, last_copies) = progress
        .until("the swarm reports what is on it", read)
        .await?;
    let fate = match machine.driver.vm() {
        Some(_) => "is deleted",
        None => "stays there",
    };
    for claim in ours
        .claims
        .iter()
        .filter(|claim| claim.node_id == machine.node)
    {
        let (volume, service) = (&claim.volume, &claim.service);
        progress.warn(&format!(
            "volume {volume} of service {service} is on it: the data {fate}, and the tasks wait until you import the volume or give it up; to keep using it, run 'volume move' first"
        ));
    }
    let copies = ours.copies.iter().filter(|it| it.node_id == machine.node);
    for copy in copies.filter(|it| it.state != "claimed") {
        let (state, name) = (&copy.state, &copy.name);
        // The managers would refuse to remove its node only after it has left.
        if state == "unclaimed" && !force {
            return Err(failed(format!(
                "its copy of volume {name} may be the current one: choose a copy with 'starling volume use {name} HOST', or remove this one with 'starling volume rm --node NODE {name}'"
            )));
        }
        progress.warn(&format!(
            "the {state} copy {name} is on it: the data {fate}; to save it, run 'volume export --node' first"
        ));
    }
    for image in last_copies.iter().filter(|_| nodes.len() > 1) {
        progress.warn(&images::warning(image));
    }
    Ok(nodes)
}

async fn take_out(
    progress: &mut Progress<'_>,
    store: &Store,
    machine: &mut Machine,
    force: bool,
) -> Result<()> {
    let (own, manager) = match membership(progress, store, machine, force).await? {
        Membership::Outside => return Ok(()),
        Membership::OnlyManager(own) => {
            let nodes = progress
                .until("its swarm responds", async || own.nodes().await)
                .await?;
            return match nodes.iter().find(|node| node.id != machine.node) {
                Some(other) => Err(only_manager(other)),
                None => leave(progress, &own).await,
            };
        }
        Membership::Managed { own, manager } => (own, manager),
    };
    let id = &machine.node;
    // A drain stops tasks, so it starts only if the demotion can follow.
    let spare = async || check_quorum(&manager.nodes().await?, id);
    progress.until("the quorum holds without it", spare).await?;
    let mut fewest = (usize::MAX, Instant::now());
    let drain = async || {
        let node = change(&manager, id, |spec| spec.availability = "drain".into()).await?;
        // The tasks of a silent node never report their end.
        if own.as_deref().is_some_and(Daemon::is_member) && node.status.state != "down" {
            check_no_tasks(&manager, id, &mut fewest).await?;
            images::check_copied(&manager, id).await?;
        }
        Ok(is_manager(&node))
    };
    if progress.until("it is drained", drain).await? {
        let demote = async || match change(&manager, id, |spec| spec.role = "worker".into())
            .await?
            .manager_status
        {
            Some(_) => Err(failed("it is still a member of the Raft group")),
            None => Ok(()),
        };
        progress.until("it is demoted", demote).await?;
    }
    if let Some(own) = own.as_ref().filter(|own| own.is_member()) {
        leave(progress, own).await?;
    }
    let path = object("/nodes", id, "")?;
    let delete = async || match manager.client.delete(&path, &[FORCE]).await {
        Err(err) if !err.is_not_found() => Err(err),
        _ => Ok(()),
    };
    progress.until("its node is removed", delete).await
}

async fn leave(progress: &mut Progress<'_>, own: &Daemon) -> Result<()> {
    progress.step("Leaving the swarm...")?;
    own.client
        .post("/swarm/leave", &[FORCE], None::<&()>)
        .await
        .map(drop)
}

/// Updates a node's spec unless it is as wanted, and returns the node as it was before.
async fn change(manager: &Daemon, id: &str, edit: impl FnOnce(&mut NodeSpec)) -> Result<Node> {
    let node = manager.node(id).await?;
    let mut spec = node.spec.clone();
    edit(&mut spec);
    if spec != node.spec {
        let (path, version) = (
            object("/nodes", id, "/update")?,
            node.version.index.to_string(),
        );
        manager
            .client
            .post(&path, &[("version", &version)], Some(&spec))
            .await?;
    }
    Ok(node)
}

async fn tasks_of(manager: &Daemon, filter: &str, values: &[&str]) -> Result<Vec<Task>> {
    let mut filters = Filters::new();
    for value in values {
        filters.add(filter, *value);
    }
    let filters = filters.to_json();
    manager.client.get("/tasks", &[("filters", &filters)]).await
}

/// Evicts the node's tasks once only those are left that no other node takes, or none has left for a while, because the
/// machine goes away anyway. `fewest` has the fewest tasks so far, and since when.
async fn check_no_tasks(manager: &Daemon, id: &str, fewest: &mut (usize, Instant)) -> Result<()> {
    let mut left = tasks_of(manager, "node", &[id]).await?;
    left.retain(|task| !ended(&task.status.state));
    if left.len() < fewest.0 {
        *fewest = (left.len(), Instant::now());
    }
    if !left.is_empty() {
        let waiting = tasks_of(manager, "desired-state", &["ready", "running"]).await?;
        let stays = |old: &Task| {
            waiting.iter().any(|new| {
                (&new.service_id, new.slot) == (&old.service_id, old.slot)
                    && new.status.state == "pending"
                    && !new.status.err.is_empty()
            })
        };
        if left.iter().all(stays) || fewest.1.elapsed() >= MOVE_LIMIT {
            let evict = |spec: &mut NodeSpec| {
                spec.starling.get_or_insert_default().drain = Change::Set(Drain {
                    parallelism: 0,
                    order: "stop-first".into(),
                });
            };
            change(manager, id, evict).await?;
        }
    }
    match left.len() {
        0 => Ok(()),
        count => Err(failed(format!("tasks left: {count}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use console::Console;
    use serde_json::json;
    use std::io;

    struct NoContexts;

    impl Contexts for NoContexts {
        fn link(&self, _: &str, _: Vec<api_types::managers::ManagerEndpoint>) -> Result<()> {
            Ok(())
        }
        fn check(&self, _: &str) -> Result<()> {
            Ok(())
        }
        fn save(&self, _: &str, _: &client::Host) -> Result<()> {
            Ok(())
        }
        fn remove(&self, _: &str) -> Result<bool> {
            Ok(false)
        }
        fn choose(&self, _: &str) -> Result<bool> {
            Ok(true)
        }
    }

    #[tokio::test]
    async fn a_disk_is_not_deleted_in_doubt() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(Some(directory.path().into())).unwrap();
        let mut session = Session {
            client: client::Client::new(client::Host::parse("/nowhere").unwrap(), None),
            console: Console::new(io::sink(), io::sink()),
            config: None,
        };
        let mut rm = async |name: &str, force, forget| {
            let args = RmArgs {
                names: vec![name.into()],
                yes: true,
                force,
                forget,
                patience: Patience::ONE_MINUTE,
            };
            let removed = run(&mut session, &store, &NoContexts, &args).await;
            removed.map_err(|err| err.to_string())
        };
        // Each case has its own machine, since a child process of another test may briefly inherit a lock.
        let add = |name, is_readable| {
            let driver = crate::driver::Driver::Qemu(qemu::QemuFlags::default().vm(None));
            let mut machine = store.draft(name, driver).unwrap();
            disk::create_private_dir(&machine.directory).unwrap();
            machine.write("disk.qcow2", "").unwrap();
            machine.is_complete = true;
            match is_readable {
                true => machine.save().unwrap(),
                false => machine.write("config.json", "{").unwrap(),
            }
            machine.directory.join("disk.qcow2")
        };
        let disks = [
            add("stopped", true),
            add("kept", false),
            add("locked", false),
            add("gone", false),
        ];
        let _lock = store.lock("locked").unwrap();
        for (name, force, forget, why) in [
            ("stopped", false, false, "machine start stopped"),
            ("kept", true, true, "--forget cannot keep"),
            ("locked", true, false, "another command"),
        ] {
            let refusal = rm(name, force, forget).await.unwrap_err();
            assert!(refusal.contains(why), "{refusal}");
        }
        rm("gone", true, false).await.unwrap();
        assert_eq!(disks.map(|disk| disk.exists()), [true, true, true, false]);
    }

    #[test]
    fn a_manager_goes_only_if_the_others_have_a_quorum() {
        let nodes = [
            ("m1", "reachable"),
            ("m2", "reachable"),
            ("m3", "unreachable"),
        ]
        .map(|(id, state)| {
            let node = json!({"ID": id, "ManagerStatus": {"Reachability": state}});
            serde_json::from_value::<Node>(node).unwrap()
        });
        assert!(check_quorum(&nodes, "m2").is_err());
        check_quorum(&nodes, "m3").unwrap();
        check_quorum(&nodes, "w1").unwrap();
        check_quorum(&nodes[..2], "m2").unwrap();
    }

    #[test]
    fn the_last_managers_go_only_with_all_workers() {
        let nodes = [("m1", "manager"), ("m2", "manager"), ("w1", "worker")].map(|(id, role)| {
            let mut node = Node::default();
            (node.id, node.spec.role) = (id.into(), role.into());
            node
        });
        assert!(!ends_swarm(&nodes, &["m1", "w1"]).unwrap());
        assert!(ends_swarm(&nodes, &["m1", "m2"]).is_err());
        assert!(ends_swarm(&nodes, &["m1", "m2", "w1"]).unwrap());
    }
}
