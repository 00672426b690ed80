//! Takes a Compose project from one host: its images and its data. The Compose file remains the spec, so services come only
//! from a deploy of its checkout.
//!
//! All that can refuse is decided before the project stops. A copy that fails starts it again. A volume is replaced only if
//! nothing has written to it since an earlier run, or if the user names it, and never while a service has it.

mod access;
mod compare;
mod estimate;
mod files;
mod holes;
mod images;
mod layers;
mod layout;
mod old;
mod plan;
mod progress;
mod pull;
mod rehearse;
mod survey;
#[cfg(test)]
mod tests;
mod transfer;
mod verdict;
mod watch;
mod witness;

pub(crate) use old::Old;

use crate::MigrateArgs;
use crate::decide::Target;
use crate::report::{Level, Report};
use api_types::swarm::Node;
use client::{Error, Result};
use compose::stack::NAMESPACE;
use console::session::Session;
use deploy::stack::{FileChoice, FirstDeploy};
use layout::{Data, Origin};
use notation::units::{human_duration, human_size};
use old::Starts;
use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use verdict::Verdict;

/// The significant digits of a size.
const SIZE_DIGITS: usize = 3;

/// One run of the command.
struct Run<'a> {
    session: &'a mut Session,
    args: &'a MigrateArgs,
    old: &'a Old,
    target: &'a Target,
    report: Report,
    /// The files that the project was started with.
    started: FileChoice,
    /// Those of the project's `.env`, which the swarm gets.
    variables: compose::Texts,
    is_rehearsed: bool,
    /// The names of the project's images that now mean others in their registries.
    moved_tags: BTreeSet<String>,
    /// The images that are copied under another tag, because a registry has another image under theirs.
    copied_as: api_types::StringMap,
    /// By the names of the volumes.
    seen: BTreeMap<String, witness::Seen>,
    phase: Phase,
}

/// How far a run is, which decides what an interruption does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The project is as it was.
    Preparing,
    /// It may be stopped, and no task of the stack runs.
    Copying,
    /// The stack may have visitors.
    Deploying,
    /// The stack is being stopped.
    Returning,
}

/// With the exit code of shells after SIGINT.
fn interrupted() -> Error {
    Error::Exit(130)
}

/// Ends with Ctrl-C, a closed terminal or SIGTERM.
async fn interruption() -> Error {
    let kinds = [
        SignalKind::interrupt(),
        SignalKind::hangup(),
        SignalKind::terminate(),
    ];
    let mut signals = Vec::from_iter(kinds.into_iter().flat_map(signal));
    std::future::poll_fn(|context| {
        match signals
            .iter_mut()
            .any(|it| it.poll_recv(context).is_ready())
        {
            true => Poll::Ready(interrupted()),
            false => Poll::Pending,
        }
    })
    .await
}

/// A volume, its node, and what becomes of it there.
type Step<'a> = (&'a Data, &'a Node, Verdict);

pub(crate) async fn run(session: &mut Session, args: &MigrateArgs, old: &Old) -> Result<()> {
    let name = &old.project.name;
    if args.start || args.secrets.is_some() || args.secrets_from_tasks {
        return Err(Error::usage(format!(
            "{name} is a Compose project, whose services come from its file: omit --start, --secrets and --secrets-from-tasks"
        )));
    }
    if args.with_registry_auth && !args.deploy && !args.check {
        return Err(Error::usage(
            "for a Compose project, --with-registry-auth needs --deploy",
        ));
    }
    let mut run = Run {
        target: &crate::survey::target(&session.client).await?,
        session,
        args,
        old,
        report: Report::accepting(args.stack.accepted()),
        started: files::started_with(&old.project),
        variables: compose::Texts::new(),
        is_rehearsed: false,
        moved_tags: BTreeSet::new(),
        copied_as: api_types::StringMap::new(),
        seen: BTreeMap::new(),
        phase: Phase::Preparing,
    };
    let deploys = args.deploy && !args.check;
    let done = tokio::select! {
        biased;
        error = interruption(), if deploys => Err(error),
        done = run.all() => done,
    };
    if let Err(Error::Exit(_)) = done {
        run.leave().await;
    }
    if deploys && run.phase == Phase::Preparing {
        // The next run removes what is left.
        let _ = run.remove_pulls().await;
    }
    if let Err(error) = old.unmount_all().await {
        let text = format!("the next run removes the containers that served to read it: {error}");
        (run.report).add(Level::Note, &format!("project {name}"), text);
    }
    let conclusion = done?;
    run.session.console.text(&run.report.text())?;
    match (run.report.count(Level::Error), args.check) {
        (0, _) => run.session.console.text(&format!("\n{conclusion}\n")),
        (errors, true) => Err(Error::WouldFail(format!(
            "nothing was changed; problems that need your action: {errors}"
        ))),
        (_, false) => Err(Error::Failed(
            "nothing was changed: resolve what is listed above, and repeat the command".into(),
        )),
    }
}

fn size(bytes: u64) -> String {
    human_size(i64::try_from(bytes).unwrap_or(i64::MAX), SIZE_DIGITS)
}

fn duration(time: Duration) -> String {
    // Up to that, the rounding to minutes could hide half of the time.
    const EXACT_SECONDS: u64 = 180;
    let time = match time.as_secs() {
        0 => "1 second".to_owned(),
        seconds @ 2..EXACT_SECONDS => format!("{seconds} seconds"),
        _ => human_duration(time).to_lowercase(),
    };
    format!("about {}", time.trim_start_matches("about "))
}

impl<'a> Run<'a> {
    /// Returns the last lines of a run without problems.
    async fn all(&mut self) -> Result<String> {
        let (old, target) = (self.old, self.target);
        let (name, host) = (&old.project.name, &old.info.name);
        let default = verdict::default_node(target, &old.info, &self.args.node);
        let default = default.map_err(Error::Usage)?;
        let data = self.survey().await?;
        let revived = self.examine_containers(&data).await?;
        let mut stacks = target.services.iter().map(|it| &it.spec.labels);
        if stacks.any(|it| it.get(NAMESPACE) == Some(name)) {
            self.compare_with_stack(&data).await?;
            if self.args.deploy && !self.args.check && self.report.count(Level::Error) == 0 {
                self.report = Report::default();
                return self.watch(None).await;
            }
            return Ok(format!(
                "Nothing was changed: stack {name} is deployed, and has got all data of the project on {host}."
            ));
        }
        let images = self.images().await?;
        let copied = Vec::from_iter(data.iter().filter(|it| !self.is_in_place(it)));
        // A project that is stopped is compared now, and must stay as it is from here on.
        let is_stopped = old.running().is_empty() && self.report.count(Level::Error) == 0;
        let starts = match is_stopped {
            true => Some(old.starts(&copied).await?),
            false => None,
        };
        let steps = self.plan(&data, default, is_stopped).await?;
        if !self.variables.is_empty()
            && let Err(error) =
                deploy::stack::env::store(self.session, name, self.variables.clone(), true).await
        {
            let text = format!("{error}; or fetch the file, and pass --env-file .env");
            self.report.add(Level::Error, ".env", text);
        }
        let deploy = self.rehearse((&data, &steps), &images).await?;
        if self.report.count(Level::Error) == 0 {
            self.read_ahead(&steps).await?;
        }
        if self.report.count(Level::Error) > 0 {
            return Ok(String::new());
        }
        self.copy_images(&images).await?;
        if self.args.check {
            return self.estimate(&steps).await;
        }
        // What somebody has set in the swarm wins, as it has in the rehearsal.
        let stored = deploy::stack::env::read(self.session, name).await?;
        self.variables.retain(|name, _| !stored.contains_key(name));
        if !self.variables.is_empty() {
            deploy::stack::env::store(self.session, name, self.variables.clone(), false).await?;
        }
        if let Some((_, rehearsed)) = &deploy {
            FirstDeploy::build(self.session, rehearsed).await?;
            self.pull(&rehearsed.services, &steps).await?;
            let report = std::mem::take(&mut self.report);
            self.session.console.line(report.text())?;
        }
        let (began, running) = (Instant::now(), old.running().join(" "));
        if !is_stopped {
            self.session.console.line(format!(
                "project {name}: stopping; to undo that, run on {host}: {} start {running}",
                old.program()
            ))?;
        }
        self.phase = Phase::Copying;
        for container in &revived {
            old.daemon.stay_stopped(container).await?;
        }
        if let Err(error) = self.switch(&copied, &steps, starts).await {
            let state = self.start_again().await;
            return Err(Error::Failed(format!(
                "{error}.{state} The copy is incomplete: repeat the command before you deploy"
            )));
        }
        if let Some((deploy, _)) = &deploy {
            return self.deploy(deploy, &steps, began).await;
        }
        let first = match self
            .own_node()
            .is_some_and(|it| it.manager_status.is_some())
        {
            true => format!("'starling compose -p {name} down', and then "),
            false => String::new(),
        };
        Ok(format!(
            "The data is here after {}, and the project is stopped on {host}. In its checkout, run {first}'starling stack deploy --protect {}'.",
            duration(began.elapsed()),
            files::deploy_flags(&self.started) + name
        ))
    }

    /// Undoes the stop. Returns a sentence about the result, after a space.
    async fn start_again(&self) -> String {
        let (old, host) = (self.old, &self.old.info.name);
        match old.start().await {
            Ok(()) if old.running().is_empty() => String::new(),
            Ok(()) => format!(" The project was started again on {host}."),
            Err(error) => format!(" The project could not be started again: {error}."),
        }
    }

    /// Ends an interrupted run so that the project or the stack serves, and says which.
    async fn leave(&mut self) {
        let text = match self.phase {
            Phase::Preparing => " The project was not stopped.".to_owned(),
            Phase::Copying => {
                // A start does nothing to a container that is still stopping.
                let _ = self.old.containers().await;
                let _ = self.old.stop().await;
                self.start_again().await
            }
            Phase::Deploying => format!(" {}.", self.advice_to_go_on()),
            Phase::Returning => format!(" {}", self.advice_to_return()),
        };
        self.session.console.line_err(format!("Interrupted.{text}"));
    }

    /// The old host, if it is a node of this swarm.
    fn own_node(&self) -> Option<&'a Node> {
        let mut nodes = self.target.nodes.iter();
        nodes.find(|it| it.id == self.old.info.swarm.node_id)
    }

    /// Whether the stack finds the project's own volume.
    fn is_in_place(&self, data: &Data) -> bool {
        self.own_node().is_some() && data.origin == Origin::Volume(data.name.clone())
    }

    /// `starts` is given if the project is stopped already.
    async fn switch(
        &mut self,
        data: &[&Data],
        steps: &[Step<'_>],
        starts: Option<Starts>,
    ) -> Result<()> {
        self.old.stop().await?;
        self.confirm_layers().await?;
        let starts = match starts {
            Some(starts) => starts,
            None => self.old.starts(data).await?,
        };
        for (data, node, verdict) in steps {
            let object = format!("volume {} on {}", data.name, node.description.hostname);
            let action = match verdict {
                Verdict::Unchanged(checksum) => {
                    self.record_copy(data, checksum.clone()).await?;
                    "unchanged".to_owned()
                }
                verdict => {
                    let replaces = *verdict == Verdict::Replace;
                    let size = self.transfer(data, node, replaces, &starts).await;
                    let size = size.map_err(|error| Error::Failed(format!("{object}: {error}")))?;
                    format!("copied from {} and verified ({size})", data.from)
                }
            };
            self.session.console.line(format!("{object}: {action}"))?;
        }
        self.record_host_names().await?;
        self.old.confirm_no_writer(data, &starts).await
    }
}
