//! One host of `swarm create`: its checks, and its installation.

use super::{HostArgs, Intent};
use crate::create::{accept, start};
use crate::daemon::Daemon;
use crate::driver::Driver;
use crate::failed;
use crate::install::{EngineOptions, Facts, PROBE};
use crate::progress::Progress;
use crate::ssh::Failure;
use crate::store::{Machine, Store};
use crate::survey::{self, Advertise, SURVEY};
use client::{Error, Result};
use std::net::IpAddr;

/// A host that has passed its own checks.
pub(super) struct Checked {
    pub(super) machine: Machine,
    pub(super) facts: Facts,
    /// The daemon that it has already.
    pub(super) daemon: Option<Daemon>,
    /// Whether it has no Starling yet, or an installation of ours was interrupted. Any other host keeps its version and flags.
    needs_install: bool,
    /// The address that it advertises, unless its daemon chooses one.
    pub(super) advertised: Option<IpAddr>,
}

impl Checked {
    pub(super) async fn new(
        progress: &mut Progress<'_>,
        mut machine: Machine,
        is_known: bool,
        args: &HostArgs,
    ) -> Result<Checked> {
        progress.step(&format!("Checking {}...", machine.driver.address()))?;
        let (login, script) = (machine.login()?, format!("{PROBE}{SURVEY}"));
        let probe = async || {
            login.run_first(&script).await.map_err(|failure| match failure {
                Failure::Unreachable(why) => Error::Unreachable(why),
                Failure::Ssh(why) | Failure::Command(why) => failed(format!(
                    "{why}\nFor this command, write the user as USER@ADDRESS, and give the key to 'ssh-add'."
                )),
            })
        };
        let facts = Facts(match is_known {
            true => progress.despite_limit(probe).await?,
            false => probe().await?,
        });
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
            advertised: None,
        })
    }

    /// Chooses its address, and names or refuses what may keep it from working in a swarm.
    pub(super) fn survey(
        &mut self,
        progress: &mut Progress<'_>,
        args: &HostArgs,
        intent: Intent,
        is_first: bool,
    ) -> Result<()> {
        let (facts, flag) = (&self.facts, args.advertise_addr.as_ref());
        if let Some(daemon) = self.member() {
            let own = &daemon.info.swarm.node_addr;
            let fits = |flag: &Advertise| flag.on(facts).iter().any(|it| it.to_string() == *own);
            return match flag.is_none_or(fits) {
                true => Ok(()),
                false => Err(failed(format!(
                    "it is in the swarm with the address {own} already: leave out --advertise-addr, or change that with 'starling swarm change-address'"
                ))),
            };
        }
        for remark in survey::remarks(facts, flag.is_some()) {
            progress.step(&remark)?;
        }
        if !intent.accepts_firewall {
            survey::check_forwarding(facts)?;
        }
        self.advertised = match flag {
            Some(flag) => Some(survey::advertised(facts, flag)?),
            None if is_first => survey::first_address(facts)?,
            None => None,
        };
        Ok(())
    }

    /// Installs Starling if it needs that, and returns its daemon.
    pub(super) async fn install(
        &mut self,
        progress: &mut Progress<'_>,
        store: &Store,
        args: &HostArgs,
    ) -> Result<Daemon> {
        let was_member = self.member().is_some();
        let machine = &mut self.machine;
        // The connection of its check has ended if the earlier hosts took long.
        let login = machine.login()?;
        (progress.despite_limit(async || Ok(login.run("true").await?))).await?;
        let daemon = if self.needs_install && !was_member {
            // The record tells a repetition that the installation is ours to finish.
            machine.is_complete = false;
            machine.swarm.clear();
            machine.save()?;
            let (binary, keeps_name) = (&args.binary, args.keep_hostname);
            start(progress, store, machine, &self.facts, binary, keeps_name).await?
        } else {
            Daemon::connect(machine).await?
        };
        self.needs_install = false;
        if daemon.is_member() && !was_member {
            return Err(failed(
                "its daemon has turned out to be in a swarm, which the next run checks",
            ));
        }
        Ok(daemon)
    }

    /// Its daemon, if that is in a swarm.
    pub(super) fn member(&self) -> Option<&Daemon> {
        self.daemon.as_ref().filter(|daemon| daemon.is_member())
    }

    pub(super) fn refusal(&self, why: impl std::fmt::Display) -> Error {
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
