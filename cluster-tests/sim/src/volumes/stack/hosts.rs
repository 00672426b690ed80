//! A host's tasks, its calls about volumes, and its part in moves.

use super::{Host, World};
use crate::volumes::exchange::{self, Report, exchange};
use leader::{Input, SessionId};
use model::assignment::AssignedTask;
use model::volume::copies::Copies;
use model::volume::moves::{self, Fate, News, Order, Pass, Progress, retired_name};
use model::{DesiredState, MoveId, TaskState, TaskStatus};

/// No host has this image.
pub(super) const MISSING_IMAGE: &str = "missing";
pub(super) const FULL_DISK: &str = "No space left on device";

impl Host {
    /// The volumes of its running tasks, once for each task.
    pub(super) fn used_volumes(&self) -> impl Iterator<Item = &String> {
        let tasks = self.agent.has.tasks.values();
        let running = tasks.filter(|(_, status)| self.is_up && status.state == TaskState::Running);
        running.flat_map(|(task, _)| task.spec.container.mounts.iter().map(|it| &it.source))
    }

    /// Retires its own volume of this name, because the claimed one comes here.
    pub(super) fn vacate(&mut self, volume: &str, serial: u64) -> Result<(), String> {
        if self.used_volumes().any(|it| it == volume) {
            return Err("a container uses the volume".into());
        }
        self.disk
            .retire(volume, retired_name(volume, &serial.to_string()));
        Ok(())
    }

    pub(super) fn tell_of_move(&mut self, id: &MoveId, volume: &str, news: News) {
        let (id, volume) = (id.clone(), volume.into());
        (self.news).push(exchange::News::Move(moves::Report { id, volume, news }));
    }

    fn copies(&self) -> Copies {
        let own = self.disk.copies();
        let of_standbys = self.standbys.iter().flat_map(|(id, it)| it.copies(id));
        Copies {
            list: own.list.iter().cloned().chain(of_standbys).collect(),
            ..own
        }
    }
}

impl World {
    pub(super) fn lose_power(&mut self, host: usize) {
        let own = &mut self.hosts[host];
        (own.is_up, own.agent.session) = (false, None);
        (own.moves, own.backups, own.news) = Default::default();
        own.agent.end_tasks(self.now);
    }

    pub(super) fn run_agent(&mut self, host: usize) {
        let node = self.hosts[host].node.clone();
        for id in Vec::from_iter(self.hosts[host].agent.has.tasks.keys().cloned()) {
            let (task, status) = self.hosts[host].agent.has.tasks[&id].clone();
            let (state, error) = self.next_state(host, &task, status.state);
            if state != status.state {
                let status = TaskStatus {
                    error: error.into(),
                    ..TaskStatus::new(state, self.now, state.name())
                };
                (self.hosts[host].agent.has.tasks).insert(id, (task, status));
            }
        }
        let (number, agent) = (self.serial(), &mut self.hosts[host].agent);
        let input = match agent.session {
            None => Input::SessionOpened {
                node,
                session: *agent.session.insert(SessionId(number)),
                description: agent.description.clone(),
                addr: format!("10.0.0.{host}"),
                absence_limit: None,
                presence_port: None,
                held: None,
            },
            Some(session) => {
                let news = agent.has.tasks.iter().filter(|(id, (_, status))| {
                    (self.store.task(id)).is_some_and(|it| it.status.state < status.state)
                });
                Input::Report {
                    node,
                    session,
                    sequence: number,
                    updates: news.map(|(id, it)| (id.clone(), it.1.clone())).collect(),
                }
            }
        };
        self.tell(input);
    }

    fn next_state(
        &mut self,
        host: usize,
        task: &AssignedTask,
        state: TaskState,
    ) -> (TaskState, &'static str) {
        let disk = &mut self.hosts[host].disk;
        let volumes = Vec::from_iter(task.spec.container.mounts.iter().map(|it| &it.source));
        match state {
            _ if state.is_terminal() => (state, ""),
            _ if task.desired >= DesiredState::Shutdown => (TaskState::Shutdown, ""),
            TaskState::Assigned if task.spec.container.image == MISSING_IMAGE => {
                (TaskState::Rejected, "no such image")
            }
            TaskState::Assigned if task.claims.iter().all(|it| disk.check(it)) => {
                (TaskState::Ready, "")
            }
            TaskState::Assigned => (TaskState::Rejected, "a volume is missing"),
            TaskState::Ready if task.desired != DesiredState::Running => (state, ""),
            TaskState::Ready
                if volumes
                    .iter()
                    .any(|it| disk.volumes.get(*it).is_none_or(|it| it.is_leaving)) =>
            {
                (TaskState::Failed, "a volume has left")
            }
            TaskState::Ready => {
                volumes.iter().for_each(|it| self.check_rows(host, it));
                (TaskState::Running, "")
            }
            _ => {
                volumes
                    .iter()
                    .for_each(|it| self.write_row(host, it, &task.id));
                (state, "")
            }
        }
    }

    /// Reports to the leader, and takes its orders.
    pub(super) fn call(&mut self, host: usize) {
        let (now, standbys) = (self.clocks(), self.report_standbys(host));
        let own = &mut self.hosts[host];
        let report = Report {
            node: own.node.clone(),
            copies: Some(own.copies()),
            standbys,
            news: std::mem::take(&mut own.news),
        };
        let answer = exchange(&self.store, &mut self.planner, now, report);
        (own.moves, own.backups) = (
            answer.orders.moves.unwrap_or_default(),
            answer.orders.backups,
        );
        if let Some(orders) = answer.orders.standbys {
            self.follow_standbys(host, orders);
        }
        // The real daemon installs a volume before the agent starts a task with it.
        for order in self.hosts[host].moves.clone() {
            if let Order::Own { .. } = order {
                self.obey(host, order);
            }
        }
        answer.proposals.into_iter().for_each(|it| self.write(it));
    }

    /// One step of all that the host has been ordered to do.
    pub(super) fn work(&mut self, host: usize) {
        for order in self.hosts[host].moves.clone() {
            self.obey(host, order);
        }
        for order in self.hosts[host].orders.standbys.clone() {
            self.work_on_standby(host, &order);
        }
        for order in self.hosts[host].backups.clone() {
            self.work_on_backup(host, order);
        }
    }

    /// Whether the host has the order to serve this pass of a move.
    pub(super) fn serves(
        &self,
        host: usize,
        (moved, volume): (&MoveId, &str),
        asked: Pass,
    ) -> bool {
        let allows = |order: &Order| matches!(order, Order::Send { id, claim, pass, .. } if id == moved && claim.volume == volume && *pass >= asked);
        self.hosts[host].moves.iter().any(allows)
            && (self.files(host, volume)).is_some_and(|it| it.is_leaving || asked == Pass::First)
    }

    fn obey(&mut self, host: usize, order: Order) {
        let own = &mut self.hosts[host];
        match order {
            Order::Send {
                id, claim, pass, ..
            } => {
                match (
                    own.disk.check(&claim),
                    own.disk.volumes.get_mut(&claim.volume),
                ) {
                    (true, Some(files)) => files.is_leaving |= pass == Pass::Last,
                    _ => own.tell_of_move(&id, &claim.volume, News::Failed("it is missing".into())),
                }
            }
            Order::Receive {
                id,
                volume,
                source,
                pass,
                ..
            } => {
                if let Some(news) =
                    self.receive((self.host_of(&source.node), host), (&id, &volume), pass)
                {
                    self.hosts[host].tell_of_move(&id, &volume, news);
                }
            }
            Order::Own {
                volume,
                mark,
                follows,
                adopted,
            } => {
                if let Some(files) = own.disk.volumes.get_mut(&volume) {
                    if Some(&files.mark) == adopted.as_ref() {
                        (files.mark, files.follows) = (mark.clone(), follows.clone());
                    }
                    files.is_leaving &= files.mark != mark;
                }
                own.disk.install(&volume, &mark, &follows);
            }
            Order::Discard { id, volume } => {
                drop(own.disk.sealed.remove(&(volume, id.to_string())))
            }
            Order::Retire {
                id,
                volume,
                mark,
                name,
                fate,
            } => {
                if let Some(files) = own.disk.sealed.remove(&(volume.clone(), mark.clone())) {
                    own.disk.volumes.insert(name, files.marked(""));
                } else if own.disk.has_mark(&volume, &mark) {
                    if !own.used_volumes().any(|it| *it == volume) {
                        own.disk.retire(&volume, name);
                    }
                } else if !own.disk.volumes.contains_key(&name) {
                    own.tell_of_move(&id, &volume, News::Gone);
                } else if fate == Fate::Expired {
                    own.disk.volumes.remove(&name);
                }
            }
        }
    }

    fn receive(
        &mut self,
        (from, to): (usize, usize),
        (id, volume): (&MoveId, &str),
        pass: Pass,
    ) -> Option<News> {
        let progress = Progress::default();
        if self.hosts[to].disk.arrived(volume, id.as_str()).is_some() {
            return Some(News::Copied { pass, progress });
        }
        let serial = self.serial();
        if self.hosts[to].is_full {
            return Some(News::Failed(FULL_DISK.into()));
        } else if let Err(why) = self.hosts[to].vacate(volume, serial) {
            return Some(News::Failed(why));
        } else if !self.serves(from, (id, volume), pass) {
            return None;
        }
        if pass == Pass::Last {
            let copy = self.files(from, volume)?.clone().marked(id.as_str());
            (self.hosts[to].disk.sealed).insert((volume.into(), id.to_string()), copy);
        }
        Some(News::Copied { pass, progress })
    }
}
