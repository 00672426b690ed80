//! The hosts of `swarm create`: the steps of `machine create` for each, after all of them were checked.

mod checked;

use crate::create::choose;
use crate::daemon::{Daemon, await_health};
use crate::driver::{Driver, is_word};
use crate::install::{Binary, EngineOptions};
use crate::membership::{SwarmFlags, listen_address};
use crate::progress::{Patience, Progress, in_time};
use crate::ssh::Login;
use crate::store::{Machine, Store};
use crate::survey::{self, Advertise};
use crate::{Contexts, contexts, failed, open_store};
use api_types::swarm::{Node, Swarm};
use checked::Checked;
use clap::Args;
use client::{BoxedFuture, Client, Error, Result};
use console::Console;
use console::machines::HostFiles;
use console::session::Session;
use ipnet::Ipv4Net;
use notation::address::host_and_port;
use notation::words::quote;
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
    /// Interface or subnet by which the hosts reach each other (default: the network that SSH reaches on the first host)
    #[arg(long, value_name = "INTERFACE|CIDR", value_parser = Advertise::parse)]
    advertise_addr: Option<Advertise>,
    /// Address pools for the subnets of overlay networks (default 10.0.0.0/8)
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = survey::pool)]
    default_addr_pool: Vec<Ipv4Net>,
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

/// What the other flags of `swarm create` mean for its hosts.
#[derive(Debug, Clone, Copy)]
pub struct Intent {
    /// Whether a firewall that seems to drop forwarded packets is accepted.
    pub accepts_firewall: bool,
    /// Whether the swarm comes from a backup.
    pub restores: bool,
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
    intent: Intent,
    locks: Locks,
    hosts: Vec<Checked>,
    /// The pools of a new swarm; empty for the default.
    pools: Vec<Ipv4Net>,
}

/// The host on which a swarm is restored.
pub struct FirstHost {
    /// A client for its daemon.
    pub client: Client,
    /// The address that it advertises, unless its daemon chooses one.
    pub advertise_addr: Option<String>,
    /// The address on which it listens.
    pub listen_addr: &'static str,
}

impl HostFiles for SwarmPlan<'_> {
    fn list<'a>(&'a self, directory: &'a str, folder: &'a str) -> BoxedFuture<'a, Vec<String>> {
        Box::pin(async move {
            let (first, directory, folder) = (self.first()?, quote(directory), quote(folder));
            let script = format!("cd {directory} && {{ [ ! -e {folder} ] || ls {folder}/; }}");
            let listed = first.machine.login()?.run_as_root(&script).await;
            let listed = listed.map_err(|why| first.refusal(Error::from(why)))?;
            Ok(listed.lines().map(str::to_owned).collect())
        })
    }

    fn read<'a>(&'a self, path: &'a str, limit: usize) -> BoxedFuture<'a, Vec<u8>> {
        Box::pin(async move {
            let first = self.first()?;
            let read = first.machine.login()?.read(path, limit).await;
            read.map_err(|why| first.refusal(Error::from(why)))
        })
    }
}

fn no_host() -> Error {
    Error::usage("name at least one host")
}

impl<'a> SwarmPlan<'a> {
    /// Checks all hosts, and changes none.
    pub fn new<'b>(
        session: &'b mut Session,
        contexts: &'b dyn Contexts,
        args: &'a HostArgs,
        intent: Intent,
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
                intent,
                locks,
                hosts: Vec::new(),
                pools: args.default_addr_pool.clone(),
            };
            for server in &args.hosts {
                let added = plan.add(&mut session.console, contexts, server).await;
                added.map_err(|err| failed(format!("{}: {err}", server.address)))?;
            }
            plan.ensure_one_swarm().await?;
            plan.choose_pools(&mut session.console).await?;
            Ok(plan)
        })
    }

    fn first(&self) -> Result<&Checked> {
        self.hosts.first().ok_or_else(no_host)
    }

    /// Fails if the swarm has other pools than the flag. A new swarm without the flag gets one that the hosts do not route.
    async fn choose_pools(&mut self, console: &mut Console) -> Result<()> {
        let is_new = self.manager().is_none() && !self.intent.restores;
        if self.pools.is_empty() {
            let other = survey::other_pool(self.hosts.iter().map(|it| &it.facts));
            if let Some(pool) = other.filter(|_| is_new) {
                self.pools.push(pool);
                console.line(format!(
                    "The hosts have a route to all of the default pool, so overlays come from {pool}."
                ))?;
            }
            return Ok(());
        }
        let wanted = Vec::from_iter(self.pools.iter().map(ToString::to_string));
        let fits = match self.manager() {
            Some(client) => {
                let swarm: Swarm = in_time(client.get("/swarm", &[])).await?;
                swarm.default_addr_pool == Some(wanted)
            }
            None => is_new,
        };
        fits.then_some(()).ok_or_else(|| {
            failed("a swarm keeps the pools with which it was made: leave out --default-addr-pool, and give new networks a --subnet")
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
        let mut host =
            Checked::new(progress, machine, store.find(&name)?.is_some(), self.args).await?;
        let is_twin = |other: &&Checked| other.facts.get("instance") == host.facts.get("instance");
        if let Some(twin) = self.hosts.iter().find(is_twin) {
            let other = twin.machine.driver.address();
            return Err(failed(format!(
                "it is the same host as {other}: name each host once"
            )));
        }
        host.survey(progress, self.args, self.intent, self.hosts.is_empty())?;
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
            // A restore removes the lost nodes at its end.
            let is_namesake = |node: &Node| {
                node.description.hostname == *name
                    && !(self.intent.restores && node.status.state == "down")
            };
            if gets_name && nodes.iter().any(is_namesake) {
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

    /// The addresses at which SSH has reached the hosts, and those that they will advertise.
    pub fn addresses(&self) -> Vec<IpAddr> {
        let address = |host: &Checked| host.facts.get("address").parse().ok();
        let advertised = self.hosts.iter().filter_map(|it| it.advertised);
        (self.hosts.iter().filter_map(address).chain(advertised)).collect()
    }

    /// A client for the swarm, if that exists already.
    pub fn manager(&self) -> Option<&Client> {
        let first = self.hosts.first()?.member()?;
        first.is_manager().then_some(&first.client)
    }

    /// Installs the first host, and lets `found` make it the manager of a swarm, which the others then join.
    pub fn found_with<'b>(
        &'b mut self,
        session: &'b mut Session,
        found: impl AsyncFnOnce(&mut Session, FirstHost) -> Result<()> + 'b,
    ) -> BoxedFuture<'b, ()> {
        Box::pin(async move {
            let host = self.hosts.first_mut().ok_or_else(no_host)?;
            let name = host.machine.name.clone();
            let progress = &mut Progress::new(&mut session.console, &name, self.args.patience);
            let daemon = host.install(progress, &self.locks.store, self.args).await;
            let daemon = daemon.map_err(|err| failed(format!("machine {name}: {err}")))?;
            let address = host.advertised.map(|it| it.to_string());
            let first = FirstHost {
                client: daemon.client,
                listen_addr: listen_address(address.as_deref().unwrap_or_default()),
                advertise_addr: address,
            };
            found(session, first).await?;
            host.daemon = Some(Daemon::connect(&host.machine).await?);
            Ok(())
        })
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
                let (args, pools, joined) = (self.args, &self.pools, first.as_ref());
                let entered = enter(progress, store, contexts, args, pools, host, joined).await;
                let daemon = entered.map_err(|err| failed(format!("machine {name}: {err}")))?;
                first.get_or_insert((name, daemon));
            }
            let (name, daemon) = first.ok_or_else(no_host)?;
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
    pools: &[Ipv4Net],
    mut host: Checked,
    first: Option<&(String, Daemon)>,
) -> Result<Daemon> {
    let daemon = host.install(progress, store, args).await?;
    let Checked {
        mut machine,
        facts,
        advertised,
        ..
    } = host;
    let flags = match first {
        None => SwarmFlags::first(advertised, pools),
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
            SwarmFlags::joining(name, role, advertised)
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
