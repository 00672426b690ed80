//! The steps of the host whose turn it is. However a run ends, the node gets its availability back.

mod departed;

use super::{Action, Facts, forecast, health, receivers, replace_run};
use crate::requests::decide_own;
use model::address::FloatingAddress;
use model::control::Write;
use model::node::DrainConfig;
use model::reboot::{Host, Order, Run, Step, Undrained};
use model::routing::RoutingWrite;
use model::service::UpdateOrder;
use model::volume::moves::MoveChange;
use model::{
    Availability, Change, IdSource, Mode, Node, NodeId, NodeSpec, NodeState, ServiceId, Task,
    TaskState,
};
use std::time::Duration;
use store::Store;

/// How long a new leader lets the nodes report before a step counts as overdue. It may itself have been away that long.
const NEW_LEADER_GRACE: Duration = Duration::from_secs(30);
/// The characters of a reason, which may quote a host.
const MAX_REASON: usize = 600;
/// The drain of a reboot moves the tasks of all services at once.
pub(super) const START_FIRST: DrainConfig = DrainConfig {
    parallelism: 0,
    order: Some(UpdateOrder::StartFirst),
};
/// Stops the tasks that the drain has left, because they fit on no other node.
const STOP_FIRST: DrainConfig = DrainConfig {
    parallelism: 0,
    order: Some(UpdateOrder::StopFirst),
};

struct Turn<'a> {
    view: &'a Store,
    facts: &'a Facts,
    run: &'a Run,
    node: &'a Node,
}

/// Why a step does not advance.
enum Halt {
    /// It waits, within its time limit.
    Waits(String),
    Fails(String),
}

type Next = Result<Action, Halt>;

fn wait_if(missing: Option<String>) -> Result<(), Halt> {
    missing.map_or(Ok(()), |why| Err(Halt::Waits(why)))
}

pub(super) fn decide(
    view: &Store,
    facts: &Facts,
    run: &Run,
    host: &Host,
    ids: &mut dyn IdSource,
) -> Action {
    let Some(node) = view.node(&host.node) else {
        let failed = Run {
            step: Step::Failed,
            since: facts.now,
            reason: "the node was removed".into(),
            ..run.clone()
        };
        return Action::Propose(vec![replace_run(view, failed)]);
    };
    let turn = Turn {
        view,
        facts,
        run,
        node,
    };
    match turn.next(ids) {
        Ok(action) => action,
        Err(Halt::Fails(why)) => turn.fail(&why),
        Err(Halt::Waits(why)) if turn.is_overdue() => turn.fail(&format!(
            "the time limit of {} s has passed, and {why}",
            run.options.timeout.as_secs()
        )),
        Err(Halt::Waits(why)) => turn.show(&why),
    }
}

pub(super) fn set_availability(
    node: &Node,
    availability: Availability,
    drain: Option<DrainConfig>,
) -> Change {
    Change::UpdateNodeSpec {
        id: node.id.clone(),
        if_version: node.meta.version,
        spec: NodeSpec {
            availability,
            drain,
            ..node.spec.clone()
        },
    }
}

pub(super) fn can_spare_a_manager(facts: &Facts) -> bool {
    facts.voters.len() > 2
}

/// Whether another node would serve the address.
pub(super) fn can_leave(view: &Store, address: &FloatingAddress, holder: &NodeId) -> bool {
    let next = crate::addresses::choose(view, address, Some(holder)).and_then(|id| view.node(&id));
    next.is_some_and(|next| {
        next.spec.availability != Availability::Drain
            && (!view.has_routes() || crate::routing::runs_router(view, next))
    })
}

fn fits_nowhere(task: &Task) -> bool {
    task.is_wanted() && task.status.state == TaskState::Pending && !task.status.error.is_empty()
}

impl Turn<'_> {
    fn next(&self, ids: &mut dyn IdSource) -> Next {
        match self.run.step {
            // The host may already have its order, so even a canceled run stays in this step, and keeps other reboots
            // from beginning.
            Step::Rebooting => self.reboot(),
            Step::Resuming | Step::Rebalancing if self.run.is_canceled => Ok(self.end_turn()),
            _ if self.run.is_canceled => Ok(self.undrain(self.at(Step::Canceled))),
            Step::Checking => self.check(ids),
            Step::Moving => self.move_volumes(ids),
            Step::Draining | Step::Stopping if self.is_needed() => {
                Ok(self.undrain(self.at(Step::Checking)))
            }
            Step::Draining => self.watch_drain()?.map_or_else(|| self.drain(), Ok),
            Step::Stopping => self.watch_drain()?.map_or_else(|| self.stop(), Ok),
            Step::Resuming => self.resume(),
            Step::Rebalancing => self.finish(),
            Step::Done | Step::Canceled | Step::Failed => Ok(Action::Wait),
        }
    }

    fn check(&self, ids: &mut dyn IdSource) -> Next {
        let Turn {
            view, facts, node, ..
        } = *self;
        self.await_all_hosts()?;
        wait_if(health::outdated_standby(view, facts, &node.id))?;
        wait_if(health::unfinished_work(view, &node.id))?;
        let is_later = |id: &NodeId| self.run.is_later(id);
        let forecast::Prediction {
            forecast, doubts, ..
        } = forecast::predict(view, facts, node, true, &is_later, ids);
        if let Some(why) = forecast.obstacles.into_iter().next() {
            return Err(Halt::Fails(why));
        }
        self.accept_pause(forecast.pauses.into_iter().next())?;
        wait_if(doubts.into_iter().next())?;
        // The leader steps down before any address moves, because a new leader would not wait for the requests at a
        // moving address.
        if self.must_step_down()? {
            return Ok(Action::StepDown);
        }
        let mut next = self.at(Step::Moving);
        let healthy =
            health::services_on(view, &node.id).filter(|service| health::is_healthy(view, service));
        next.services.extend(
            healthy
                .map(|service| service.id.clone())
                .filter(|id| !self.run.services.contains(id)),
        );
        Ok(self.propose(next, Vec::new()))
    }

    /// Moves the host's addresses and volumes away, and then begins its drain. It makes one move at a time, which
    /// keeps each pause short. The node stays active until then, so a task restarts there if its move fails.
    fn move_volumes(&self, ids: &mut dyn IdSource) -> Next {
        let Turn {
            view,
            facts,
            node,
            run,
        } = *self;
        if let Some(id) = &run.moving {
            return self.follow_move(id);
        }
        if let Some(action) = self.await_moved_tasks(ids)? {
            return Ok(action);
        }
        self.await_all_hosts()?;
        if let Some(address) = self
            .addresses()
            .find(|address| can_leave(view, address, &node.id) && !self.is_overdue())
        {
            let (address, to) = (address.spec.address.addr(), None);
            let write = Write::Routing(Box::new(RoutingWrite::MoveAddress { address, to }));
            return Ok(self.propose(
                run.clone(),
                decide_own(view, facts.now, ids, write).map_err(Halt::Waits)?,
            ));
        }
        self.await_addresses()?;
        wait_if(health::missing_standby(view, facts, &node.id))?;
        wait_if(health::outdated_standby(view, facts, &node.id))?;
        let claims = || view.claims().filter(|claim| claim.node == node.id);
        if let Some(claim) = claims().find(|claim| health::has_standby(claim)) {
            let is_later = |id: &NodeId| run.is_later(id);
            let gets_another = receivers::has_time(view, claim, facts.now)
                && receivers::better_standby(view, claim, &is_later).is_some();
            wait_if(gets_another.then(|| {
                format!(
                    "volume {} gets a standby on a host that needs no reboot",
                    claim.volume
                )
            }))?;
            let (member, changes) =
                receivers::begin_move(view, facts, claim, &is_later, ids).map_err(Halt::Waits)?;
            let lacks_memory = view
                .memory(&member.node)
                .shortfall(receivers::weight(view, claim))
                > 0;
            wait_if(lacks_memory.then(|| receivers::lack_of_memory(claim)))?;
            let moving = changes.iter().find_map(|change| match change {
                Change::Move(MoveChange::Begin { id, .. }) => Some(id.clone()),
                _ => None,
            });
            return Ok(self.propose(
                Run {
                    moving,
                    ..self.at(Step::Moving)
                },
                changes,
            ));
        }
        wait_if(health::unfinished_work(view, &node.id))?;
        wait_if(
            claims()
                .find(|claim| claim.backup_run().is_some())
                .map(|claim| format!("volume {} is being backed up", claim.volume)),
        )?;
        // A service may have got a task on the host since the step of checking.
        if let Some(why) = super::services::unchecked_data(view, node, &run.services) {
            return Err(Halt::Fails(why));
        }
        let mut writers = claims()
            .flat_map(|claim| view.tasks_using(claim))
            .filter(|task| task.is_wanted() && !view.is_disposable(&task.service));
        self.accept_pause(
            writers
                .next()
                .map(|task| forecast::nowhere_else(&task.service_name)),
        )?;
        let NodeSpec {
            availability,
            drain,
            ..
        } = node.spec;
        let next = Run {
            before: Some(Undrained {
                availability,
                drain,
            }),
            ..self.at(Step::Draining)
        };
        Ok(self.propose(
            next,
            vec![set_availability(
                node,
                Availability::Drain,
                Some(START_FIRST),
            )],
        ))
    }

    fn drain(&self) -> Next {
        let Turn { view, node, .. } = *self;
        self.ensure_drained()?;
        // Only running tasks count. One that has not begun to run serves nobody, and its successor may be stuck for
        // the same reason.
        let started = || {
            health::tasks_on(view, &node.id).filter(|task| {
                task.status.state == TaskState::Running && !view.is_disposable(&task.service)
            })
        };
        let stays = |task: &Task| {
            view.tasks_in_slot(&task.service, &task.slot_key())
                .iter()
                .any(|next| fits_nowhere(next))
        };
        let moving = started().find(|task| !stays(task));
        wait_if(
            moving.map(|task| format!("service {} still has a task there", task.service_name)),
        )?;
        let last = started().find(|task| !health::runs_elsewhere(view, &task.service, &node.id));
        self.accept_pause(last.map(|task| forecast::nowhere_else(&task.service_name)))?;
        Ok(self.propose(
            self.at(Step::Stopping),
            vec![set_availability(
                node,
                Availability::Drain,
                Some(STOP_FIRST),
            )],
        ))
    }

    fn stop(&self) -> Next {
        let Turn {
            view,
            facts,
            node,
            run,
        } = *self;
        self.ensure_drained()?;
        wait_if(
            health::tasks_on(view, &node.id)
                .next()
                .map(|task| format!("service {} still has a task there", task.service_name)),
        )?;
        // A successor may need its image from this host.
        let mut tasks = run.services.iter().flat_map(|id| view.tasks_of_service(id));
        let starting = tasks.find(|task| {
            task.is_wanted() && task.holds_resources() && task.status.state < TaskState::Running
        });
        wait_if(starting.map(|task| format!("service {} is starting", task.service_name)))?;
        self.await_all_hosts()?;
        wait_if(health::outdated_standby(view, facts, &node.id))?;
        for service in run.services.iter().filter_map(|id| view.service(id)) {
            let is_paused = run.options.accepts_pause
                && view
                    .tasks_of_service(&service.id)
                    .any(|task| fits_nowhere(task));
            let is_down = service.spec.replicas() > 0
                && !health::runs_elsewhere(view, &service.id, &node.id)
                && !service.has_finished(view.tasks_of_service(&service.id));
            wait_if(
                (is_down && !is_paused)
                    .then(|| format!("service {} does not run on another node", service.spec.name)),
            )?;
        }
        self.await_addresses()?;
        let status = &facts.hosts[&node.id];
        Ok(self.propose(
            Run {
                boot_id: status.boot_id.clone(),
                ..self.at(Step::Rebooting)
            },
            Vec::new(),
        ))
    }

    fn reboot(&self) -> Next {
        let Turn {
            facts, node, run, ..
        } = *self;
        let status = facts
            .hosts
            .get(&node.id)
            .filter(|status| !status.boot_id.is_empty());
        let status = status.ok_or_else(|| Halt::Waits(health::not_returned(self.view, node)))?;
        if status.boot_id != run.boot_id {
            wait_if(health::absent(facts, node))?;
            return Ok(self.undrain(self.at(Step::Resuming)));
        }
        if status.obeyed == run.id {
            return Err(match status.error.as_str() {
                "" => Halt::Waits("it has not shut down".into()),
                error => Halt::Fails(format!("its reboot-command has failed: {error}")),
            });
        }
        if self.is_needed() {
            return Ok(self.undrain(self.at(Step::Checking)));
        }
        self.ensure_drained()?;
        self.await_all_hosts()?;
        if self.must_step_down()? {
            return Ok(Action::StepDown);
        }
        wait_if(self.is_overdue().then(|| "it has not obeyed".into()))?;
        Ok(Action::Order(
            node.id.clone(),
            Order {
                run: run.id.clone(),
                boot_id: run.boot_id.clone(),
            },
        ))
    }

    fn resume(&self) -> Next {
        let Turn {
            view,
            facts,
            node,
            run,
        } = *self;
        wait_if(health::absent(facts, node))?;
        wait_if(health::outdated_standby(view, facts, &node.id))?;
        wait_if(health::unhealthy_service(view, &run.services, node))?;
        let may_move = |id: &&ServiceId| {
            view.service(id).is_some_and(|service| {
                let task = view.tasks_of_service(id).find(|task| task.is_wanted());
                matches!(service.spec.mode, Mode::Replicated { .. })
                    && task
                        .is_none_or(|task| crate::starts::data_left(view, service, task).is_none())
            })
        };
        let services = Vec::from_iter(run.services.iter().filter(may_move).cloned());
        let mut next = self.at(Step::Rebalancing);
        let changes = super::balance::after_turn(view, &mut next, &services, facts.now);
        Ok(self.propose(next, changes))
    }

    fn finish(&self) -> Next {
        let Turn {
            view, node, run, ..
        } = *self;
        wait_if(health::unhealthy_service(view, &run.services, node))?;
        // The time limit does not fail this step. A service with long delays between replacements finishes them after the run.
        let mut tasks = run.services.iter().flat_map(|id| view.tasks_of_service(id));
        let marked =
            tasks.find(|task| task.replace.is_some() && task.may_run() && !self.is_overdue());
        wait_if(marked.map(|task| format!("service {} moves its tasks", task.service_name)))?;
        Ok(self.end_turn())
    }

    fn end_turn(&self) -> Action {
        let mut next = self.at(if self.run.queue.len() > 1 {
            Step::Checking
        } else {
            Step::Done
        });
        next.done.push(next.queue.remove(0));
        (next.services, next.boot_id) = Default::default();
        if next.step == Step::Done {
            next.reason = super::balance::remainder(self.view, self.facts.now);
        }
        self.propose(next, Vec::new())
    }

    /// The floating addresses that the node holds.
    fn addresses(&self) -> impl Iterator<Item = &FloatingAddress> {
        let all = self
            .view
            .cluster()
            .into_iter()
            .flat_map(|cluster| &cluster.routing.addresses);
        all.filter(|address| address.holder.as_ref() == Some(&self.node.id))
    }

    /// Waits until the host has no floating address. It keeps one that has moved until its requests have finished.
    fn await_addresses(&self) -> Result<(), Halt> {
        let Turn {
            view,
            facts,
            node,
            run,
        } = *self;
        if let Some(why) = crate::addresses::stuck_at(view, &node.id, facts.now) {
            return Err(Halt::Fails(why));
        }
        let mut all = view
            .cluster()
            .into_iter()
            .flat_map(|it| &it.routing.addresses);
        let is_moving = all.any(|it| it.former_holders.contains(&node.id));
        wait_if(is_moving.then(|| "its provider has yet to move a floating address".into()))?;
        let keeps_one = run.options.accepts_pause
            && self
                .addresses()
                .any(|address| !can_leave(view, address, &node.id));
        let has_any = facts
            .hosts
            .get(&node.id)
            .is_none_or(|status| status.has_address);
        wait_if((has_any && !keeps_one).then(|| "it still has a floating address".into()))
    }

    /// Waits until all hosts are in service and this one has answered, and fails if it would not obey the order.
    /// After success, `facts.hosts` has its status.
    fn await_all_hosts(&self) -> Result<(), Halt> {
        let Turn {
            view, facts, node, ..
        } = *self;
        wait_if(
            health::absent(facts, node).or_else(|| health::absent_other(view, facts, &node.id)),
        )?;
        wait_if((!facts.hosts.contains_key(&node.id)).then(|| "it does not answer".into()))?;
        forecast::refusal(facts, node).map_or(Ok(()), |why| Err(Halt::Fails(why)))
    }

    /// Whether another host has failed, whose tasks and volumes this one must be able to take.
    fn is_needed(&self) -> bool {
        let mut others = self.view.nodes().filter(|other| other.id != self.node.id);
        others.any(|other| health::is_in_service(other) && other.status.state == NodeState::Down)
    }

    fn ensure_drained(&self) -> Result<(), Halt> {
        match self.node.spec.availability {
            Availability::Drain => Ok(()),
            _ => Err(Halt::Fails("somebody has ended its drain".into())),
        }
    }

    fn accept_pause(&self, pause: Option<String>) -> Result<(), Halt> {
        match pause.filter(|_| !self.run.options.accepts_pause) {
            Some(pause) => Err(Halt::Fails(format!("it needs --accept-pause: {pause}"))),
            None => Ok(()),
        }
    }

    fn must_step_down(&self) -> Result<bool, Halt> {
        let must = self.node.id == self.facts.own && can_spare_a_manager(self.facts);
        wait_if(
            (must && self.is_overdue()).then(|| "no other manager has become the leader".into()),
        )?;
        Ok(must)
    }

    fn is_overdue(&self) -> bool {
        let (Facts { now, in_office, .. }, Run { since, options, .. }) = (self.facts, self.run);
        let waited = if since.is_future(*now) {
            *in_office
        } else {
            now.since(*since)
        };
        waited >= options.timeout && *in_office >= NEW_LEADER_GRACE
    }

    /// The run at the beginning of a step.
    fn at(&self, step: Step) -> Run {
        Run {
            step,
            since: self.facts.now,
            reason: String::new(),
            moving: None,
            ..self.run.clone()
        }
    }

    fn propose(&self, next: Run, mut changes: Vec<Change>) -> Action {
        changes.push(replace_run(self.view, next));
        Action::Propose(changes)
    }

    /// Proposes `next`, and gives the node its former availability back, unless an operator has ended the drain.
    fn undrain(&self, mut next: Run) -> Action {
        let before = next
            .before
            .take()
            .filter(|_| self.node.spec.availability == Availability::Drain);
        let change =
            before.map(|before| set_availability(self.node, before.availability, before.drain));
        self.propose(next, Vec::from_iter(change))
    }

    fn fail(&self, why: &str) -> Action {
        self.undrain(Run {
            reason: format!("{why:.MAX_REASON$}"),
            ..self.at(Step::Failed)
        })
    }

    /// Records what the step waits for.
    fn show(&self, why: &str) -> Action {
        let reason = format!("{why:.MAX_REASON$}");
        match reason == self.run.reason {
            true => Action::Wait,
            false => self.propose(
                Run {
                    reason,
                    ..self.run.clone()
                },
                Vec::new(),
            ),
        }
    }
}
