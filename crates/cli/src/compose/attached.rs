//! `up` in the foreground: logs until all containers have ended, or the user has had enough.

use super::converge::Convergence;
use super::follow::{Exit, Follower, Range, daemon_time};
use super::printer::{LineFlags, Printer};
use super::site::{Site, one_of_each};
use super::{Grace, watch};
use crate::container::{exit, look};
use crate::error::{Error, Result};
use crate::session::Session;
use clap::Args;
use compose::containers::is_one_shot;
use std::pin::pin;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// As shells report Ctrl-C.
const INTERRUPTED: i32 = 130;
/// So long logs are shown after a failed start, whose reason is often in them. Those of the others have no end.
const LAST_LOOK: Duration = Duration::from_millis(300);

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "In the foreground")]
pub(super) struct AttachFlags {
    /// Stop all containers when one ends
    #[arg(long, conflicts_with = "abort_on_container_failure")]
    abort_on_container_exit: bool,
    /// Stop all containers when one fails
    #[arg(long)]
    abort_on_container_failure: bool,
    /// As --abort-on-container-exit, and exit with the code of this service
    #[arg(long, value_name = "SERVICE")]
    pub(super) exit_code_from: Option<String>,
    /// Show the logs of these services only
    #[arg(long, value_name = "SERVICE", conflicts_with = "attach_dependencies")]
    attach: Vec<String>,
    /// Show no logs of these services
    #[arg(long, value_name = "SERVICE")]
    no_attach: Vec<String>,
    /// Show the logs of the services that the named ones depend on, too
    #[arg(long)]
    attach_dependencies: bool,
    /// Show when each line was written
    #[arg(long)]
    timestamps: bool,
    #[command(flatten)]
    lines: LineFlags,
    /// Copy, restart or rebuild when files change, as develop.watch says
    #[arg(short, long)]
    watch: bool,
    /// Refused
    #[arg(long, hide = true)]
    menu: bool,
}

impl AttachFlags {
    pub(super) fn check(&self, site: &Site, stays: bool) -> Result<()> {
        if self.menu {
            return Err(Error::usage("--menu is not built; leave it out"));
        }
        let aborts = self.abort_on_container_exit
            || self.abort_on_container_failure
            || self.exit_code_from.is_some();
        if !stays && (aborts || self.watch || self.attach_dependencies || !self.attach.is_empty()) {
            return Err(Error::usage(
                "--detach, --wait and --no-start cannot be combined with --abort-on-container-exit, --abort-on-container-failure, --exit-code-from, --attach, --attach-dependencies or --watch",
            ));
        }
        let hidden = self
            .no_attach
            .iter()
            .filter(|it| !site.project.disabled.contains_key(*it));
        for name in self.attach.iter().chain(&self.exit_code_from).chain(hidden) {
            site.project.service(name)?;
        }
        Ok(())
    }

    fn shows(&self, name: &String, service: &compose::Service, named: &[String]) -> bool {
        let by_default = service.attach != Some(false)
            && (named.is_empty() || named.contains(name) || self.attach_dependencies);
        !self.no_attach.contains(name)
            && (self.attach.contains(name) || self.attach.is_empty() && by_default)
    }

    fn aborts(&self, site: &Site, exit: &Exit) -> bool {
        let on_any = self.abort_on_container_exit
            || self.exit_code_from.is_some() && !self.abort_on_container_failure;
        match exit.code {
            _ if site.stopped.borrow_mut().remove(&exit.id) => false,
            _ if self.exit_code_from.as_ref() == Some(&exit.service) => true,
            0 => on_any && !is_one_shot(&site.project, &exit.service),
            _ => on_any || self.abort_on_container_failure,
        }
    }
}

/// Ctrl-C, and the request of a supervisor.
pub(super) struct Interrupts(Signal, Signal);

impl Interrupts {
    pub(super) fn listen() -> Result<Interrupts> {
        let one = |kind| signal(kind).map_err(Error::file("cannot listen for signals"));
        Ok(Interrupts(
            one(SignalKind::interrupt())?,
            one(SignalKind::terminate())?,
        ))
    }

    /// Gives `work` up at one of them.
    pub(super) async fn unless<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            _ = self.0.recv() => Err(Error::Exit(INTERRUPTED)),
            _ = self.1.recv() => Err(Error::Exit(INTERRUPTED)),
            done = work => done,
        }
    }
}

/// Does `start` and stays with the containers.
pub(super) async fn stay(
    session: &mut Session,
    convergence: &Convergence<'_>,
    flags: &AttachFlags,
    named: &[String],
    mut interrupts: Interrupts,
    start: impl Future<Output = Result<()>>,
) -> Result<()> {
    let site = convergence.site;
    site.progress.line_by_line();
    let watcher = flags
        .watch
        .then(|| watch::Watcher::new(site, convergence.up.images.quiet_build, true))
        .transpose()?;
    let shown = site
        .project
        .services
        .iter()
        .filter(|(name, it)| flags.shows(name, it, named));
    let shown: Vec<String> = shown.map(|(name, _)| name.clone()).collect();
    let steps = shown
        .iter()
        .filter_map(|name| convergence.plan.steps.get(name))
        .flatten();
    let printer = Printer::new(site, &mut session.console, &flags.lines, flags.timestamps);
    let names: Vec<String> = steps.map(|step| printer.enlist(&step.name)).collect();
    printer.line(&format!("Attaching to {}", names.join(", ")))?;
    let range = Range {
        since: Some(daemon_time(site).await?),
        follow: true,
        ..Range::default()
    };
    // What the named services only need may end without ending anything.
    let awaited: Vec<String> = match named {
        [] => site.project.services.keys().cloned().collect(),
        _ => [&shown[..], &convergence.up.wishes.named].concat(),
    };
    let mut follower = Follower::open(site, &printer, range, shown).await?;

    let work = async {
        start.await?;
        match watcher {
            Some(watcher) => Box::pin(watcher.run()).await,
            None => {
                site.await_end(|it| awaited.iter().any(|name| name == it.service()))
                    .await
            }
        }
    };
    let mut culprit = None;
    let mut aborts = |exit: &Exit| {
        if culprit.is_none() && awaited.contains(&exit.service) && flags.aborts(site, exit) {
            culprit = Some((exit.service.clone(), exit.code));
        }
        culprit.is_some()
    };
    let whole = async {
        follower.during(work, &mut aborts).await?;
        follower.catch_up(&mut aborts).await
    };
    let ended = interrupts.unless(whole).await;
    match (&ended, &culprit) {
        (Err(Error::Exit(_)), _) => site
            .progress
            .note("Gracefully stopping... (press Ctrl+C again to force)"),
        (_, Some((service, code))) => site.progress.note(format!(
            "Aborting on container exit... (service {service:?}, code {code})"
        )),
        (Ok(()), None) => return interrupts.unless(follower.finish()).await,
        (Err(_), None) => {
            let _ = tokio::time::timeout(
                LAST_LOOK,
                follower.during(std::future::pending(), |_| false),
            )
            .await;
            return ended;
        }
    }
    let mut stopping = pin!(stop(site, convergence.up.grace, &mut interrupts));
    // Ctrl-C also ends who reads our output through a pipe; the containers are stopped all the same.
    let mut stopped = None;
    let watched = async {
        stopped = Some((&mut stopping).await);
        Ok(())
    };
    let shown = follower.during(watched, |_| false).await;
    match stopped {
        Some(stopped) => stopped?,
        None => stopping.await?,
    }
    shown?;
    follower.catch_up(|_| false).await?;
    Interrupts::listen()?.unless(follower.finish()).await?;
    ended?;
    exit(match (culprit, &flags.exit_code_from) {
        // Its other replicas have only been stopped.
        (Some((service, code)), Some(named)) if service == *named => code,
        (_, Some(named)) => code_of(site, named).await?,
        (culprit, None) => culprit.map_or(0, |it| it.1),
    })
}

async fn stop(site: &Site, grace: Grace, interrupts: &mut Interrupts) -> Result<()> {
    let mut containers = site.containers().await?;
    containers.retain(|it| site.has(it));
    let gently = async {
        site.stop_all(&containers, grace).await?;
        // Their start may have been under way.
        let late = containers.iter().filter(|it| !it.is_up());
        site.all(late.map(|it| async move { site.order(&it.peer(), "/stop", &[("t", "0")]).await }))
            .await
    };
    match interrupts.unless(gently).await {
        Err(Error::Exit(_)) => site.kill_all(containers.iter(), "SIGKILL").await,
        done => done.map(drop),
    }
}

/// That of the service which was named for it. One that never ran has not succeeded.
async fn code_of(site: &Site, service: &str) -> Result<i32> {
    let containers = site.containers().await?;
    let ended = one_of_each(&containers, service).find(|it| it.summary.state == "exited");
    let ended = ended.ok_or_else(|| Error::Failed(format!("service {service:?} has not run")))?;
    let state = look(&site.client, &ended.summary.id).await?.state;
    Ok(state
        .and_then(|it| i32::try_from(it.exit_code).ok())
        .unwrap_or(1))
}
