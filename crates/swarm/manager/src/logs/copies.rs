//! Sends the logs of protected stacks to the hosts of their standbys, which keep them like those of removed tasks.
//!
//! The leader reads them like a client that follows them, so neither a task nor a commit waits for it. Of a service that
//! writes faster than [`BUDGET`], only the latest lines are copied.

use super::LogBroker;
use crate::clock::wall;
use crate::control::LocalControl;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use model::logs::{KeptLog, LogMessage, LogOptions, LogStream};
use model::{Feature, NodeId, ServiceId, TaskId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::Store;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use wire::pb::dispatcher::to_agent::Message;
use wire::pb::dispatcher::{CopiedLines, CopiedLogs, CopyLogsStart};

/// How soon a new standby or service is noticed.
const CHECK_PERIOD: Duration = Duration::from_secs(2);
/// How long lines accumulate before they are sent.
const PERIOD: Duration = Duration::from_secs(1);
/// The bytes of one service in a period, and what a line counts beyond its text. They bound the leader's work.
const BUDGET: usize = 256 << 10;
const LINE_COST: usize = 128;
/// The past lines of each task with which a subscription begins. As many usual lines fit into the budget.
const TAIL: u64 = 1000;
/// The age of the oldest lines that a first copy gets.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
/// How far a subscription goes back behind a service's last line, because those of its other tasks may have been older.
const OVERLAP: Duration = Duration::from_secs(5);
const GAP: &str = "[starling] lines are missing from this copy of the log\n";

/// The services whose logs each node copies.
pub(super) type Keepers = BTreeMap<NodeId, BTreeSet<ServiceId>>;
/// The time of the last copied line of each task.
type Ends = BTreeMap<TaskId, Timestamp>;
type Batches = mpsc::Sender<Result<CopiedLines, Status>>;

fn keepers(view: &Store) -> Keepers {
    let mut all = Keepers::new();
    for stack in view.stacks().filter(|_| view.has(Feature::LogCopies)) {
        let Some(settings) = (stack.settings.as_ref()).filter(|it| it.options.protect.is_some())
        else {
            continue;
        };
        let mut nodes = BTreeSet::new();
        for claim in settings
            .volumes
            .iter()
            .filter_map(|it| view.claim(&it.name))
        {
            let standbys = claim.standbys.iter().flat_map(|it| &it.members);
            nodes.extend(standbys.map(|it| &it.node));
            // Some tasks of such a stack may run on the standby's host.
            nodes.extend(settings.options.spread.then_some(&claim.node));
        }
        for node in nodes {
            let services = view.services_in(&stack.name).map(|it| it.id.clone());
            all.entry(node.clone()).or_default().extend(services);
        }
    }
    all
}

/// Tells the nodes that have something to copy. Runs until the manager stops.
pub(crate) async fn run(here: LocalControl, broker: Arc<LogBroker>) {
    here.while_leading(|| lead(&broker).boxed()).await;
}

async fn lead(broker: &LogBroker) {
    let mut told = BTreeSet::new();
    loop {
        let new = keepers(&broker.machine.view());
        let sessions = new.keys().filter_map(|it| broker.sessions.of_node(it));
        let sessions = BTreeSet::from_iter(sessions);
        broker.keepers.send_if_modified(|old| {
            let differs = *old != new;
            *old = new;
            differs
        });
        for session in sessions.difference(&told) {
            (broker.sessions).send(*session, Message::CopyLogsStart(CopyLogsStart {}));
        }
        told = sessions;
        sleep(CHECK_PERIOD).await;
    }
}

/// The lines that `keeper` lacks, for as long as it has something to copy.
pub(crate) fn serve(
    broker: Arc<LogBroker>,
    keeper: NodeId,
    held: CopiedLogs,
) -> ReceiverStream<Result<CopiedLines, Status>> {
    let mut ends = BTreeMap::<ServiceId, Ends>::new();
    for log in held.logs.into_iter().take(KeptLog::MAX_PER_NODE) {
        let of_service = ends.entry(log.service.into()).or_default();
        of_service.insert(log.task.into(), Timestamp(log.last));
    }
    let (batches, receiver) = mpsc::channel(1);
    isolation::plain::spawn(async move {
        let (mut keepers, mut running) = (broker.keepers.subscribe(), BTreeMap::new());
        loop {
            let Some(services) = keepers.borrow_and_update().get(&keeper).cloned() else {
                return;
            };
            running.retain(|id, _| services.contains(id));
            for service in services {
                running.entry(service.clone()).or_insert_with(|| {
                    let copier = Copier {
                        broker: Arc::clone(&broker),
                        keeper: keeper.clone(),
                        ends: ends.remove(&service).unwrap_or_default(),
                        service,
                    };
                    AbortOnDropHandle::new(isolation::plain::spawn(copier.run(batches.clone())))
                });
            }
            tokio::select! {
                Ok(()) = keepers.changed() => {}
                () = batches.closed() => return,
            }
        }
    });
    ReceiverStream::new(receiver)
}

/// Drops the lines with which a subscription repeats the last one, and marks those that it has skipped.
struct Seam {
    before: Ends,
    /// The tasks of which the subscription must first repeat a line.
    awaited: BTreeSet<TaskId>,
}

impl Seam {
    fn new(before: Ends, since: Timestamp) -> Seam {
        let repeated = before.iter().filter(|it| *it.1 >= since);
        let awaited = repeated.map(|it| it.0.clone()).collect();
        Seam { before, awaited }
    }

    /// What to copy for this line.
    fn pass(&mut self, line: LogMessage) -> impl Iterator<Item = LogMessage> + use<> {
        let is_first = self.awaited.remove(&line.task);
        let is_new = (self.before.get(&line.task)).is_none_or(|last| line.time > *last);
        let gap = (is_first && is_new).then(|| LogMessage {
            stream: LogStream::Stderr,
            data: GAP.into(),
            ..line.clone()
        });
        gap.into_iter().chain(is_new.then_some(line))
    }
}

/// Copies the logs of one service to one node.
struct Copier {
    broker: Arc<LogBroker>,
    keeper: NodeId,
    service: ServiceId,
    ends: Ends,
}

impl Copier {
    fn run(mut self, batches: Batches) -> BoxFuture<'static, ()> {
        Box::pin(async move { while self.subscribe(&batches).await.is_some() {} })
    }

    /// Follows the logs until a period's budget is used up. Returns `None` if the keeper has gone.
    async fn subscribe(&mut self, batches: &Batches) -> Option<()> {
        let last = self.ends.values().max().map(|it| *it - OVERLAP);
        let since = last.unwrap_or_default().max(wall() - MAX_AGE);
        let options = LogOptions {
            stdout: true,
            stderr: true,
            follow: true,
            tail: Some(TAIL),
            since: Some(since),
            ..LogOptions::default()
        };
        let mut seam = Seam::new(self.ends.clone(), since);
        let mut lines = self.broker.read_for(&self.keeper, &self.service, options);
        loop {
            let mut next = lines.next().await;
            let (end, mut cost, mut batch) = (Instant::now() + PERIOD, 0, Vec::new());
            let has_ended = loop {
                let Some(Ok(line)) = next else { break true };
                for line in seam.pass(line) {
                    cost += line.data.len() + LINE_COST;
                    batch.push(line);
                }
                // Lines with one time are not parted, because the next subscription begins after that time.
                let last = batch.last().map(|it| it.time);
                match timeout_at(end, lines.next()).await {
                    Ok(line) => next = line,
                    Err(_) => break false,
                }
                let continues = matches!(&next, Some(Ok(it)) if Some(it.time) == last);
                if cost >= BUDGET * if continues { 2 } else { 1 } {
                    break true;
                }
            };
            self.send(batch, batches).await?;
            if has_ended {
                drop(lines);
                sleep_until(end).await;
                return Some(());
            }
        }
    }

    async fn send(&mut self, lines: Vec<LogMessage>, batches: &Batches) -> Option<()> {
        let mut by_task = BTreeMap::<TaskId, CopiedLines>::new();
        for line in lines {
            self.ends.insert(line.task.clone(), line.time);
            let batch = by_task
                .entry(line.task.clone())
                .or_insert_with(|| CopiedLines {
                    log: Some((&self.describe(&line)).into()),
                    frames: Vec::new(),
                });
            let frame = wire::logs::frame(&line.task, line.stream, line.time, line.data);
            batch.frames.push(frame);
        }
        // A service in a crash loop has ever new tasks.
        while self.ends.len() > KeptLog::MAX_PER_NODE {
            let oldest = self.ends.iter().min_by_key(|it| it.1)?.0.clone();
            self.ends.remove(&oldest);
        }
        for batch in by_task.into_values() {
            batches.send(Ok(batch)).await.ok()?;
        }
        Some(())
    }

    fn describe(&self, line: &LogMessage) -> KeptLog {
        let slot = self
            .broker
            .machine
            .view()
            .task(&line.task)
            .map(|it| it.slot);
        let kept = || self.broker.kept.to_read(&|it| it.task == line.task).pop();
        KeptLog {
            task: line.task.clone(),
            service: self.service.clone(),
            slot: slot.or_else(|| Some(kept()?.1.slot)).unwrap_or_default(),
            removed_at: line.time,
            origin: Some(line.node.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seam_drops_repeated_lines_and_marks_skipped_ones() {
        let ends = [("a", 20), ("b", 20), ("quiet", 1)];
        let ends = ends.map(|(task, time)| (task.into(), Timestamp(time)));
        let mut seam = Seam::new(ends.into(), Timestamp(10));
        let mut pass = |task: &str, time| {
            let lines = seam.pass(LogMessage {
                task: task.into(),
                service: "s".into(),
                node: "n".into(),
                stream: LogStream::Stdout,
                time: Timestamp(time),
                data: b"x".into(),
            });
            String::from_iter(lines.map(|it| String::from_utf8(it.data).unwrap()))
        };
        assert_eq!([pass("a", 15), pass("a", 20), pass("a", 21)], ["", "", "x"]);
        assert_eq!([pass("b", 30), pass("b", 30)], [&format!("{GAP}x"), "x"]);
        assert_eq!([pass("quiet", 30), pass("new", 5)], ["x", "x"]);
    }
}
