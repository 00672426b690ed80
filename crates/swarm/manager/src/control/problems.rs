//! Gathers the list of problems.

use super::{Allowance, LocalControl, Places};
use crate::clock::wall;
use model::control::Found;
use model::problem::Problem;
use model::{Service, ServiceId, Timestamp};
use problems::Facts;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long a survey is reused, for each task that it has read: 20 s for 500,000, and 4 ms for 100. So its share of the
/// CPU depends neither on the swarm's size nor on the number of readers.
const REUSE_PER_TASK: Duration = Duration::from_micros(40);
/// How many times longer it is reused while the state is unchanged. Rules that only wait for time wait for minutes.
const IDLE_FACTOR: u32 = 10;
/// The work after which a survey lets others use its thread.
const TURN: Duration = Duration::from_millis(2);

/// For the list of a swarm with very many volumes.
static LISTS: Places = Places::new(1);

/// The results of one pass over all tasks.
pub(crate) struct Survey {
    at: Instant,
    /// The log index at its start.
    index: u64,
    tasks: u32,
    problems: Vec<Problem>,
    /// The ready tasks of each route of each service.
    ready: BTreeMap<ServiceId, BTreeMap<String, u64>>,
    /// The last whole list if it was costly, and when it was begun. It answers all who were waiting by then.
    costly: Option<(Instant, Vec<Problem>)>,
}

impl Survey {
    fn new(index: u64, tasks: usize) -> Survey {
        Survey {
            at: Instant::now(),
            index,
            tasks: u32::try_from(tasks).unwrap_or(u32::MAX),
            problems: Vec::new(),
            ready: BTreeMap::new(),
            costly: None,
        }
    }

    fn is_recent(&self, index: u64, now: Instant) -> bool {
        let factor = if index == self.index { IDLE_FACTOR } else { 1 };
        now < self.at + REUSE_PER_TASK * self.tasks * factor
    }
}

impl LocalControl {
    /// All problems, sorted. Only the leader knows those of managers, hosts and standbys.
    pub(crate) async fn problems(&self) -> Vec<Problem> {
        let asked = Instant::now();
        let mut last = self.survey.lock().await;
        if let Some((began, all)) = last.as_ref().and_then(|it| it.costly.as_ref())
            && *began > asked
        {
            return all.clone();
        }
        let began = Instant::now();
        let index = self.machine.view().index();
        let survey = last.take().filter(|it| it.is_recent(index, Instant::now()));
        let survey = last.insert(match survey {
            Some(it) => it,
            None => self.survey_tasks(index).await,
        });
        let (now, voters) = (wall(), self.voters());
        let standbys = self.standby_status();
        let ready = |it: &Service| survey.ready.get(&it.id).cloned().unwrap_or_default();
        let routes = super::routes::with_counts(&self.machine.view(), now, &ready);
        let facts = Facts {
            voters,
            standbys,
            routes,
            hosts: self.doctor.reports(),
            usage: self.usage.reports(),
            failing_routes: self.doctor.failing_routes(),
            silent: self.doctor.silent(),
            skews: self.doctor.skews(),
            reboots: self.doctor.reboots(),
            root_expiry: self.root_expiry(),
        };
        let is_costly = problems::is_costly(&self.machine.view());
        let mut all = if is_costly {
            let list = move |view| problems::of_swarm(&view, &facts, now);
            LISTS
                .on_copy(&self.machine, "", Allowance::WHOLE, list)
                .await
        } else {
            problems::of_swarm(&self.machine.view(), &facts, now)
        };
        all.extend_from_slice(&survey.problems);
        problems::sort(&mut all);
        survey.costly = is_costly.then(|| (began, all.clone()));
        all
    }

    /// The Raft IDs of the managers that vote, and whether this leader reaches each.
    pub(crate) fn voters(&self) -> Vec<(u64, bool)> {
        let (members, mut voters) = (self.raft.members(), self.raft.reachability());
        voters.retain(|(id, _)| members.iter().any(|it| it.voter && it.raft_id == *id));
        voters
    }

    /// Locks the state for one service at a time, because a reader delays Raft's next entry.
    async fn survey_tasks(&self, index: u64) -> Survey {
        let mut survey = Survey::new(index, self.machine.view().tasks().len());
        let ids = Vec::from_iter(self.machine.view().services().map(|it| it.id.clone()));
        let (now, mut turn) = (wall(), Instant::now());
        for id in ids {
            if turn.elapsed() > TURN {
                tokio::task::yield_now().await;
                turn = Instant::now();
            }
            let view = self.machine.view();
            let Some(service) = view.service(&id) else {
                continue;
            };
            survey
                .problems
                .extend(problems::of_service(&view, service, now));
            if !service.routes_in_force().is_empty() {
                survey
                    .ready
                    .insert(id, leader::routing::ready_tasks(&view, service));
            }
        }
        survey
    }

    fn root_expiry(&self) -> Option<Timestamp> {
        let cluster = self.machine.view().cluster().cloned()?;
        pki::Certificate::from_pem(&cluster.ca.cert_pem)?.not_after()
    }

    /// Selects before it limits, so that other stacks neither displace a deployer's problems nor show in their count.
    pub(super) async fn list_problems(&self, stacks: Option<&[String]>) -> Found {
        let mut all = self.problems().await;
        all.retain(|it| stacks.is_none_or(|stacks| model::stack::is_among(stacks, &it.stack)));
        Found {
            problems: Some(problems::limited(all)),
            ..Found::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_survey_is_reused_longer_in_a_large_or_idle_swarm() {
        for (tasks, index, millis) in [(100, 2, 4), (500_000, 2, 20_000), (500_000, 1, 200_000)] {
            let survey = Survey::new(1, tasks);
            let is_recent = |age| survey.is_recent(index, survey.at + Duration::from_millis(age));
            assert!(is_recent(millis - 1) && !is_recent(millis));
        }
    }
}
