//! The hosts of `swarm create`: the steps of `machine create` for each, after all of them were checked.

use crate::create::{accept, choose, start};
use crate::daemon::{Daemon, await_health};
use crate::driver::{Driver, is_word};
use crate::install::{Binary, EngineOptions, Facts, PROBE};
use crate::membership::SwarmFlags;
use crate::progress::{Patience, Progress, in_time};
use crate::ssh::{Failure, Login};
use crate::store::{Machine, Store};
use crate::{Contexts, contexts, failed, open_store};
use api_types::swarm::Node;
use clap::Args;
use client::{BoxedFuture, Client, Error, Result};
use console::Console;
use console::session::Session;
use notation::address::host_and_port;
use std::fs::File;
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;

/// The fewest managers that keep their quorum when one fails. Further hosts become workers.
const MANAGERS: usize = 3;

/// The flags of `swarm create` for its hosts.
#[derive(Debug, Clone, Args)]
pub struct HostArgs {
    /// A server with an SSH login, as [NAME=][USER@]ADDRESS[:PORT] (default: the names m1, m2, ..., and root)
    #[arg(value_name = "HOST", required = true, value_parser = Server::parse)]
    hosts: Vec<Server>,
    #[command(flatten)]
    engine: EngineOptions,
    #[command(flatten)]
    binary: Binary,
    /// Do not name the hosts after their machines
    #[arg(long)]
    keep_hostname: bool,
    /// Directory for the machines' files (default: ~/.docker/machine)
    #[arg(
        long,
        value_name = "DIR",
        env = "MACHINE_STORAGE_PATH",
        hide_env_values = true
    )]
    storage_path: Option<PathBuf>,
    #[command(flatten)]
    patience: Patience,
}

/// A host as the user names it.
#[derive(Debug, Clone, PartialEq)]
struct Server {
    name: Option<String>,
    user: Option<String>,
    address: String,
    port: Option<u16>,
}

impl Server {
    fn parse(text: &str) -> std::result::Result<Server, String> {
        fn split(text: &str, separator: char) -> (Option<String>, &str) {
            let parts = text.split_once(separator);
            parts.map_or((None, text), |(first, rest)| (Some(first.to_owned()), rest))
        }
        let wrong = || {
            "write [NAME=][USER@]ADDRESS[:PORT], such as 192.0.2.1 or admin@a.example.com"
                .to_owned()
        };
        let (name, rest) = split(text, '=');
        let (user, rest) = split(rest.strip_prefix("ssh://").unwrap_or(rest), '@');
        let (address, port) = match rest.parse::<Ipv6Addr>() {
            Ok(_) => (rest, None),
            Err(_) => host_and_port(rest).ok_or_else(wrong)?,
        };
        let address = address.trim_matches(['[', ']']).to_owned();
        let is_address = is_word(&address) || address.parse::<Ipv6Addr>().is_ok();
        if !is_address || !user.as_deref().is_none_or(is_word) {
            return Err(wrong());
        }
        Ok(Server {
            name,
            user,
            address,
            port,
        })
    }

    /// Returns its machine, which is a new one unless the store has this host. `taken` are the names of the other hosts.
    fn machine(&self, store: &Store, contexts: &dyn Contexts, taken: &[String]) -> Result<Machine> {
        let driver = Driver::Generic(Login {
            address: self.address.clone(),
            user: self.user.clone().unwrap_or_else(|| "root".into()),
            port: self.port,
            ..Login::default()
        });
        let known = store.others("")?;
        if let Some(mut machine) = known.into_iter().find(|it| it.driver.is_same_host(&driver)) {
            let name = &machine.name;
            let Driver::Generic(login) = &mut machine.driver else {
                return Err(failed(format!(
                    "it is the virtual machine {name}: use 'starling machine create' for those"
                )));
            };
            if self.name.as_ref().is_some_and(|wanted| wanted != name) {
                return Err(failed(format!(
                    "it is machine {name:?} already: leave out its name"
                )));
            }
            if let Some(user) = &self.user {
                login.user.clone_from(user);
            }
            return Ok(machine);
        }
        let existing = store.names()?;
        let name = match &self.name {
            Some(name) if existing.contains(name) => {
                return Err(failed(format!(
                    "machine {name:?} is another host: choose another name, or remove it"
                )));
            }
            Some(name) => name.clone(),
            None => {
                let mut names = (1..).map(|number| format!("m{number}"));
                let free = names.find(|name| !existing.contains(name) && !taken.contains(name));
                free.unwrap_or_default()
            }
        };
        contexts.check(&name).map_err(|err| {
            failed(format!(
                "{err}. To name the machine, write NAME={}",
                self.address
            ))
        })?;
        store.draft(&name, driver)
    }
}

/// A host that has passed its own checks.
struct Checked {
    machine: Machine,
    facts: Facts,
    /// The daemon that it has already.
    daemon: Option<Daemon>,
    /// Whether it has no Starling yet, or an installation of ours was interrupted. Any other host keeps its version and flags.
    needs_install: bool,
}

impl Checked {
    async fn new(
        progress: &mut Progress<'_>,
        mut machine: Machine,
        is_known: bool,
        args: &HostArgs,
    ) -> Result<Checked> {
        progress.step(&format!("Checking {}...", machine.driver.address()))?;
        let facts = Facts(machine.login()?.run_first(PROBE).await.map_err(|failure| match failure {
            Failure::Unreachable(why) => failed(why),
            Failure::Ssh(why) | Failure::Command(why) => failed(format!(
                "{why}\nFor this command, write the user as USER@ADDRESS, and give the key to 'ssh-add'."
            )),
        })?);
        let is_unfinished = is_known && !machine.is_complete && machine.swarm.is_empty();
        let needs_install = !facts.has("version") || is_unfinished;
        let has_options = args.engine != EngineOptions::default();
        let facts = if needs_install {
            if has_options {
                machine.engine = args.engine.clone();
            }
            accept(&args.binary, &mut machine, facts)?
        } else {
            facts.check()?;
            if let Driver::Generic(login) = &mut machine.driver {
                login.names_socket = facts.has("dockerd");
            }
            if has_options && machine.engine != args.engine {
                progress.warn("it has Starling already, and keeps its --engine flags: 'starling machine create' changes them");
            }
            facts
        };
        let daemon = match facts.has("version") {
            false => None,
            true => match settled(progress, &machine).await {
                Ok(daemon) => Some(daemon),
                Err(_) if is_unfinished => None,
                Err(err) => {
                    return Err(failed(format!(
                        "{err}\nIt has Starling, and may be in another swarm: get its daemon to work first."
                    )));
                }
            },
        };
        Ok(Checked {
            machine,
            facts,
            daemon,
            needs_install,
        })
    }

    /// Its daemon, if that is in a swarm.
    fn member(&self) -> Option<&Daemon> {
        self.daemon.as_ref().filter(|daemon| daemon.is_member())
    }

    fn refusal(&self, why: impl std::fmt::Display) -> Error {
        failed(format!("{}: {why}", self.machine.driver.address()))
    }
}

/// Connects to the daemon, which goes on joining after a command was interrupted.
async fn settled(progress: &mut Progress<'_>, machine: &Machine) -> Result<Daemon> {
    let is_joining = |daemon: &Daemon| daemon.info.swarm.local_node_state == "pending";
    let mut daemon = Daemon::connect(machine).await?;
    if is_joining(&daemon) {
        let joined = async || match Daemon::connect(machine).await? {
            daemon if is_joining(&daemon) => Err(failed("its swarm state is pending")),
            daemon => Ok(daemon),
        };
        daemon = progress.until("it has joined its swarm", joined).await?;
    }
    daemon.check_state(&machine.name).map(|()| daemon)
}

/// The locks of the machines. A lock makes a directory, which goes again unless its machine was saved.
struct Locks {
    store: Store,
    held: Vec<(String, File)>,
}

impl Drop for Locks {
    fn drop(&mut self) {
        for (name, _) in &self.held {
            if matches!(self.store.find(name), Ok(None)) {
                // A directory without a record is not listed, and the next command uses it.
                let _ = self.store.remove(name);
            }
        }
    }
}

/// Hosts that can become one swarm. The first one initializes it, or is a manager of it.
pub struct SwarmPlan<'a> {
    args: &'a HostArgs,
    locks: Locks,
    hosts: Vec<Checked>,
}

impl<'a> SwarmPlan<'a> {
    /// Checks all hosts, and changes none.
    pub fn new<'b>(
        session: &'b mut Session,
        contexts: &'b dyn Contexts,
        args: &'a HostArgs,
    ) -> BoxedFuture<'b, SwarmPlan<'a>>
    where
        'a: 'b,
    {
        Box::pin(async move {
            let store = open_store(session, args.storage_path.clone())?;
            let locks = Locks {
                store,
                held: Vec::new(),
            };
            let mut plan = SwarmPlan {
                args,
                locks,
                hosts: Vec::new(),
            };
            for server in &args.hosts {
                let added = plan.add(&mut session.console, contexts, server).await;
                added.map_err(|err| failed(format!("{}: {err}", server.address)))?;
            }
            plan.ensure_one_swarm().await?;
            Ok(plan)
        })
    }

    async fn add(
        &mut self,
        console: &mut Console,
        contexts: &dyn Contexts,
        server: &Server,
    ) -> Result<()> {
        let Locks { store, held } = &mut self.locks;
        let given = self.args.hosts.iter().filter_map(|it| it.name.clone());
        let taken = Vec::from_iter(given.chain(held.iter().map(|(name, _)| name.clone())));
        let machine = server.machine(store, contexts, &taken)?;
        let name = machine.name.clone();
        if held.iter().any(|(other, _)| *other == name) {
            return Err(failed(format!(
                "machine {name} is given twice: name each host once"
            )));
        }
        contexts.check(&name)?;
        held.push((name.clone(), store.lock(&name)?));
        let progress = &mut Progress::new(console, &name, self.args.patience);
        let host = Checked::new(progress, machine, store.find(&name)?.is_some(), self.args).await?;
        let is_twin = |other: &&Checked| other.facts.get("instance") == host.facts.get("instance");
        if let Some(twin) = self.hosts.iter().find(is_twin) {
            let other = twin.machine.driver.address();
            return Err(failed(format!(
                "it is the same host as {other}: name each host once"
            )));
        }
        self.hosts.push(host);
        Ok(())
    }

    /// Fails unless each host is in no swarm, or in that of the first one, all of whose managers are named.
    async fn ensure_one_swarm(&self) -> Result<()> {
        let nodes: Vec<Node> = match self.manager() {
            Some(client) => in_time(client.get("/nodes", &[])).await?,
            None => Vec::new(),
        };
        let is_node = |host: &Checked, node: &Node| {
            host.member()
                .is_some_and(|it| it.info.swarm.node_id == node.id)
        };
        for host in &self.hosts {
            let name = &host.machine.name;
            if host.member().is_some() && !nodes.iter().any(|node| is_node(host, node)) {
                return Err(host.refusal(
                    "it is in a swarm that the first host does not manage: name a manager of that swarm first, or run 'starling swarm leave' on it",
                ));
            }
            let gets_name = !host.facts.has("version") && !self.args.keep_hostname;
            if gets_name && nodes.iter().any(|node| node.description.hostname == *name) {
                return Err(host.refusal(format!(
                    "the swarm has a node {name} already: name this host with NAME=ADDRESS"
                )));
            }
        }
        let is_unnamed = |node: &&Node| {
            node.spec.role == "manager" && !self.hosts.iter().any(|host| is_node(host, node))
        };
        match (nodes.iter().find(is_unnamed), self.hosts.first()) {
            (Some(node), Some(first)) => Err(first.refusal(format!(
                "it is in a swarm with the manager {}, which is not named: name all managers to extend that swarm, or use other hosts",
                node.description.hostname
            ))),
            _ => Ok(()),
        }
    }

    /// The addresses at which SSH has reached the hosts.
    pub fn addresses(&self) -> Vec<IpAddr> {
        let address = |host: &Checked| host.facts.get("address").parse().ok();
        self.hosts.iter().filter_map(address).collect()
    }

    /// A client for the swarm, if that exists already.
    pub fn manager(&self) -> Option<&Client> {
        let first = self.hosts.first()?.member()?;
        first.is_manager().then_some(&first.client)
    }

    /// Installs and joins the hosts, and uses the first one's context. Returns a client for it, and a line if managers are missing.
    pub fn carry_out<'b>(
        self,
        console: &'b mut Console,
        contexts: &'b dyn Contexts,
    ) -> BoxedFuture<'b, (Client, Option<String>)>
    where
        'a: 'b,
    {
        Box::pin(async move {
            let store = &self.locks.store;
            let mut first: Option<(String, Daemon)> = None;
            for host in self.hosts {
                let name = host.machine.name.clone();
                let progress = &mut Progress::new(console, &name, self.args.patience);
                let entered =
                    enter(progress, store, contexts, self.args, host, first.as_ref()).await;
                let daemon = entered.map_err(|err| failed(format!("machine {name}: {err}")))?;
                first.get_or_insert((name, daemon));
            }
            let (name, daemon) = first.ok_or_else(|| Error::usage("name at least one host"))?;
            choose(console, contexts, &name)?;
            let (nodes, mut missing) = (daemon.nodes().await?, None);
            if managers(&nodes) < MANAGERS {
                let cure = match nodes.len() < MANAGERS {
                    true => format!("name {MANAGERS} hosts"),
                    false => "first run 'starling node promote' for a worker".to_owned(),
                };
                missing = Some(format!(
                    "Fewer than {MANAGERS} managers, so the swarm does not survive the loss of one: {cure}"
                ));
            }
            Ok((daemon.client, missing))
        })
    }
}

fn managers(nodes: &[Node]) -> usize {
    nodes.iter().filter(|it| it.spec.role == "manager").count()
}

/// Does what is missing for the host to be a healthy node with a context. It joins `first`, or else is the first.
async fn enter(
    progress: &mut Progress<'_>,
    store: &Store,
    contexts: &dyn Contexts,
    args: &HostArgs,
    host: Checked,
    first: Option<&(String, Daemon)>,
) -> Result<Daemon> {
    let was_member = host.member().is_some();
    let Checked {
        mut machine, facts, ..
    } = host;
    let daemon = if host.needs_install && !was_member {
        // The record tells a repetition that the installation is ours to finish.
        machine.is_complete = false;
        machine.swarm.clear();
        machine.save()?;
        start(
            progress,
            store,
            &machine,
            &facts,
            &args.binary,
            args.keep_hostname,
        )
        .await?
    } else {
        Daemon::connect(&machine).await?
    };
    if daemon.is_member() && !was_member {
        return Err(failed(
            "its daemon has turned out to be in a swarm, which the next run checks",
        ));
    }
    let flags = match first {
        None => SwarmFlags::first(),
        Some((name, manager)) => {
            let nodes = in_time(manager.nodes()).await?;
            let node = nodes
                .iter()
                .find(|node| node.id == daemon.info.swarm.node_id);
            let role = match node {
                Some(node) => &node.spec.role,
                None if managers(&nodes) < MANAGERS => "manager",
                None => "worker",
            };
            SwarmFlags::joining(name, role)
        }
    };
    let sponsor = flags.sponsor(store, false).await?;
    flags
        .enter(
            progress,
            &mut machine,
            &daemon,
            sponsor.as_ref(),
            facts.get("address"),
        )
        .await?;
    machine.save()?;
    let daemon = await_health(progress, store, &machine).await?;
    machine.node.clone_from(&daemon.info.swarm.node_id);
    contexts.save(&machine.name, &machine.host()?)?;
    machine.is_complete = true;
    machine.save()?;
    contexts::link(store, contexts)?;
    Ok(daemon)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_an_address_and_may_have_a_name_a_user_and_a_port() {
        for (text, name, user, address, port) in [
            ("192.0.2.1", None, None, "192.0.2.1", None),
            ("ssh://me@a.example", None, Some("me"), "a.example", None),
            ("2001:db8::1", None, None, "2001:db8::1", None),
            ("db=me@[::1]:2", Some("db"), Some("me"), "::1", Some(2)),
        ] {
            let server = Server::parse(text).unwrap();
            let found = (server.name.as_deref(), server.user.as_deref());
            assert_eq!(
                (found, server.address.as_str(), server.port),
                ((name, user), address, port)
            );
        }
        for text in [
            "", "a=", "-oX", "a;b@c", "@a", "a:0", "a:b", "a/24", "tcp://a",
        ] {
            assert!(Server::parse(text).is_err(), "{text}");
        }
    }
}
