//! `node drain --wait`: follows the nodes' tasks until they run elsewhere.

use super::moves::{Move, NO_NODE_LIMIT, Progress};
use crate::resolver::Resolver;
use crate::tasks::{slot, slot_name};
use crate::volume::claims;
use api_types::Filters;
use api_types::service::Service;
use api_types::swarm::Node;
use api_types::task::{Task, ended};
use client::{Error, Result};
use console::progress_lines::ProgressLines;
use console::session::{Session, object};
use console::wait::poll;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// More tasks than this are only counted, not shown.
const MAX_LINES: usize = 20;

/// The name of a task, and what is said about it.
type Line = (String, String);

/// `had` are the tasks of the nodes just before their drain.
pub(super) async fn wait(
    session: &mut Session,
    nodes: &[(String, Node)],
    had: Vec<Task>,
    timeout: Option<Duration>,
) -> Result<()> {
    let begun = Instant::now();
    let mut progress_lines = ProgressLines::default();
    let mut resolver = Resolver::new(false);
    let mut moves: BTreeMap<String, Move> = BTreeMap::new();
    // The tasks that have their own progress line.
    let mut shown: BTreeSet<String> = BTreeSet::new();
    let end = poll(session, async |session: &mut Session| {
        let mut left = Vec::new();
        for (_, node) in nodes {
            left.extend(tasks_on(session, &node.id).await?);
        }
        let earlier = if moves.is_empty() { &had[..] } else { &[] };
        let mut found = Vec::new();
        for task in earlier.iter().chain(&left) {
            let name = slot_name(session, &mut resolver, task).await?;
            let has_successor = slot(session, &mut resolver, task).await?.is_some();
            found.push((name, Move::new(task.clone(), has_successor)));
        }
        for (name, one) in found {
            // The slot may have a task of another run of its job by now.
            if !moves.get(&name).is_some_and(|it| it.shares_slot(&one.task)) {
                moves.insert(name, one);
            }
        }
        let (waiting, stuck) = look(session, nodes, &mut moves, &left).await?;
        let open = || waiting.iter().chain(&stuck);
        for (name, node) in nodes {
            let is_from_here = |it: &&Line| moves[&it.0].task.node_id == node.id;
            let here = left.iter().filter(|it| it.node_id == node.id).count();
            let text = match (here, open().filter(is_from_here).count()) {
                (0, 0) => "drained".to_owned(),
                (0, count) => format!("{count} tasks do not run elsewhere yet"),
                (count, _) => format!("{count} tasks left"),
            };
            progress_lines.set(&mut session.console, name, &text)?;
        }
        for gone in shown.iter().filter(|name| open().all(|it| it.0 != **name)) {
            progress_lines.set(&mut session.console, gone, "left")?;
        }
        for (name, text) in waiting.iter().take(MAX_LINES) {
            progress_lines.set(&mut session.console, name, text)?;
            shown.insert(name.clone());
        }
        if !stuck.is_empty() {
            let stays = |it: &Line| left.iter().any(|task| moves[&it.0].shares_slot(task));
            return Ok(Some(Err(cannot_move(&stuck, stuck.iter().any(stays)))));
        }
        if left.is_empty() && waiting.is_empty() {
            return Ok(Some(Ok(())));
        }
        let is_late = timeout.is_some_and(|timeout| begun.elapsed() >= timeout);
        Ok(is_late.then(|| Err(too_late(&waiting))))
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

/// The moves that wait, and those that are stuck.
async fn look(
    session: &Session,
    nodes: &[(String, Node)],
    moves: &mut BTreeMap<String, Move>,
    left: &[Task],
) -> Result<(Vec<Line>, Vec<Line>)> {
    // The tasks of a protected stack have no node until its volumes have moved, however long that takes.
    let mut since = moves.values().filter_map(|it| it.unplaced_since);
    if since.any(|it| it.elapsed() >= NO_NODE_LIMIT / 2) {
        let ids = Vec::from_iter(nodes.iter().map(|(_, node)| node.id.as_str()));
        if claims::is_any_leaving(session, &ids).await {
            for one in moves.values_mut() {
                one.unplaced_since = None;
            }
        }
    }
    let now = Instant::now();
    let mut services = BTreeSet::from_iter(moves.values().map(|it| it.task.service_id.as_str()));
    // The attachment of a container to a network is a task without a service.
    services.remove("");
    let all = tasks_of(session, &Vec::from_iter(services)).await?;
    let (mut waiting, mut stuck) = (Vec::new(), Vec::new());
    for (name, one) in &mut *moves {
        match one.look(left, &all, now) {
            Progress::Done => {}
            Progress::Waits(text) => waiting.push((name.clone(), text)),
            Progress::Stuck(text) => stuck.push((name.clone(), text)),
        }
    }
    // Nothing moves, so these tasks wait for something else than one another.
    let is_queued = |it: &Line| {
        moves[&it.0]
            .queued_since
            .is_some_and(|at| at.elapsed() >= NO_NODE_LIMIT)
    };
    if waiting.iter().all(is_queued)
        && let Some((name, _)) = waiting.first()
    {
        let path = object("/services", &moves[name].task.service_id, "")?;
        let service: Service = session.client.get(&path, &[]).await?;
        let state = service.update_status.map(|status| status.state);
        if matches!(state.as_deref(), Some("paused" | "rollback_paused")) {
            let why = "its successor would get the spec of a paused update: roll that back";
            stuck.push((name.clone(), why.into()));
        }
    }
    Ok((waiting, stuck))
}

fn listed(lines: &[Line]) -> String {
    let lines = lines
        .iter()
        .map(|(name, text)| format!("\n  {name}: {text}"));
    lines.collect()
}

fn counted(lines: &[Line]) -> String {
    match lines.len() {
        1 => "1 task".to_owned(),
        count => format!("{count} tasks"),
    }
}

fn too_late(waiting: &[Line]) -> Error {
    let (count, list) = (counted(waiting), listed(waiting));
    Error::Failed(format!(
        "timed out with {count} remaining; the drain continues{list}"
    ))
}

fn cannot_move(stuck: &[Line], is_any_kept: bool) -> Error {
    let remedy = match is_any_kept {
        true => "To stop what still runs there anyway, drain again with --order stop-first.",
        false => "Nothing runs in their place. Remove the cause, or run 'starling node activate'.",
    };
    let (count, list) = (counted(stuck), listed(stuck));
    Error::Failed(format!(
        "{count} cannot move; the drain continues{list}\n{remedy}"
    ))
}

async fn tasks(session: &Session, key: &str, values: &[&str]) -> Result<Vec<Task>> {
    let mut filters = Filters::new();
    for value in values {
        filters.add(key, *value);
    }
    let filters = filters.to_json();
    session.client.get("/tasks", &[("filters", &filters)]).await
}

/// Returns the tasks that are running or about to run on a node.
pub(super) async fn tasks_on(session: &Session, node: &str) -> Result<Vec<Task>> {
    let mut tasks = tasks(session, "node", &[node]).await?;
    tasks.retain(|task| !ended(&task.status.state));
    Ok(tasks)
}

/// Returns all tasks of those of the services that still exist.
async fn tasks_of(session: &Session, services: &[&str]) -> Result<Vec<Task>> {
    if services.is_empty() {
        return Ok(Vec::new());
    }
    match tasks(session, "service", services).await {
        Err(error) if error.is_not_found() => {}
        answer => return answer,
    }
    let mut all = Vec::new();
    for service in services {
        match tasks(session, "service", &[service]).await {
            Err(error) if error.is_not_found() => {}
            answer => all.extend(answer?),
        }
    }
    Ok(all)
}
