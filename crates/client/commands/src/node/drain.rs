//! `node drain`: moves tasks off nodes and optionally waits until they are gone.

use super::{DrainArgs, post, read, set_drain, write};
use crate::resolver::Resolver;
use crate::tasks::{slot, slot_name};
use api_types::Filters;
use api_types::starling::{Drain, DryRunPlan};
use api_types::swarm::Node;
use api_types::task::Task;
use api_types::task::ended;
use client::{DRY_RUN, Error, Result};
use console::progress_lines::ProgressLines;
use console::session::Session;
use console::table::ellipsis;
use console::wait::poll;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// More tasks than this are only counted, not shown.
const MAX_LINES: usize = 20;
/// Longer reasons are truncated to fit on one line.
const REASON_WIDTH: usize = 60;
/// How long a drain waits for its dry run, in which hosts have 3 s to answer.
const DRY_RUN_LIMIT: Duration = Duration::from_secs(5);
/// The desired states of a successor. With start-first it is first made ready, and a job's task has the desired state
/// complete.
const WANTED: &[&str] = &["accepted", "ready", "running", "complete"];

impl DrainArgs {
    /// Returns the drain settings. `None` moves all tasks at the same time, as Docker does.
    fn config(&self) -> Option<Drain> {
        if self.parallelism.is_none() && self.order.is_none() {
            return None;
        }
        Some(Drain {
            parallelism: self.parallelism.unwrap_or(0),
            order: self.order.clone().unwrap_or_default(),
        })
    }
}

pub(super) async fn drain(session: &mut Session, args: &DrainArgs) -> Result<()> {
    // The nodes stay active meanwhile, so that a task can restart there if its move fails.
    if args.move_volumes {
        let mut ids = Vec::new();
        for name in &args.nodes {
            ids.push(read(session, name).await?.id);
        }
        match crate::volume::moves::empty(session, &ids).await {
            // A script must not go on to shut the host down.
            Err(Error::Detached) => {
                return Err(Error::Failed(
                    "no node was drained: run the command again".into(),
                ));
            }
            moved => moved?,
        }
    }
    let mut drained: Vec<(String, Node)> = Vec::new();
    let result = session
        .each(&args.nodes, async |session: &mut Session, name: &str| {
            let mut node = read(session, name).await?;
            "drain".clone_into(&mut node.spec.availability);
            set_drain(&mut node, args.config());
            if args.plan.dry_run {
                let answer = post(session, &node, &[DRY_RUN]).await?;
                let of = format!("a drain of {name}");
                args.plan
                    .write(session, &answer, &of, |_| String::new())
                    .await?;
                return Ok(String::new());
            }
            warn(session, &node).await;
            write(session, &node).await?;
            crate::volume::claims::warn_of_drain(session, &node.id).await;
            drained.push((name.to_owned(), node));
            Ok(name.to_owned())
        })
        .await;
    if args.wait && !drained.is_empty() {
        let timeout = args.timeout.map(i64::unsigned_abs);
        wait(session, &drained, timeout.map(Duration::from_nanos)).await?;
    }
    result
}

/// Prints what a dry run has to say. Nothing that goes wrong here keeps a node from being drained.
async fn warn(session: &mut Session, node: &Node) {
    let answer = tokio::time::timeout(DRY_RUN_LIMIT, post(session, node, &[DRY_RUN])).await;
    let plan = answer
        .ok()
        .and_then(|it| api_types::from_json::<DryRunPlan>(&it.ok()?).ok());
    for note in plan.into_iter().flat_map(|it| it.notes) {
        session.console.line_err(note);
    }
}

async fn wait(
    session: &mut Session,
    nodes: &[(String, Node)],
    timeout: Option<Duration>,
) -> Result<()> {
    let begun = Instant::now();
    let mut progress_lines = ProgressLines::default();
    let mut resolver = Resolver::new(false);
    // The tasks that have their own progress line.
    let mut shown: BTreeSet<String> = BTreeSet::new();
    let end = poll(session, async |session: &mut Session| {
        let mut left = Vec::new();
        for (name, node) in nodes {
            let here = tasks_of(session, &node.id).await?;
            let text = match here.len() {
                0 => "drained".to_owned(),
                count => format!("{count} tasks left"),
            };
            progress_lines.set(&mut session.console, name, &text)?;
            left.extend(here);
        }
        if left.is_empty() {
            for gone in &shown {
                progress_lines.set(&mut session.console, gone, "left")?;
            }
            return Ok(Some(Ok(())));
        }
        let waiting = waiting(session, &mut resolver, &left).await?;
        for gone in shown
            .iter()
            .filter(|id| !waiting.iter().any(|(there, _)| there == *id))
        {
            progress_lines.set(&mut session.console, gone, "left")?;
        }
        for (id, text) in waiting.iter().take(MAX_LINES) {
            progress_lines.set(&mut session.console, id, text)?;
            shown.insert(id.clone());
        }
        if timeout.is_some_and(|timeout| begun.elapsed() >= timeout) {
            return Ok(Some(Err(too_late(left.len(), &waiting))));
        }
        Ok(None)
    });
    match end.await? {
        Some(end) => end,
        None => {
            session
                .console
                .line("Operation continuing in background.")?;
            let names: Vec<&str> = nodes.iter().map(|(name, _)| name.as_str()).collect();
            session.console.line(format!(
                "Use `starling node ps {}` to check progress.",
                names.join(" ")
            ))?;
            Err(Error::Detached)
        }
    }
}

fn too_late(left: usize, waiting: &[(String, String)]) -> Error {
    let reasons = waiting.iter().map(|(id, text)| format!("\n  {id}: {text}"));
    let tasks = if left == 1 { "task" } else { "tasks" };
    Error::Failed(format!(
        "timed out with {left} {tasks} remaining; the drain continues{}",
        reasons.collect::<String>()
    ))
}

/// Returns the tasks that are running or about to run on a node.
async fn tasks_of(session: &Session, node: &str) -> Result<Vec<Task>> {
    let mut filters = Filters::new();
    filters.add("node", node);
    let mut tasks: Vec<Task> = session
        .client
        .get("/tasks", &[("filters", &filters.to_json())])
        .await?;
    tasks.retain(|task| !ended(&task.status.state));
    Ok(tasks)
}

/// Returns what each remaining task is waiting for.
async fn waiting(
    session: &Session,
    resolver: &mut Resolver,
    left: &[Task],
) -> Result<Vec<(String, String)>> {
    let mut filters = Filters::new();
    for task in left.iter().filter(|task| !task.service_id.is_empty()) {
        filters.add("service", &task.service_id);
    }
    for wanted in WANTED {
        filters.add("desired-state", *wanted);
    }
    let wanted: Vec<Task> = session
        .client
        .get("/tasks", &[("filters", &filters.to_json())])
        .await?;
    let mut lines = Vec::new();
    for task in left {
        let name = slot_name(session, resolver, task).await?;
        let moves = slot(session, resolver, task).await?.is_some();
        lines.push((name, reason(task, moves, &wanted)));
    }
    Ok(lines)
}

/// Describes what a task is waiting for. A task whose slot is its node (`moves` is false) gets no successor on another
/// node.
fn reason(task: &Task, moves: bool, wanted: &[Task]) -> String {
    let successor = wanted.iter().filter(|_| moves).find(|other| {
        other.id != task.id
            && other.service_id == task.service_id
            && other.slot == task.slot
            && other.job_iteration == task.job_iteration
            && other.node_id != task.node_id
    });
    match successor {
        Some(other) if !other.status.err.is_empty() => {
            let why = ellipsis(&other.status.err, REASON_WIDTH);
            format!("its successor is {}: {why}", other.status.state)
        }
        Some(other) if other.status.state != "running" => {
            format!("its successor is {}", other.status.state)
        }
        // A job's task has the desired state complete while it runs.
        _ if task.desired_state != "complete" && ended(&task.desired_state) => {
            format!("stopping ({})", task.status.state)
        }
        _ => "waiting for its turn".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str, node: &str, desired: &str, state: &str, err: &str) -> Task {
        let mut task = Task {
            id: id.into(),
            node_id: node.into(),
            service_id: "s".into(),
            slot: 1,
            desired_state: desired.into(),
            ..Task::default()
        };
        task.status.state = state.into();
        task.status.err = err.into();
        task
    }

    #[test]
    fn what_a_task_waits_for() {
        let old = task("a", "w1", "running", "running", "");
        let check =
            |successor: &[Task], text: &str| assert_eq!(reason(&old, true, successor), text);
        check(&[], "waiting for its turn");
        check(
            &[task("b", "w2", "running", "starting", "")],
            "its successor is starting",
        );
        check(
            &[task("b", "", "running", "pending", "no suitable node")],
            "its successor is pending: no suitable node",
        );
        let stopping = task("a", "w1", "shutdown", "running", "");
        assert_eq!(
            reason(
                &stopping,
                true,
                &[task("b", "w2", "running", "running", "")]
            ),
            "stopping (running)"
        );
    }

    #[test]
    fn tasks_of_jobs_and_of_global_services() {
        let of_job = |id: &str, node: &str| Task {
            slot: 0,
            ..task(id, node, "complete", "preparing", "")
        };
        let (old, new) = (of_job("a", "w1"), of_job("b", "w2"));
        // The first slot of a job is 0 in the API.
        assert_eq!(
            reason(&old, true, std::slice::from_ref(&new)),
            "its successor is preparing"
        );
        // In a global service, the task on another node is not a successor.
        assert_eq!(reason(&old, false, &[new]), "waiting for its turn");
    }

    #[test]
    fn without_flags_it_is_dockers_drain() {
        assert_eq!(DrainArgs::default().config(), None);
        let args = DrainArgs {
            order: Some("start-first".into()),
            ..DrainArgs::default()
        };
        assert_eq!(args.config().unwrap().parallelism, 0);
    }
}
