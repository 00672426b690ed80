//! `up` in the foreground: shows logs until all containers have exited or the user interrupts.

use super::context::{ProjectContext, one_of_each};
use super::converge::Convergence;
use super::follow::{Exit, Follower, Range, daemon_time};
use super::printer::{LineFlags, Printer};
use super::{Grace, watch};
use crate::project::invalid;
use clap::Args;
use client::{Error, Result};
use commands::container::{exit, inspect_container};
use compose::containers::is_one_shot;
use console::session::Session;
use std::pin::pin;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The exit code that shells use for Ctrl-C.
const INTERRUPTED: i32 = 130;
/// How long logs are shown after a failed start, since they often contain the reason. The logs of the other containers
/// never end.
const FAILURE_LOG_TIME: Duration = Duration::from_millis(300);

#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "In the foreground")]
pub(super) struct AttachFlags {
    /// Stop all containers if any container exits
    #[arg(long, conflicts_with = "abort_on_container_failure")]
    abort_on_container_exit: bool,
    /// Stop all containers if any container exits with a failure
    #[arg(long)]
    abort_on_container_failure: bool,
    /// Return the exit code of this service; implies --abort-on-container-exit
    #[arg(long, value_name = "SERVICE")]
    pub(super) exit_code_from: Option<String>,
    /// Attach only to these services
    #[arg(long, value_name = "SERVICE", conflicts_with = "attach_dependencies")]
    attach: Vec<String>,
    /// Do not attach to these services
    #[arg(long, value_name = "SERVICE")]
    no_attach: Vec<String>,
    /// Also attach to the dependencies of the named services
    #[arg(long)]
    attach_dependencies: bool,
    /// Show timestamps
    #[arg(long)]
    timestamps: bool,
    #[command(flatten)]
    lines: LineFlags,
    /// Sync, restart or rebuild services when files change, as configured in develop.watch
    #[arg(short, long)]
    watch: bool,
    /// Not supported
    #[arg(long, hide = true)]
    menu: bool,
}

impl AttachFlags {
    pub(super) fn check(&self, ctx: &ProjectContext, stays: bool) -> Result<()> {
        if self.menu {
            return Err(Error::usage("--menu is not supported: remove the flag"));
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
            .filter(|it| !ctx.project.disabled.contains_key(*it));
        for name in self.attach.iter().chain(&self.exit_code_from).chain(hidden) {
            ctx.project.service(name).map_err(invalid)?;
        }
        Ok(())
    }

    fn shows(&self, name: &String, service: &compose::Service, named: &[String]) -> bool {
        let by_default = service.attach != Some(false)
            && (named.is_empty() || named.contains(name) || self.attach_dependencies);
        !self.no_attach.contains(name)
            && (self.attach.contains(name) || self.attach.is_empty() && by_default)
    }

    fn aborts(&self, ctx: &ProjectContext, exit: &Exit) -> bool {
        let on_any = self.abort_on_container_exit
            || self.exit_code_from.is_some() && !self.abort_on_container_failure;
        match exit.code {
            _ if ctx.stopped.borrow_mut().remove(&exit.id) => false,
            _ if self.exit_code_from.as_ref() == Some(&exit.service) => true,
            0 => on_any && !is_one_shot(&ctx.project, &exit.service),
            _ => on_any || self.abort_on_container_failure,
        }
    }
}

/// Listens for SIGINT (Ctrl-C) and SIGTERM (from a process manager).
pub(super) struct Interrupts(Signal, Signal);

impl Interrupts {
    pub(super) fn listen() -> Result<Interrupts> {
        let one = |kind| signal(kind).map_err(Error::file("cannot listen for signals"));
        Ok(Interrupts(
            one(SignalKind::interrupt())?,
            one(SignalKind::terminate())?,
        ))
    }

    /// Awaits `work`, unless a signal arrives first.
    pub(super) async fn unless<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            _ = self.0.recv() => Err(Error::Exit(INTERRUPTED)),
            _ = self.1.recv() => Err(Error::Exit(INTERRUPTED)),
            done = work => done,
        }
    }
}

/// Runs `start` and stays attached to the containers.
pub(super) async fn stay(
    session: &mut Session,
    convergence: &Convergence<'_>,
    flags: &AttachFlags,
    named: &[String],
    mut interrupts: Interrupts,
    start: impl Future<Output = Result<()>>,
) -> Result<()> {
    let ctx = convergence.ctx;
    ctx.progress.line_by_line();
    let watcher = flags
        .watch
        .then(|| watch::Watcher::new(ctx, convergence.up.images.quiet_build, true))
        .transpose()?;
    let shown = ctx
        .project
        .services
        .iter()
        .filter(|(name, it)| flags.shows(name, it, named));
    let shown: Vec<String> = shown.map(|(name, _)| name.clone()).collect();
    let steps = shown
        .iter()
        .filter_map(|name| convergence.plan.steps.get(name))
        .flatten();
    let printer = Printer::new(ctx, &mut session.console, &flags.lines, flags.timestamps);
    let names: Vec<String> = steps.map(|step| printer.enlist(&step.name)).collect();
    printer.line(&format!("Attaching to {}", names.join(", ")))?;
    let range = Range {
        since: Some(daemon_time(ctx).await?),
        follow: true,
        ..Range::default()
    };
    // A mere dependency of the named services may exit without stopping the others.
    let awaited: Vec<String> = match named {
        [] => ctx.project.services.keys().cloned().collect(),
        _ => [&shown[..], &convergence.up.options.named].concat(),
    };
    let mut follower = Follower::open(ctx, &printer, range, shown).await?;

    let work = async {
        start.await?;
        match watcher {
            Some(watcher) => Box::pin(watcher.run()).await,
            None => {
                ctx.await_end(|it| awaited.iter().any(|name| name == it.service()))
                    .await
            }
        }
    };
    let mut culprit = None;
    let mut aborts = |exit: &Exit| {
        if culprit.is_none() && awaited.contains(&exit.service) && flags.aborts(ctx, exit) {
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
        (Err(Error::Exit(_)), _) => ctx
            .progress
            .note("Gracefully stopping... (press Ctrl+C again to force)"),
        (_, Some((service, code))) => ctx.progress.note(format!(
            "Aborting on container exit... (service {service:?}, code {code})"
        )),
        (Ok(()), None) => return interrupts.unless(follower.finish()).await,
        (Err(_), None) => {
            let _ = tokio::time::timeout(
                FAILURE_LOG_TIME,
                follower.during(std::future::pending(), |_| false),
            )
            .await;
            return ended;
        }
    }
    let mut stopping = pin!(stop(ctx, convergence.up.grace, &mut interrupts));
    // Ctrl-C also kills a process that reads the output through a pipe. Stop the containers regardless.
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
        // The service's other replicas were only stopped.
        (Some((service, code)), Some(named)) if service == *named => code,
        (_, Some(named)) => code_of(ctx, named).await?,
        (culprit, None) => culprit.map_or(0, |it| it.1),
    })
}

async fn stop(ctx: &ProjectContext, grace: Grace, interrupts: &mut Interrupts) -> Result<()> {
    let mut containers = ctx.containers().await?;
    containers.retain(|it| ctx.has(it));
    let gently = async {
        ctx.stop_all(&containers, grace).await?;
        // These containers may have been starting.
        let late = containers.iter().filter(|it| !it.is_up());
        ctx.all(
            late.map(|it| async move { ctx.post_action(&it.peer(), "/stop", &[("t", "0")]).await }),
        )
        .await
    };
    match interrupts.unless(gently).await {
        Err(Error::Exit(_)) => ctx.kill_all(containers.iter(), "SIGKILL").await,
        done => done.map(drop),
    }
}

/// Returns the exit code of the `--exit-code-from` service. A service that never ran is a failure.
async fn code_of(ctx: &ProjectContext, service: &str) -> Result<i32> {
    let containers = ctx.containers().await?;
    let ended = one_of_each(&containers, service).find(|it| it.summary.state == "exited");
    let ended = ended.ok_or_else(|| Error::Failed(format!("service {service:?} has not run")))?;
    let state = inspect_container(&ctx.client, &ended.summary.id)
        .await?
        .state;
    Ok(state
        .and_then(|it| i32::try_from(it.exit_code).ok())
        .unwrap_or(1))
}
