//! Runs a worker through random events against a fake manager, executor and disk. Checks invariants at each step, and
//! convergence once the faults stop.

use super::fixture::{key, running, secret_or_config, task, task_with};
use crate::worker::*;
use model::assignment::{AssignedTask, AssignmentChange, Assignments, digest};
use model::{DesiredState, SecretOrConfigId, TaskId, TaskState, Timestamp};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Clone, Debug)]
enum Event {
    /// The manager changes a task's desired state. The number selects the task and the state.
    SetDesired(u8),
    /// The manager sends the complete set of assignments.
    Complete,
    /// An outdated message arrives.
    Stale,
    /// A change is lost in transit.
    Lose(u8),
    /// The executor finishes an action. The number selects the action and its outcome.
    FinishAction(u8),
    /// A container exits by itself.
    Exit(u8),
    /// A health check reports a result.
    Health(u8),
    Acknowledge,
    Disconnect,
    Connect,
    /// The daemon is killed and restarted.
    Crash,
    /// The daemon restarts without its journal.
    CrashWithoutJournal,
    Time(u16),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => any::<u8>().prop_map(Event::SetDesired),
        1 => Just(Event::Complete),
        1 => Just(Event::Stale),
        1 => any::<u8>().prop_map(Event::Lose),
        12 => any::<u8>().prop_map(Event::FinishAction),
        2 => any::<u8>().prop_map(Event::Exit),
        3 => any::<u8>().prop_map(Event::Health),
        2 => Just(Event::Acknowledge),
        1 => Just(Event::Disconnect),
        2 => Just(Event::Connect),
        1 => Just(Event::Crash),
        1 => Just(Event::CrashWithoutJournal),
        3 => (1u16..3000).prop_map(Event::Time),
    ]
}

#[derive(Clone, Debug, Default)]
struct FakeContainer {
    created: bool,
    runs: bool,
    exit: Option<i64>,
    health: Option<Health>,
}

fn number(id: &TaskId) -> u32 {
    id.as_str()[1..].parse().expect("t and a number")
}

/// Every third task has a health check.
fn is_checked(id: &TaskId) -> bool {
    number(id).is_multiple_of(3)
}

/// Every second task uses one of two secrets.
fn secret_of(id: &TaskId) -> Option<&'static str> {
    match number(id) % 4 {
        0 => Some("s0"),
        2 => Some("s1"),
        _ => None,
    }
}

fn assigned(id: &TaskId, desired: DesiredState) -> AssignedTask {
    match secret_of(id) {
        Some(secret) => task_with(id.as_str(), desired, &[secret]),
        None => task(id.as_str(), desired),
    }
}

struct World {
    worker: Worker,
    now: Timestamp,
    index: u64,
    wanted: BTreeMap<TaskId, DesiredState>,
    next_task: u32,
    /// The tasks that the worker was assigned to stop. They must never start again.
    given_up: BTreeSet<TaskId>,
    host: BTreeMap<TaskId, FakeContainer>,
    pending: Vec<(TaskId, Action)>,
    journal: BTreeMap<String, JournalRecord>,
    /// The highest state reported since this process started.
    reported: BTreeMap<TaskId, TaskState>,
    committed: BTreeMap<TaskId, TaskState>,
    unacknowledged: Vec<(u64, Vec<(TaskId, TaskState)>)>,
    session: bool,
    wake: Option<Timestamp>,
    needs_complete: bool,
    /// The journal was lost at least once.
    lost_journal: bool,
}

impl World {
    fn new() -> World {
        let mut world = World {
            worker: Worker::new(vec![]),
            now: Timestamp(0),
            index: 1,
            wanted: BTreeMap::new(),
            next_task: 0,
            given_up: BTreeSet::new(),
            host: BTreeMap::new(),
            pending: vec![],
            journal: BTreeMap::new(),
            reported: BTreeMap::new(),
            committed: BTreeMap::new(),
            unacknowledged: vec![],
            session: false,
            wake: None,
            needs_complete: false,
            lost_journal: false,
        };
        world.input(Input::Found(vec![]));
        world
    }

    fn input(&mut self, input: Input) {
        for output in self.worker.step(self.now, input) {
            match output {
                Output::Journal(writes) => writes.into_iter().for_each(|w| self.write(w)),
                Output::Do(action) => self.enqueue(action),
                Output::Report { sequence, statuses } => self.report(sequence, statuses),
                Output::NeedComplete => {
                    assert!(self.session);
                    self.needs_complete = true;
                }
                Output::WakeAt(at) => {
                    assert!(at > self.now, "a wakeup requested in the past");
                    self.wake = Some(at);
                }
            }
        }
    }

    fn write(&mut self, write: JournalWrite) {
        match write {
            JournalWrite::Put(record) => {
                self.journal.insert(key(&record), record);
            }
            JournalWrite::Delete(id) => {
                self.journal.remove(id.as_str());
            }
        }
    }

    fn enqueue(&mut self, action: Action) {
        let id = match &action {
            Action::Prepare(task, secrets_and_configs) => {
                let own = secret_of(&task.id).map(SecretOrConfigId::from);
                assert!(
                    secrets_and_configs.keys().eq(own.as_ref()),
                    "{secrets_and_configs:?}"
                );
                task.id.clone()
            }
            Action::Start(id) | Action::Stop(id) | Action::Remove(id) => id.clone(),
            Action::Reach(..) => unreachable!("no task has routes"),
        };
        if matches!(action, Action::Prepare(..) | Action::Start(_)) {
            assert!(
                !self.given_up.contains(&id),
                "{id} was given up: {action:?}"
            );
            assert!(
                self.journal.contains_key(id.as_str()),
                "{id} is not in the journal"
            );
        }
        let others: Vec<_> = self
            .pending
            .iter()
            .filter(|(other, _)| *other == id)
            .collect();
        match action {
            Action::Stop(_) => assert!(others.len() <= 1),
            _ => assert!(others.is_empty(), "{id} is busy with {others:?}"),
        }
        self.pending.push((id, action));
    }

    fn report(&mut self, sequence: u64, statuses: Vec<(TaskId, model::TaskStatus)>) {
        assert!(self.session, "a report without a session");
        let mut states = vec![];
        for (id, status) in statuses {
            let before = self.reported.insert(id.clone(), status.state);
            assert!(
                before <= Some(status.state),
                "{id} went back to an earlier state"
            );
            if status.state >= TaskState::Running {
                let written = match self.journal.get(id.as_str()) {
                    Some(JournalRecord::Task(record)) => record.status.state,
                    other => panic!("{id} was reported before it was written: {other:?}"),
                };
                assert_eq!(written, status.state, "{id}: journal before report");
            }
            states.push((id, status.state));
        }
        self.unacknowledged.push((sequence, states));
    }

    /// The secrets that the assigned tasks use.
    fn secrets_and_configs(&self) -> BTreeSet<SecretOrConfigId> {
        let secrets = self.wanted.keys().filter_map(secret_of);
        secrets.map(SecretOrConfigId::from).collect()
    }

    fn assignments(&self, complete: bool, changes: Vec<AssignmentChange>) -> Assignments {
        Assignments {
            index: self.index,
            complete,
            changes,
            digest: digest(
                self.wanted.iter().map(|(id, desired)| (id, *desired)),
                self.secrets_and_configs().iter(),
            ),
        }
    }

    fn complete(&mut self) {
        let put =
            |(id, desired): (&TaskId, &DesiredState)| AssignmentChange::Put(assigned(id, *desired));
        let secrets_and_configs = self.secrets_and_configs().into_iter();
        let secrets_and_configs = secrets_and_configs
            .map(|id| AssignmentChange::PutSecretOrConfig(secret_or_config(id.as_str())));
        let changes = secrets_and_configs
            .chain(self.wanted.iter().map(put))
            .collect();
        let message = self.assignments(true, changes);
        self.needs_complete = false;
        for id in self.host.keys().chain(self.reported.keys()) {
            if self
                .wanted
                .get(id)
                .is_none_or(|desired| *desired >= DesiredState::Shutdown)
            {
                self.given_up.insert(id.clone());
            }
        }
        self.input(Input::Assignments(message));
    }

    fn set_desired(&mut self, pick: u8, lost: bool) {
        self.index += 1;
        let before = self.secrets_and_configs();
        let ids: Vec<TaskId> = self.wanted.keys().cloned().collect();
        let change = if ids.len() < 3 || pick < 60 {
            self.next_task += 1;
            let id = TaskId::from(format!("t{:04}", self.next_task));
            let desired = if pick.is_multiple_of(2) {
                DesiredState::Running
            } else {
                DesiredState::Ready
            };
            self.wanted.insert(id.clone(), desired);
            AssignmentChange::Put(assigned(&id, desired))
        } else {
            let id = ids[usize::from(pick) % ids.len()].clone();
            let next_state = match self.wanted[&id] {
                DesiredState::Ready if pick.is_multiple_of(2) => Some(DesiredState::Complete),
                DesiredState::Ready => Some(DesiredState::Running),
                DesiredState::Running | DesiredState::Complete => Some(DesiredState::Shutdown),
                DesiredState::Shutdown => Some(DesiredState::Remove),
                DesiredState::Remove => None,
            };
            match next_state {
                Some(desired) => {
                    self.wanted.insert(id.clone(), desired);
                    AssignmentChange::SetDesired(id, desired)
                }
                None => {
                    self.wanted.remove(&id);
                    AssignmentChange::Remove(id)
                }
            }
        };
        if lost || !self.session {
            return;
        }
        let (id, gone) = match &change {
            AssignmentChange::Put(task) => (task.id.clone(), false),
            AssignmentChange::SetDesired(id, desired) => {
                (id.clone(), *desired >= DesiredState::Shutdown)
            }
            AssignmentChange::Remove(id) => (id.clone(), true),
            AssignmentChange::PutSecretOrConfig(_) | AssignmentChange::RemoveSecretOrConfig(_) => {
                unreachable!("desired states apply to tasks")
            }
        };
        if gone {
            self.given_up.insert(id);
        }
        let after = self.secrets_and_configs();
        let new = after.difference(&before);
        let mut changes: Vec<_> = new
            .map(|id| AssignmentChange::PutSecretOrConfig(secret_or_config(id.as_str())))
            .collect();
        changes.push(change);
        let gone = before.difference(&after).cloned();
        changes.extend(gone.map(AssignmentChange::RemoveSecretOrConfig));
        let message = self.assignments(false, changes);
        self.input(Input::Assignments(message));
    }

    /// The executor finishes one action; a stop cancels the task's other pending actions.
    fn finish_action(&mut self, pick: u8) {
        if self.pending.is_empty() {
            return;
        }
        let (id, action) = self.pending.remove(usize::from(pick) % self.pending.len());
        let fails = pick.is_multiple_of(11);
        let failure = Failure {
            message: "no".into(),
            permanent: pick.is_multiple_of(2),
        };
        let host = self.host.entry(id.clone()).or_default();
        let overtaken = |other: &(TaskId, Action)| other.0 != id;
        let outcome = match action {
            Action::Prepare(..) if fails => Outcome::PrepareFailed(failure),
            Action::Prepare(..) => {
                host.created = true;
                Outcome::Prepared
            }
            Action::Start(_) if fails => Outcome::StartFailed(failure),
            Action::Start(_) => {
                host.runs = true;
                if is_checked(&id) {
                    host.health = Some(Health::Starting(String::new()));
                    Outcome::Checked(running(id.as_str()))
                } else {
                    Outcome::Started(running(id.as_str()))
                }
            }
            Action::Stop(_) if fails => {
                self.pending.retain(overtaken);
                Outcome::StopFailed("no".into())
            }
            Action::Stop(_) => {
                self.pending.retain(overtaken);
                if host.runs {
                    host.exit = Some(143);
                }
                host.runs = false;
                Outcome::Stopped
            }
            Action::Reach(..) => Outcome::Reached,
            Action::Remove(_) if fails => Outcome::RemoveFailed("no".into()),
            Action::Remove(_) => {
                assert!(!host.runs, "{id} was removed while running");
                self.host.remove(&id);
                Outcome::Removed
            }
        };
        self.input(Input::Did(id, outcome));
    }

    fn exit(&mut self, pick: u8) {
        let runs: Vec<TaskId> = self
            .host
            .iter()
            .filter(|(_, h)| h.runs)
            .map(|(id, _)| id.clone())
            .collect();
        if runs.is_empty() {
            return;
        }
        let id = runs[usize::from(pick) % runs.len()].clone();
        let host = self.host.get_mut(&id).expect("it runs");
        host.runs = false;
        host.exit = Some(i64::from(pick % 2));
        let exit = Exit {
            code: i64::from(pick % 2),
            at: self.now,
            ..Exit::default()
        };
        self.input(Input::Did(id, Outcome::Exited(exit)));
    }

    fn health(&mut self, pick: u8) {
        let checked = self
            .host
            .iter()
            .filter(|(_, h)| h.runs && h.health.is_some());
        let checked: Vec<TaskId> = checked.map(|(id, _)| id.clone()).collect();
        if checked.is_empty() {
            return;
        }
        let id = checked[usize::from(pick) % checked.len()].clone();
        let health = match pick % 5 {
            0 => Health::Unhealthy("no".into()),
            1 => Health::Starting("not yet".into()),
            _ => Health::Healthy,
        };
        // Once healthy or unhealthy, it never returns to starting.
        let host = self.host.get_mut(&id).expect("it runs");
        let starts = matches!(host.health, Some(Health::Starting(_)));
        if starts || !matches!(health, Health::Starting(_)) {
            host.health = Some(health.clone());
            self.input(Input::Did(id, Outcome::Health(health)));
        }
    }

    fn all_healthy(&mut self) {
        let checked = self
            .host
            .iter()
            .filter(|(_, h)| h.runs && h.health.is_some());
        let checked: Vec<TaskId> = checked.map(|(id, _)| id.clone()).collect();
        for id in checked {
            self.input(Input::Did(id, Outcome::Health(Health::Healthy)));
        }
    }

    fn acknowledge(&mut self) {
        let Some((sequence, _)) = self.unacknowledged.last().cloned() else {
            return;
        };
        for (_, states) in std::mem::take(&mut self.unacknowledged) {
            for (id, state) in states {
                let known = self.committed.entry(id).or_insert(state);
                *known = (*known).max(state);
            }
        }
        self.input(Input::Reported { sequence });
    }

    fn disconnect(&mut self) {
        self.session = false;
        self.unacknowledged.clear();
        self.needs_complete = false;
        self.input(Input::SessionDown);
    }

    fn connect(&mut self) {
        if !self.session {
            self.session = true;
            self.input(Input::SessionUp { node: "n".into() });
            self.complete();
        }
    }

    fn crash(&mut self, keep_journal: bool) {
        if !keep_journal {
            self.journal.clear();
            self.lost_journal = true;
        }
        self.session = false;
        self.unacknowledged.clear();
        self.pending.clear();
        self.reported.clear();
        self.needs_complete = false;
        self.worker = Worker::new(self.journal.values().cloned().collect());
        let found = self.host.iter().filter(|(_, host)| host.created);
        let found = found.map(|(id, host)| {
            let container = running(id.as_str());
            let existing = match (host.runs, host.exit) {
                (true, _) => match host.health.clone() {
                    None | Some(Health::Healthy) => Existing::Running(container),
                    Some(health) => Existing::Checked(container, health),
                },
                (false, Some(code)) => Existing::Exited(
                    container,
                    Exit {
                        code,
                        ..Exit::default()
                    },
                ),
                (false, None) => Existing::Created,
            };
            (id.clone(), existing)
        });
        let found = found.collect();
        self.input(Input::Found(found));
    }

    fn time(&mut self, millis: u64) {
        self.now = self.now + Duration::from_millis(millis);
        if self.wake.is_some_and(|at| at <= self.now) {
            self.wake = None;
            self.input(Input::Tick);
        }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::SetDesired(pick) => self.set_desired(pick, false),
            Event::Lose(pick) => self.set_desired(pick, true),
            Event::Complete if self.session => self.complete(),
            Event::Stale if self.session && self.worker.index() > 0 => {
                let mut old = self.assignments(true, vec![]);
                old.index = self.worker.index() - 1;
                self.input(Input::Assignments(old));
            }
            Event::FinishAction(pick) => self.finish_action(pick),
            Event::Exit(pick) => self.exit(pick),
            Event::Health(pick) => self.health(pick),
            Event::Acknowledge => self.acknowledge(),
            Event::Disconnect => self.disconnect(),
            Event::Connect => self.connect(),
            Event::Crash => self.crash(true),
            Event::CrashWithoutJournal => self.crash(false),
            Event::Time(millis) => self.time(u64::from(millis)),
            Event::Complete | Event::Stale => {}
        }
        if self.needs_complete && self.session {
            self.complete();
        }
    }

    /// Stops the faults. The node must reach the desired state within a bounded time.
    fn settle(&mut self) {
        self.connect();
        self.index += 1;
        self.complete();
        for _ in 0..100 {
            // 1 makes the executor succeed.
            while !self.pending.is_empty() {
                self.finish_action(1);
            }
            self.all_healthy();
            self.acknowledge();
            self.time(1000);
            if self.needs_complete {
                self.complete();
            }
        }
    }

    fn check_settled(&self) {
        for (id, host) in self.host.iter().filter(|(_, host)| host.created) {
            let desired = self.wanted.get(id);
            assert!(desired.is_some(), "{id} is left over");
            let running = [DesiredState::Running, DesiredState::Complete];
            let wanted = desired.is_some_and(|w| running.contains(w));
            assert!(
                !host.runs || wanted,
                "{id} is running, but its desired state is {desired:?}"
            );
        }
        for (id, desired) in &self.wanted {
            let state = self.committed.get(id).copied();
            match desired {
                DesiredState::Ready => {
                    assert!(state >= Some(TaskState::Ready), "{id} is {state:?}");
                }
                DesiredState::Running | DesiredState::Complete => {
                    assert!(state >= Some(TaskState::Running), "{id} is {state:?}");
                    let runs = self.host.get(id).is_some_and(|host| host.runs);
                    // Without its journal, a worker reruns a finished task unless the manager has recorded its exit.
                    let again = self.lost_journal && state.is_some_and(TaskState::is_terminal);
                    assert!(
                        again || runs == (state == Some(TaskState::Running)),
                        "{id} is {state:?}"
                    );
                }
                _ => assert!(
                    state.is_some_and(TaskState::is_terminal),
                    "{id} is {state:?}"
                ),
            }
        }
        let known = self.worker.statuses().map(|(id, _)| id.clone());
        assert_eq!(
            known.collect::<Vec<_>>(),
            self.wanted.keys().cloned().collect::<Vec<_>>()
        );
        let written = self.journal.len() - 1;
        assert_eq!(
            written,
            self.wanted.len(),
            "the journal must hold exactly the assigned tasks"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]
    #[test]
    fn a_worker_converges_after_random_faults(events in prop::collection::vec(event(), 1..150)) {
        let mut world = World::new();
        world.connect();
        for event in events {
            world.apply(event);
        }
        world.settle();
        world.check_settled();
    }
}
