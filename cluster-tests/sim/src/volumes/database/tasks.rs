//! A host's agent: its session with the leader, and tasks that treat the volume as real ones do.

use super::World;
use crate::volumes::VOLUME;
use crate::volumes::disk::DEAD_DISK;
use leader::recovery::{adopt, copies_of_tasks, stopped_tasks};
use leader::{Input, SessionId};
use model::assignment::AssignedTask;
use model::backup::RecoveryChange;
use model::{Change, ClaimState, DesiredState, TaskId, TaskState, TaskStatus, volume::restore};

/// The place in the network that has the sessions. Its links fail on their own, so the leader's verdict on a node says
/// nothing about that node's leases.
pub(super) const DISPATCHER: usize = 101;

impl World {
    /// One step of a host's tasks, which run on without a session.
    pub(super) fn run_agent(&mut self, host: usize) {
        if !self.hosts.is_on(host) || self.hosts[host].complete.is_some() {
            return;
        }
        self.end_overruling(host);
        self.run_tasks(host);
        let node = self.hosts[host].node.clone();
        if self.office.is_none()
            || self.store.node(&node).is_none()
            || !self.hosts.network.connects(host, DISPATCHER)
        {
            return;
        }
        let Some(session) = self.agents[host].session else {
            return self.connect(host);
        };
        let is_news = |id: &TaskId, status: &TaskStatus| {
            (self.store.task(id)).is_some_and(|it| it.status.state < status.state)
        };
        let tasks = self.agents[host].has.tasks.iter();
        let news = tasks.filter(|(id, (_, status))| is_news(id, status));
        let updates = Vec::from_iter(news.map(|(id, (_, status))| (id.clone(), status.clone())));
        let sequence = self.hosts.tick();
        self.step(Input::Report {
            node,
            session,
            sequence,
            updates,
        });
        self.commit();
    }

    /// The rules apply to a host again once it has no task from before, or has the claim and the leader's assignments.
    fn end_overruling(&mut self, host: usize) {
        let agent = &self.agents[host];
        let has_ended = (agent.has.tasks.values()).all(|(_, status)| status.state.is_terminal());
        let is_primary = self.primary() == Some(host)
            && agent.session.is_some()
            && (self.store.recovery()).is_none_or(|it| it.awaited.is_empty());
        self.hosts[host].is_overruled &= !has_ended && !is_primary;
    }

    fn connect(&mut self, host: usize) {
        let (node, has) = (self.hosts[host].node.clone(), self.agents[host].has.clone());
        if (self.store.recovery()).is_some_and(|it| it.unheard.contains(&node)) {
            self.write(stopped_tasks(&self.store, &node, &has, self.hosts.now));
            for task in has.tasks.values() {
                self.write(adopt(&self.store, &node, task, self.hosts.now).unwrap_or_default());
            }
            let copies = copies_of_tasks(&self.store, &node, &has).into_iter();
            let heard = Change::Recovery(RecoveryChange::Heard(node.clone()));
            self.write(copies.chain([heard]).collect());
        }
        let session = SessionId(self.hosts.tick());
        self.agents[host].session = Some(session);
        self.step(Input::SessionOpened {
            node,
            session,
            description: self.agents[host].description.clone(),
            addr: format!("10.0.0.{host}"),
            absence_limit: None,
            presence_port: None,
            held: None,
        });
        self.commit();
    }

    fn run_tasks(&mut self, host: usize) {
        let mut tasks = std::mem::take(&mut self.agents[host].has.tasks);
        for (task, status) in tasks.values_mut() {
            let (state, error) = self.next_state(host, task, status.state);
            if state != status.state {
                *status = TaskStatus::new(state, self.hosts.now, state.name());
                status.error = error;
            }
        }
        if !tasks
            .values()
            .any(|(_, status)| status.state == TaskState::Running)
        {
            self.hosts[host].users.clear();
        }
        self.hosts[host].is_revoked = false;
        self.agents[host].has.tasks = tasks;
    }

    /// Returns the task's error too.
    fn next_state(
        &mut self,
        host: usize,
        task: &AssignedTask,
        mut state: TaskState,
    ) -> (TaskState, String) {
        let is_killed = self.hosts[host].is_revoked && state >= TaskState::Ready;
        let disk = &mut self.hosts[host].disk;
        if state.is_terminal() {
            return (state, String::new());
        }
        if task.desired >= DesiredState::Shutdown {
            return (TaskState::Shutdown, String::new());
        }
        if state == TaskState::Assigned {
            if let Some(claim) = task.claims.iter().find(|claim| !disk.check(claim)) {
                let is_leaving = disk.volumes.get(VOLUME).is_some_and(|it| it.is_leaving);
                let error = match claim.state {
                    _ if disk.is_dead => DEAD_DISK.into(),
                    ClaimState::New | ClaimState::Adopted if is_leaving => restore::outdated(claim),
                    ClaimState::New => restore::arriving(VOLUME, "incoming"),
                    _ => restore::unusable(claim, "is missing"),
                };
                return (TaskState::Rejected, error);
            }
            state = TaskState::Ready;
        }
        if disk.is_dead {
            return (TaskState::Failed, DEAD_DISK.into());
        }
        if state == TaskState::Ready && task.desired != DesiredState::Running {
            return (state, String::new());
        }
        if is_killed {
            return (TaskState::Failed, "another host has taken over".into());
        }
        let files = disk.volumes.get(VOLUME);
        if state != TaskState::Running && files.is_none_or(|it| it.is_leaving) {
            let error = task.claims.first().map(|claim| restore::outdated(claim));
            return (TaskState::Failed, error.unwrap_or_default());
        }
        if state == TaskState::Ready && self.hosts[host].has_lease(VOLUME, self.hosts.now) {
            self.hosts.start(host, VOLUME, &self.store);
            state = TaskState::Running;
        }
        if state == TaskState::Running && !self.hosts.write(host, VOLUME) {
            self.hosts.count("paused");
        }
        (state, String::new())
    }
}
