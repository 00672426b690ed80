//! A store, a leader that may die between any two actions, and a model of an ACME server.

use super::super::limits::{DAY, HOUR, WEEK};
use super::super::*;
use model::cluster::{JoinSecret, RootCa};
use model::route::Route;
use model::routing::RoutingChange;
use model::site_certificate::{Issued, PrivateKey};
use model::snapshot::Snapshot;
use model::{Change, Proposal, ServiceSpec};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The passes after which a run that has not reached its end fails.
const MAX_PASSES: usize = 100_000;

#[derive(Clone, Debug, PartialEq)]
enum Status {
    Pending,
    Ready,
    Invalid,
    Valid(Issued),
}

#[derive(Default)]
pub(super) struct Server {
    pub(super) accounts: BTreeSet<String>,
    /// Each with its account.
    orders: Vec<(String, Status)>,
    pub(super) registrations: usize,
    pub(super) placed: Vec<Timestamp>,
    /// Whether each of those was for DNS-01.
    pub(super) by_dns: Vec<bool>,
    pub(super) invalid: Vec<(String, Timestamp)>,
    pub(super) issued: Vec<(String, Timestamp)>,
    /// The names whose validation fails.
    pub(super) unreachable: BTreeSet<String>,
    /// Whether every registration fails.
    pub(super) is_down: bool,
    /// The answer to every new order.
    pub(super) refusal: Option<Failure>,
    /// That of its certificates; 90 days if absent.
    pub(super) lifetime: Option<Duration>,
    /// Its advice for the certificates that it has issued up to a time. It has none for the others.
    pub(super) advice: Option<(Timestamp, Advice)>,
    pub(super) asked: Vec<Timestamp>,
    /// The new orders that named a certificate to replace.
    pub(super) replacements: usize,
}

/// An action did not happen.
enum Stop {
    Died,
    Failed(Failure),
}

pub(super) struct World {
    pub(super) store: Store,
    pub(super) now: Timestamp,
    pub(super) server: Server,
    issuance: Issuance,
    /// Where the leader sees all names. Without it, it sees none, and looks rarely so that long runs stay fast.
    sight: Option<Sight>,
    /// The actions so far: requests and writes.
    pub(super) actions: u64,
    /// Whether the leader dies before the action with this number.
    pub(super) dies: Box<dyn Fn(u64) -> bool>,
    /// Whether the answer to the request with this number is lost.
    pub(super) loses: Box<dyn Fn(u64) -> bool>,
}

impl World {
    pub(super) fn new(email: &str) -> World {
        let mut cluster = Cluster {
            id: "c".into(),
            meta: Default::default(),
            spec: Default::default(),
            ca: empty_ca(),
            trust: Default::default(),
            users: Default::default(),
            backups: Default::default(),
            volume_backups: Default::default(),
            receivers: Vec::new(),
            reboots: Default::default(),
            encryption: Default::default(),
            routing: Default::default(),
            worker_token: JoinSecret("w".into()),
            manager_token: JoinSecret("m".into()),
            tokens: Vec::new(),
        };
        cluster.spec.routing.acme_email = email.into();
        let store = Store::restore(Snapshot {
            cluster: Some(Arc::new(cluster)),
            format: model::feature::Release::OLDEST_IN_SWARM.format(),
            ..Snapshot::default()
        });
        let mut world = World {
            sight: None,
            issuance: Issuance::new(&store),
            store,
            now: Timestamp::default() + 1000 * DAY,
            server: Server::default(),
            actions: 0,
            dies: Box::new(|_| false),
            loses: Box::new(|_| false),
        };
        world.elect();
        world
    }

    pub(super) fn apply(&mut self, change: Change) -> Vec<Event> {
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes: vec![change],
        };
        let applied = self.store.apply(self.store.index() + 1, &[proposal]);
        assert_eq!(applied.outcomes, [Ok(())]);
        applied.events
    }

    pub(super) fn commit(&mut self, change: CertificateChange) -> Vec<Event> {
        let change = RoutingChange::Certificate(change);
        self.apply(Change::Routing(Box::new(change)))
    }

    /// Creates a service with a route for each host name, which may have options.
    pub(super) fn route(&mut self, hosts: &[impl AsRef<str>]) -> Vec<Event> {
        let route = |(at, host): (usize, &str)| {
            let text = format!("https://{host},redirect=https://elsewhere.org");
            Route::parse(&format!("r{at}"), &text).unwrap()
        };
        let hosts = hosts.iter().map(AsRef::as_ref);
        let name = format!("s{}", self.store.index());
        let id = name.as_str().into();
        let spec = Arc::new(ServiceSpec {
            name,
            routes: hosts.enumerate().map(route).collect(),
            ..ServiceSpec::default()
        });
        self.apply(Change::CreateService { id, spec })
    }

    pub(super) fn edit(&mut self, edit: impl FnOnce(&mut Snapshot)) {
        let mut snapshot = self.store.snapshot();
        edit(&mut snapshot);
        self.store = Store::restore(snapshot);
    }

    pub(super) fn edit_cluster(&mut self, edit: impl FnOnce(&mut Cluster)) {
        let now = self.now;
        self.edit(|all| {
            let cluster = Arc::make_mut(all.cluster.as_mut().unwrap());
            cluster.meta.updated_at = now;
            edit(cluster);
        });
    }

    pub(super) fn site(&self, host: &str) -> SiteCertificate {
        SiteCertificate::clone(self.store.site_certificate(host).unwrap())
    }

    pub(super) fn renew(&mut self, host: &str) {
        if self.store.site_certificate(host).is_some() {
            let (site, renew) = (self.site(host), true);
            self.commit(put(SiteCertificate { renew, ..site }));
        }
    }

    pub(super) fn elect(&mut self) {
        self.issuance = Issuance::new(&self.store);
        if self.sight.is_none() {
            self.issuance.sights.pause = WEEK;
        }
    }

    /// Changes where the leader sees all names, and whether the server finds the swarm at `host`.
    pub(super) fn point(&mut self, host: &str, sight: Sight, is_reachable: bool) {
        if self.sight.replace(sight).is_none() {
            self.elect();
        }
        match is_reachable {
            true => self.server.unreachable.remove(host),
            false => self.server.unreachable.insert(host.into()),
        };
    }

    /// Performs steps and sleeps until wake-up times, for this long.
    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        for _ in 0..MAX_PASSES {
            let next = self.issuance.next(&self.store, self.now);
            let orders = self.issuance.running.values().filter(|it| **it);
            assert!(orders.count() <= MAX_ORDERS_AT_ONCE);
            if next.steps.is_empty() {
                assert!(next.wake.is_none_or(|wake| wake > self.now));
                self.now = next.wake.unwrap_or(end).min(end);
                if next.wake.is_none_or(|wake| wake > end) {
                    return;
                }
            }
            for (subject, step) in next.steps {
                let Ok(news) = self.perform(step) else {
                    self.elect();
                    break;
                };
                self.issuance.done(&subject, news, self.now);
            }
        }
        panic!("the steps do not end");
    }

    fn act(&mut self) -> Result<(), Stop> {
        self.actions += 1;
        match (self.dies)(self.actions) {
            true => Err(Stop::Died),
            false => Ok(()),
        }
    }

    fn answered(&self) -> Result<(), Stop> {
        match (self.loses)(self.actions) {
            true => Err(failed(FailureKind::Transient)),
            false => Ok(()),
        }
    }

    fn certificate(&self, key: PrivateKey, directory: &str) -> Issued {
        Issued {
            chain_pem: format!("chain of {}", key.0),
            key,
            not_before: self.now,
            not_after: self.now + self.server.lifetime.unwrap_or(90 * DAY),
            directory: directory.into(),
        }
    }

    fn perform(&mut self, step: Step) -> Result<Option<News>, Stop> {
        let key = PrivateKey(format!("key {}", self.actions));
        let (now, mut news) = (self.now, None);
        let change = match step {
            Step::Write(change) => Some(change),
            Step::CreateCa => Some(CertificateChange::CreateCa(empty_ca())),
            Step::Sign(site) => Some(signed(*site, self.certificate(key, ""))),
            Step::StandIn(site) => Some(stands_in(*site, self.certificate(key, ""))),
            Step::Ask { questions, .. } => {
                let answer = |question: Question| {
                    self.server.asked.push(now);
                    let issued = self.site(&question.host).issued.unwrap();
                    let advice = self.server.advice.filter(|it| issued.not_before <= it.0);
                    (question, advice.unwrap_or_default().1)
                };
                return Ok(Some(News::Advised(
                    questions.into_iter().map(answer).collect(),
                )));
            }
            Step::Look { hosts, .. } => {
                let seen = hosts
                    .into_iter()
                    .map(|it| (it, self.sight.unwrap_or_default()));
                return Ok(Some(News::Seen(seen.collect())));
            }
            Step::Begin { site, directory } => Some(begun(*site, directory, key, now)),
            Step::Register { settings, known } => {
                self.act()?;
                self.server.registrations += 1;
                if settings.acme_email.starts_with("refused") || self.server.is_down {
                    let failure = Failure::new(FailureKind::Refused, "invalid\ncontact");
                    return Ok(Some(News::Failed(Box::new(settings), failure)));
                }
                let known = known.filter(|it| self.server.accounts.contains(&it.url));
                let url = known.map_or(format!("account {}", self.actions), |it| it.url);
                self.server.accounts.insert(url.clone());
                news = Some(News::Confirmed);
                Some(CertificateChange::SetAccount(AcmeAccount {
                    directory: settings.acme().unwrap().into(),
                    email: settings.acme_email,
                    binding: settings.acme_binding.unwrap_or_default().id,
                    thumbprint: url.clone(),
                    url,
                    key,
                }))
            }
            Step::Place(attempt) | Step::Finish(attempt) => match self.ask(&attempt) {
                Ok(change) => change,
                Err(Stop::Died) => return Err(Stop::Died),
                Err(Stop::Failed(failure)) => {
                    news = attempt.doubts(&failure);
                    attempt.failed(&self.store, &failure, now)
                }
            },
        };
        self.act()?;
        self.commit(change.expect("nothing else writes during a step"));
        self.act()?;
        Ok(news)
    }

    /// Sends the requests of an attempt.
    fn ask(&mut self, attempt: &Attempt) -> Result<Option<CertificateChange>, Stop> {
        assert!(attempt.is_wanted(&self.store));
        self.act()?;
        let (host, account) = (&attempt.host, &attempt.account.url);
        if !self.server.accounts.contains(account) {
            return Err(failed(FailureKind::Unauthorized));
        }
        let Ok(number) = attempt.order.url.parse::<usize>() else {
            self.server.placed.push(self.now);
            self.server.by_dns.push(attempt.uses_dns);
            self.server.replacements += usize::from(attempt.replaces.is_some());
            if let Some(refusal) = &self.server.refusal {
                return Err(Stop::Failed(refusal.clone()));
            }
            let url = self.server.orders.len().to_string();
            self.server.orders.push((account.clone(), Status::Pending));
            self.answered()?;
            return Ok(attempt.placed(&self.store, url, format!("token of {host}")));
        };
        loop {
            let (owner, status) = self.server.orders[number].clone();
            self.server.orders[number].1 = match status {
                _ if owner != *account => return Err(failed(FailureKind::Unauthorized)),
                Status::Pending if self.server.unreachable.contains(host) => {
                    self.server.invalid.push((host.clone(), self.now));
                    Status::Invalid
                }
                Status::Pending => Status::Ready,
                Status::Ready => {
                    self.server.issued.push((host.clone(), self.now));
                    let order = &attempt.order;
                    Status::Valid(self.certificate(order.key.clone(), &order.directory))
                }
                Status::Invalid => return Err(failed(FailureKind::Refused)),
                Status::Valid(issued) => {
                    assert_eq!(issued.key, attempt.order.key);
                    return Ok(attempt.issued(&self.store, issued, self.now));
                }
            };
            self.answered()?;
            self.act()?;
        }
    }

    pub(super) fn assert_within_the_limits_of_lets_encrypt(&self) {
        let within = |times: &[Timestamp], limit: usize, period: Duration| {
            (times.windows(limit + 1)).all(|it| it[limit].since(it[0]) >= period)
        };
        assert!(within(&self.server.placed, 300, 3 * HOUR), "new orders");
        for (events, refill) in [
            (&self.server.invalid, None),
            (&self.server.issued, Some(WEEK / 5)),
        ] {
            let mut by_host: BTreeMap<&str, Vec<Timestamp>> = BTreeMap::new();
            for (host, at) in events {
                by_host.entry(host).or_default().push(*at);
            }
            for (host, times) in by_host {
                let Some(refill) = refill else {
                    assert!(within(&times, 5, HOUR), "{host}: {times:?}");
                    continue;
                };
                // Five at once, and one more after each refill.
                let mut full_at = Timestamp::default();
                for at in &times {
                    full_at = full_at.max(*at) + refill;
                    assert!(full_at <= *at + 5 * refill, "{host}: {times:?}");
                }
            }
        }
    }
}

fn failed(kind: FailureKind) -> Stop {
    Stop::Failed(Failure::new(kind, format!("{kind:?}")))
}

fn empty_ca() -> RootCa {
    RootCa {
        cert_pem: String::new(),
        key_pem: String::new(),
    }
}
