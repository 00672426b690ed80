//! `start`, `stop`, `restart`, `kill`, `pause`, `unpause` and `wait`.

use super::containers::CONTAINER;
use super::context::{ProjectContext, one_of_each, peers, replicas};
use super::down::{DownArgs, down};
use super::ready::WaitFlags;
use super::{ComposeArgs, Grace, Services};
use crate::project::invalid;
use clap::Args;
use client::{Error, Result};
use commands::container::{Waiting, exit};
use compose::containers::{Existing, Peer};
use console::session::Session;
use futures_util::future::select_all;

#[derive(Debug, Clone, Args)]
pub(super) struct StartArgs {
    #[command(flatten)]
    services: Services,
    #[command(flatten)]
    wait: WaitFlags,
}

#[derive(Debug, Clone, Args)]
pub(super) struct StopArgs {
    #[command(flatten)]
    services: Services,
    #[command(flatten)]
    grace: Grace,
}

#[derive(Debug, Clone, Args)]
pub(super) struct RestartArgs {
    #[command(flatten)]
    stop: StopArgs,
    /// Do not restart dependent services, even if their depends_on has 'restart: true'
    #[arg(long)]
    no_deps: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct KillArgs {
    #[command(flatten)]
    services: Services,
    /// Signal to send to the containers
    #[arg(short, long, default_value = "SIGKILL")]
    signal: String,
    /// Also signal containers of services not defined in the Compose file
    #[arg(long)]
    remove_orphans: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct WaitArgs {
    /// Service names
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
    /// Run 'compose down' after the containers stop
    #[arg(long)]
    down_project: bool,
}

pub(super) async fn start(session: &Session, all: &ComposeArgs, args: &StartArgs) -> Result<()> {
    let names = &args.services.names;
    let (mut ctx, containers) = ProjectContext::of_containers(session, all, names).await?;
    ctx.check_directory(&containers)?;
    ctx.project.select(names, true).map_err(invalid)?;
    ctx.check_stacks(&containers).await?;
    let (ctx, peers) = (&ctx, &peers(&containers));
    if let Some(name) = names.iter().find(|name| !peers.contains_key(*name)) {
        return Err(Error::Failed(format!(
            "service {name:?} has no container to start: 'up' creates one"
        )));
    }
    if peers.is_empty() {
        return Err(Error::Failed(format!(
            "project {:?} has no container to start: 'up' creates them",
            ctx.project.name
        )));
    }
    let service = async |name: &str| {
        let (up, down): (Vec<_>, Vec<_>) =
            one_of_each(&containers, name).partition(|it| it.is_up());
        let down: Vec<Peer> = down.into_iter().map(Existing::peer).collect();
        if !down.is_empty() {
            ctx.await_dependencies(ctx.project.service(name).map_err(invalid)?, peers)
                .await?;
        }
        for (index, peer) in down.iter().enumerate() {
            ctx.prepare(name, peer, index == 0 && up.is_empty(), peers)
                .await?;
        }
        ctx.all(down.iter().map(|peer| ctx.start(name, peer)))
            .await
            .map(drop)
    };
    args.wait
        .after(ctx, async {
            ctx.upwards(service).await.map(|()| peers.clone())
        })
        .await
}

pub(super) async fn stop(session: &mut Session, all: &ComposeArgs, args: &StopArgs) -> Result<()> {
    let (ctx, containers) = ProjectContext::to_change(session, all, &args.services.names).await?;
    if all.dry_run {
        let meant = containers.iter().filter(|it| ctx.has(it) && it.is_up());
        return foresee(session, &ctx, "stop", meant);
    }
    ctx.stop_all(&containers, args.grace).await
}

pub(super) async fn restart(
    session: &mut Session,
    all: &ComposeArgs,
    args: &RestartArgs,
) -> Result<()> {
    let names = &args.stop.services.names;
    let (mut ctx, containers) = ProjectContext::of_containers(session, all, names).await?;
    ctx.check_directory(&containers)?;
    ctx.select_with_dependents(names, |how| how.restart && !args.no_deps)?;
    ctx.check_stacks(&containers).await?;
    if all.dry_run {
        let services = ctx.project.services.keys();
        let meant = services.flat_map(|name| one_of_each(&containers, name));
        return foresee(session, &ctx, "restart", meant);
    }
    ctx.restart_all(&containers, args.stop.grace).await
}

fn foresee<'a>(
    session: &mut Session,
    ctx: &ProjectContext,
    verb: &str,
    containers: impl Iterator<Item = &'a Existing>,
) -> Result<()> {
    let lines = containers.map(|it| format!("{verb:<8} container {}\n", it.name()));
    ctx.progress
        .foresee(&mut session.console, &lines.collect::<String>())
}

pub(super) async fn kill(session: &Session, all: &ComposeArgs, args: &KillArgs) -> Result<()> {
    let (ctx, containers) = ProjectContext::to_change(session, all, &args.services.names).await?;
    let is_meant = |it: &&Existing| {
        ctx.project.services.contains_key(it.service())
            || args.remove_orphans && it.is_orphan(&ctx.project)
    };
    ctx.kill_all(containers.iter().filter(is_meant), &args.signal)
        .await
}

pub(super) async fn pause(
    session: &Session,
    all: &ComposeArgs,
    services: &Services,
    paused: bool,
) -> Result<()> {
    let (ctx, containers) = ProjectContext::to_change(session, all, &services.names).await?;
    let state = if paused { "running" } else { "paused" };
    let meant = containers
        .iter()
        .filter(|it| ctx.has(it) && it.summary.state == state);
    let meant: Vec<Peer> = meant.map(Existing::peer).collect();
    ctx.all(meant.iter().map(|peer| ctx.set_paused(peer, paused)))
        .await
        .map(drop)
}

pub(super) async fn wait(session: &mut Session, all: &ComposeArgs, args: &WaitArgs) -> Result<()> {
    let (ctx, mut containers) = ProjectContext::to_change(session, all, &args.services).await?;
    // Include containers that exited before this command started.
    containers.retain(|it| ctx.has(it) && it.summary.state != "created");
    if containers.is_empty() {
        return Err(Error::Failed(format!(
            "no containers for project {:?}",
            ctx.project.name
        )));
    }
    let client = &ctx.client;
    let each = containers.iter().map(|it| &it.summary.id).map(|id| {
        Box::pin(async move {
            Waiting::begin(client, id, "not-running")
                .await?
                .code()
                .await
                .map(|code| (id, code))
        })
    });
    let (mut left, mut worst): (Vec<_>, _) = (each.collect(), 0);
    while !left.is_empty() {
        let (ended, _, rest) = select_all(left).await;
        let (id, code) = ended?;
        session
            .console
            .line(format!("container {id:?} exited with status code {code}"))?;
        (left, worst) = (rest, worst.max(code));
    }
    if args.down_project {
        down(session, all, &DownArgs::default()).await?;
    }
    exit(worst)
}

impl ProjectContext {
    /// Selects these services, and those with a dependency on them for which `follows` is true.
    pub(super) fn select_with_dependents(
        &mut self,
        names: &[String],
        follows: impl Fn(&compose::Dependency) -> bool,
    ) -> Result<()> {
        let mut names = names.to_vec();
        for name in self.project.in_order() {
            let mut needs = self
                .project
                .service(name)
                .map_err(invalid)?
                .depends_on
                .iter();
            if needs.any(|(other, how)| names.contains(other) && follows(how)) {
                names.push(name.to_owned());
            }
        }
        self.project.select(&names, false).map_err(invalid)
    }

    pub(super) async fn stop_all(&self, containers: &[Existing], grace: Grace) -> Result<()> {
        let service = async |name: &str| {
            self.all(replicas(containers, name).map(|it| self.stop(it, grace)))
                .await
                .map(drop)
        };
        self.downwards(service).await
    }

    pub(super) async fn restart_all(&self, containers: &[Existing], grace: Grace) -> Result<()> {
        let peers = peers(containers);
        let service = async |name: &str| {
            self.await_dependencies(self.project.service(name).map_err(invalid)?, &peers)
                .await?;
            self.all(one_of_each(containers, name).map(|it| self.restart(it, grace)))
                .await
                .map(drop)
        };
        self.upwards(service).await
    }

    pub(super) async fn kill_all(
        &self,
        containers: impl Iterator<Item = &Existing>,
        signal: &str,
    ) -> Result<()> {
        let each = containers.filter(|it| it.is_up()).map(|it| {
            self.progress
                .during(CONTAINER, it.name(), ["Killing", "Killed"], async move {
                    match self
                        .post_action(&it.peer(), "/kill", &[("signal", signal)])
                        .await
                    {
                        // The container has just exited.
                        Err(Error::Api {
                            status: 404 | 409, ..
                        }) => Ok(()),
                        done => done,
                    }
                })
        });
        self.all(each).await.map(drop)
    }

    pub(super) async fn set_paused(&self, peer: &Peer, paused: bool) -> Result<()> {
        let (verb, done) = if paused {
            ("/pause", "Paused")
        } else {
            ("/unpause", "Unpaused")
        };
        self.post_action(peer, verb, &[]).await?;
        self.progress.say(CONTAINER, &peer.name, done);
        Ok(())
    }
}
