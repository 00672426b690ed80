//! Follows the leader's orders about backups. An order that is repeated, by any leader, continues its job.

use super::check::Check;
use super::job::{Answer, Job, Owner, Part};
use super::run::{Identity, Run, Terms};
use super::{Backups, images};
use crate::volume_link::VolumeLink;
use async_impl::async_impl;
use model::volume::backup::{Access, IMAGES_REPOSITORY, Order, Phase, Report};
use model::{BackupRunId, ClusterId, volume::orders as volume_orders};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::watch;

/// The owner of the jobs that the swarm orders. Their reports go to whichever manager leads.
struct Leader {
    cluster: ClusterId,
    link: VolumeLink,
}

#[async_impl]
impl Owner for Leader {
    async fn tell(&self, report: Report) -> Answer {
        match self.link.ask(volume_orders::Part::Backup(report)).await {
            volume_orders::Answer::Recorded => Answer::Accepted,
            _ => Answer::Refused,
        }
    }
}

/// The jobs for the leader's last list of orders. A job that has ended stays until its order is gone, so that the order
/// does not start it again.
#[derive(Default)]
struct Jobs(BTreeMap<BackupRunId, (Job, watch::Sender<Terms>)>);

/// Starts the job of an order, unless the list lacks the keys for it.
type Start<'a> = &'a dyn Fn(&Order, watch::Receiver<Terms>) -> Option<Job>;

fn terms_of(order: &Order) -> (&BackupRunId, Terms) {
    match order {
        Order::Volumes {
            id,
            volumes,
            may_snapshot,
            ..
        } => {
            let retention = volumes.iter().map(|(it, kept)| (it.volume.clone(), *kept));
            let terms = Terms {
                may_snapshot: *may_snapshot,
                retention: retention.collect(),
            };
            (id, terms)
        }
        Order::Check { id, volumes, .. } => {
            let retention = volumes
                .iter()
                .map(|volume| (volume.name.clone(), Default::default()))
                .collect();
            (
                id,
                Terms {
                    retention,
                    ..Terms::default()
                },
            )
        }
        Order::Images { id, .. } => (id, Terms::default()),
    }
}

impl Jobs {
    fn obey(&mut self, orders: &[Order], start: Start<'_>) {
        let mut former = std::mem::take(&mut self.0);
        for order in orders {
            let (id, terms) = terms_of(order);
            if let Some((job, known)) = former.remove(id) {
                job.keep_only(&|it| it == IMAGES_REPOSITORY || terms.retention.contains_key(it));
                known.send_replace(terms);
                self.0.insert(id.clone(), (job, known));
                continue;
            }
            let (known, terms) = watch::channel(terms);
            match start(order, terms) {
                Some(job) => drop(self.0.insert(id.clone(), (job, known))),
                None => {
                    tracing::warn!(run = %id, "an order for a backup has come without its keys")
                }
            }
        }
    }
}

impl Backups {
    /// Starts and ends jobs as the leader's orders change. Never returns.
    pub async fn follow(self, cluster: ClusterId, link: VolumeLink) {
        let (mut lists, mut jobs) = (link.orders(), Jobs::default());
        let leader = Arc::new(Leader { cluster, link });
        lists.mark_changed();
        while lists.changed().await.is_ok() {
            let list = lists.borrow_and_update().clone();
            jobs.obey(&list.backups, &|order, terms| {
                self.start(order, &list.repositories, terms, leader.clone())
            });
        }
    }

    fn start(
        &self,
        order: &Order,
        repositories: &BTreeMap<String, Access>,
        terms: watch::Receiver<Terms>,
        owner: Arc<Leader>,
    ) -> Option<Job> {
        match order.clone() {
            Order::Volumes {
                id,
                volumes,
                snapshot,
                may_skip,
                reads_back,
                ..
            } => {
                let volumes = volumes.into_iter().map(|(claim, _)| {
                    let access = repositories.get(&claim.volume)?.clone();
                    Some((Identity::Claimed(claim), access))
                });
                let run = Run {
                    id,
                    swarm: owner.cluster.to_string(),
                    volumes: volumes.collect::<Option<_>>()?,
                    snapshot,
                    may_skip,
                    reads_back,
                    terms,
                };
                Some(run.start(self, owner))
            }
            Order::Check {
                id,
                volumes,
                policy,
            } => {
                let volumes = volumes.into_iter().map(|volume| {
                    repositories
                        .get(&volume.name)
                        .map(|access| (volume, access.clone()))
                });
                Some(
                    Check {
                        id,
                        volumes: volumes.collect::<Option<_>>()?,
                        policy,
                    }
                    .start(self, owner),
                )
            }
            Order::Images { id, images } => {
                let access = repositories.get(IMAGES_REPOSITORY)?.clone();
                Some(self.save_images(id, images, access, owner))
            }
        }
    }

    fn save_images(
        &self,
        id: BackupRunId,
        ids: BTreeSet<String>,
        access: Access,
        owner: Arc<Leader>,
    ) -> Job {
        let part = Part::new(IMAGES_REPOSITORY.into(), Phase::Saving, Arc::default());
        let (this, parts) = (self.clone(), vec![Arc::clone(&part)]);
        let swarm = owner.cluster.to_string();
        let work = Box::pin(async move {
            let turn = this.turns.take(vec![part.name.clone()]).await.remove(0);
            let (host, progress) = (engine::host::hostname(), part.on_progress(Arc::new(turn)));
            let may_prune = Box::pin(part.enter_with_consent(Phase::Pruning));
            let saved = images::save(&this, access, ids, &swarm, host, progress, may_prune);
            part.announce(saved.await);
        });
        Job::start(id, parts, owner, work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::volume::backup::{Retention, SnapshotOptions};
    use model::{Claim, ClaimState, Meta};
    use std::cell::RefCell;

    struct Absent;

    #[async_impl]
    impl Owner for Absent {
        async fn tell(&self, _: Report) -> Answer {
            std::future::pending().await
        }
    }

    fn order(id: &str, volumes: &[&str], may_snapshot: bool) -> Order {
        let claim = |volume: &&str| Claim {
            volume: (*volume).into(),
            meta: Meta::default(),
            node: "node".into(),
            host: String::new(),
            service: String::new(),
            mark: "mark".into(),
            follows: Vec::new(),
            state: ClaimState::Marked,
            moved: None,
            retired: Vec::new(),
            discarded: Vec::new(),
            unrelated: Vec::new(),
            origin: None,
            backups: None,
            standbys: None,
        };
        let volumes = volumes.iter().map(claim);
        Order::Volumes {
            id: id.into(),
            volumes: Vec::from_iter(volumes.map(|it| (Arc::new(it), Retention::default()))),
            snapshot: SnapshotOptions::default(),
            may_snapshot,
            may_skip: false,
            reads_back: false,
        }
    }

    #[tokio::test]
    async fn a_repeated_order_continues_its_job_and_what_it_does_not_name_ends() {
        let started = RefCell::new(Vec::new());
        let start = |order: &Order, terms: watch::Receiver<Terms>| {
            let names = terms.borrow().retention.clone().into_keys();
            let parts =
                Vec::from_iter(names.map(|it| Part::new(it, Phase::Saving, Arc::default())));
            started.borrow_mut().push((parts.clone(), terms));
            let (id, work) = (terms_of(order).0.clone(), Box::pin(std::future::pending()));
            Some(Job::start(id, parts, Arc::new(Absent), work))
        };
        let mut jobs = Jobs::default();
        jobs.obey(&[order("one", &["a", "b"], false)], &start);
        jobs.obey(&[order("one", &["b"], true)], &start);
        assert_eq!(started.borrow().len(), 1);
        let (parts, terms) = started.borrow()[0].clone();
        assert!(terms.borrow().may_snapshot);
        assert!(!parts[0].is_open() && parts[1].is_open());
        jobs.obey(&[order("two", &["b"], true)], &start);
        assert_eq!(started.borrow().len(), 2);
        assert!(terms.has_changed().is_err(), "the first job is gone");
    }
}
