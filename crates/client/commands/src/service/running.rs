//! `service restart`, `stop`, `start` and `rebalance`: commands that change tasks but not their spec.

use super::progress::{self, Wait};
use super::update;
use crate::parse::flag;
use crate::resolver::Resolver;
use crate::volume::moves::MoveArgs;
use api_types::hosts::SuggestedMove;
use api_types::service::Service;
use api_types::starling::{
    Change, Move, RebalanceRequest, RebalanceResponse, RestartRequest, Stopped,
};
use api_types::task::Task;
use clap::Args;
use client::{DRY_RUN, Error, Result};
use console::session::{Session, object};
use console::table::{align, short_id};
use std::collections::{BTreeMap, VecDeque};

/// Flags of `service restart`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    override_usage = "starling service restart [OPTIONS] SERVICE...\n       starling service restart [OPTIONS] --task TASK",
    after_help = "Examples:\n  starling service restart web                 every task, as an update does\n  starling service restart --task 9x2m4c7k1q   only this one"
)]
pub struct RestartArgs {
    /// Service names or IDs
    #[arg(value_name = "SERVICE", required_unless_present = "task")]
    pub services: Vec<String>,
    /// Restart only these tasks, by ID
    #[arg(long, value_name = "TASK", conflicts_with = "services")]
    pub task: Vec<String>,
    #[command(flatten)]
    pub(crate) wait: WaitFlags,
}

/// Flags of `service stop` and `service start`.
#[derive(Debug, Clone, Default, Args)]
pub struct RunArgs {
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    pub services: Vec<String>,
    #[command(flatten)]
    pub(crate) wait: WaitFlags,
}

/// Flags of `service rebalance`.
#[derive(Debug, Clone, Default, Args)]
pub struct RebalanceArgs {
    /// Service names or IDs (default: all)
    #[arg(value_name = "SERVICE")]
    pub services: Vec<String>,
    /// Also move stacks and services with their volumes, one at a time, each with a short pause
    #[arg(long, conflicts_with = "detach")]
    pub move_volumes: bool,
    /// Only show which tasks would move
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub(crate) wait: WaitFlags,
}

/// The flags that control waiting.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct WaitFlags {
    /// Exit immediately instead of waiting for the services to converge
    #[arg(short = 'd', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub detach: Option<bool>,
    /// Suppress progress output
    #[arg(short = 'q', long)]
    pub quiet: bool,
}

impl WaitFlags {
    fn stays(&self) -> bool {
        self.detach != Some(true)
    }
}

/// Replaces tasks with new ones that have the same spec.
pub(super) async fn restart(session: &mut Session, args: &RestartArgs) -> Result<()> {
    let mut targets: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for name in &args.services {
        targets.entry(name.clone()).or_default();
    }
    for name in &args.task {
        let task: Task = session
            .client
            .get(&object("/tasks", name, "")?, &[])
            .await?;
        targets.entry(task.service_id).or_default().push(task.id);
    }
    let names: Vec<String> = targets.keys().cloned().collect();
    let write = async |session: &mut Session, name: &str| {
        let tasks = targets.get(name).cloned().unwrap_or_default();
        let path = object("/services", name, "/restart")?;
        let request = RestartRequest {
            tasks: tasks.clone(),
        };
        session.client.post(&path, &[], Some(&request)).await?;
        let done = if tasks.is_empty() {
            vec![name.to_owned()]
        } else {
            tasks.clone()
        };
        for name in done {
            session.console.line(name)?;
        }
        Ok(Some(Wait::new(name, args.wait.quiet).replacing(tasks)))
    };
    each(session, &names, &args.wait, write, progress::wait).await
}

/// Stops all tasks of services. The swarm records the number of replicas.
pub(super) async fn stop(session: &mut Session, args: &RunArgs) -> Result<()> {
    let write = async |session: &mut Session, name: &str| {
        let Some(id) = set_stopped(session, name, true).await? else {
            session.console.line(format!("{name} is already stopped"))?;
            return Ok(None);
        };
        session.console.line(name)?;
        Ok(Some((id, name.to_owned())))
    };
    let wait = async |session: &mut Session, (id, name): (String, String)| {
        progress::wait_until_gone(session, &id, &name, args.wait.quiet).await
    };
    each(session, &args.services, &args.wait, write, wait).await
}

/// Starts stopped services with their previous number of replicas.
pub(super) async fn start(session: &mut Session, args: &RunArgs) -> Result<()> {
    let write = async |session: &mut Session, name: &str| {
        if set_stopped(session, name, false).await?.is_none() {
            session.console.line(format!("{name} is not stopped"))?;
            return Ok(None);
        }
        session.console.line(name)?;
        Ok(Some(Wait::new(name, args.wait.quiet)))
    };
    each(session, &args.services, &args.wait, write, progress::wait).await
}

/// Stops or starts a service without waiting. Returns its ID, or `None` if it is in that state already.
pub(crate) async fn set_stopped(
    session: &mut Session,
    name: &str,
    is_stopped: bool,
) -> Result<Option<String>> {
    let mut service = update::read(session, name).await?;
    let before = stopped(&service);
    if before.is_some() == is_stopped {
        return Ok(None);
    }
    let replicas = match &mut service.spec.mode.replicated {
        Some(replicated) => (replicated.replicas.replace(before.unwrap_or(0))).unwrap_or(1),
        None => 0,
    };
    service.spec.starling.get_or_insert_default().stopped = match is_stopped {
        true => Change::Set(Stopped { replicas }),
        false => Change::Clear,
    };
    update::write(session, &service, &[("registryAuthFrom", "spec")]).await?;
    Ok(Some(service.id))
}

/// How many replicas a stopped service had.
pub(crate) fn stopped(service: &Service) -> Option<u64> {
    let ours = service.spec.starling.as_ref()?;
    ours.stopped.value().map(|stopped| stopped.replicas)
}

/// Spreads the tasks of services evenly across the nodes.
pub(super) async fn rebalance(session: &mut Session, args: &RebalanceArgs) -> Result<()> {
    let mut request = RebalanceRequest::default();
    for name in &args.services {
        request.services.push(update::read(session, name).await?.id);
    }
    let named = Vec::from_iter(request.services.iter().map(|id| ("service", id.as_str())));
    let suggested = session.client.get("/swarm/balance", &named).await;
    // Without the option, they serve only for a hint, which a deployer does without.
    let volumes: Vec<SuggestedMove> = if args.move_volumes {
        suggested?
    } else {
        suggested.unwrap_or_default()
    };
    let query: &[(&str, &str)] = if args.dry_run { &[DRY_RUN] } else { &[] };
    let answer: RebalanceResponse = session
        .client
        .post_json("/services/rebalance", query, Some(&request))
        .await?;
    let (volumes, hint) = match args.move_volumes {
        true => (volumes, None),
        false => (
            Vec::new(),
            volumes
                .first()
                .map(|_| "Moving volumes would even out the hosts further: add --move-volumes."),
        ),
    };
    if let Some(hint) = hint {
        session.console.line_err(hint);
    }
    if answer.moves.is_empty() && volumes.is_empty() {
        return session
            .console
            .line("Nothing to move: the tasks are spread as evenly as they can be.");
    }
    let table = moves(session, &answer.moves, &volumes).await?;
    session.console.write(table.as_bytes())?;
    if args.dry_run {
        return session.console.line("Nothing was moved.");
    }
    let mut leaving: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for one in &answer.moves {
        let of_service = leaving.entry(&one.service_name).or_default();
        of_service.push(one.task_id.clone());
    }
    let names: Vec<String> = leaving.keys().map(|name| (*name).to_owned()).collect();
    // The tasks are already moving, so there is nothing more to write.
    let moving = async |_: &mut Session, name: &str| {
        let tasks = leaving.remove(name).unwrap_or_default();
        Ok(Some(Wait::new(name, args.wait.quiet).replacing(tasks)))
    };
    each(session, &names, &args.wait, moving, progress::wait).await?;
    for (name, to) in volumes
        .iter()
        .filter_map(|it| Some((it.volumes.first()?, &it.to_node_id)))
    {
        let node = Some(to.clone());
        let args = MoveArgs {
            name: name.clone(),
            node,
            ..MoveArgs::default()
        };
        crate::volume::moves::run(session, &args).await?;
    }
    Ok(())
}

async fn moves(session: &Session, moves: &[Move], volumes: &[SuggestedMove]) -> Result<String> {
    let mut resolver = Resolver::new(false);
    let mut text = "TASK\tID\tFROM\tTO\n".to_owned();
    for one in moves {
        let from = resolver.node(session, &one.from_node_id).await?;
        let to = resolver.node(session, &one.to_node_id).await?;
        text.push_str(&format!(
            "{}.{}\t{}\t{from}\t{to}\n",
            one.service_name,
            one.slot,
            short_id(&one.task_id)
        ));
    }
    let mut of_volumes = "VOLUMES\tFROM\tTO\n".to_owned();
    for one in volumes {
        let from = resolver.node(session, &one.from_node_id).await?;
        let to = resolver.node(session, &one.to_node_id).await?;
        of_volumes += &format!("{}\t{from}\t{to}\n", one.volumes.join(", "));
    }
    let tables = [(moves.len(), text), (volumes.len(), of_volumes)].into_iter();
    Ok(tables
        .filter(|(rows, _)| *rows > 0)
        .map(|(_, it)| align(&it))
        .collect())
}

/// Updates all services first and then waits for each, so that an interrupted wait does not leave some unchanged. A
/// failure of one service does not stop the others.
async fn each<T>(
    session: &mut Session,
    names: &[String],
    flags: &WaitFlags,
    mut write: impl AsyncFnMut(&mut Session, &str) -> Result<Option<T>>,
    mut wait: impl AsyncFnMut(&mut Session, T) -> Result<()>,
) -> Result<()> {
    let (mut written, mut waits) = (Vec::new(), VecDeque::new());
    let result = session
        .each(names, async |session: &mut Session, name: &str| {
            if let Some(what) = write(session, name).await.map_err(of(name))? {
                written.push(name.to_owned());
                waits.push_back(what);
            }
            Ok(String::new())
        })
        .await;
    if !flags.stays()
        || result
            .as_ref()
            .is_err_and(|err| !matches!(err, Error::Silent))
    {
        return result;
    }
    let waited = session
        .each(&written, async |session: &mut Session, name: &str| {
            if let Some(what) = waits.pop_front() {
                wait(session, what).await.map_err(of(name))?;
            }
            Ok(String::new())
        })
        .await;
    // A failed update is still an error if the user interrupts the wait for the others.
    result.and(waited)
}

/// Adds the service's name to an error.
fn of(name: &str) -> impl Fn(Error) -> Error {
    move |err| match err {
        Error::Failed(why) => Error::Failed(format!("{name}: {why}")),
        err => err,
    }
}
