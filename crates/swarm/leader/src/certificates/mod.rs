//! Decides which certificates of routes are issued, ordered and removed, and when. The manager performs the steps.
//!
//! # Invariants
//!
//! An order's key is committed before the server is asked, and its URL before a challenge is answered. So only a
//! committed order can yield a certificate, and the next leader can fetch and use it.
//!
//! A certificate is replaced only by another. It is removed only while no route needs it.

mod advice;
mod domains;
mod limits;
mod requested;
mod sights;
mod sources;
mod steps;
#[cfg(test)]
mod tests;

pub use advice::{Advice, Question};
pub use domains::{MAX_NEW_NAMES, NewNames, RESERVED_NAMES, domain};
pub use limits::{MAX_NEW_ORDERS, MAX_WEEKLY_CERTIFICATES, ORDER_WINDOW, RecentOrders};
pub use limits::{due_at, failure, needed_at, weekly_limit_ends};
pub use requested::why_not_renewed;
pub use sights::{CHALLENGES, Sight};
pub use sources::{Pause, Source, WhyInternal, pause, sources};
pub(crate) use steps::open_tokens;
pub use steps::{Attempt, Failure, FailureKind, Step, Subject, begun, signed, stands_in};

use advice::Advised;
use limits::{HOUR, WEEK};
use model::routing::RoutingSettings;
use model::site_certificate::{
    AcmeAccount, CertificateChange, Order, OrderFailure, SiteCertificate,
};
use model::{Cluster, Timestamp};
use sights::Sights;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;
use steps::{MAX_ORDER_AGE, put};
use store::{Event, Store};

/// The most orders that are worked on at a time. Let's Encrypt also limits the requests in a second.
pub const MAX_ORDERS_AT_ONCE: usize = 4;
/// The most steps at a time that do not work on an order. Their writes share a log entry.
const MAX_WRITES_AT_ONCE: usize = 32;
/// The most certificates without a route that are kept: some 4 MiB of the state.
pub const MAX_UNUSED: usize = 1000;
/// The failures of the account after which its back-off stops growing, at an hour, because all names wait for it.
const MAX_ACCOUNT_FAILURES: u32 = 4;

/// What a step has learned that the state does not record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// The server accepts the committed account.
    Confirmed,
    /// The server may no longer accept the account with this URL.
    Doubted(String),
    /// The account could not be created or updated with these settings.
    Failed(Box<RoutingSettings>, Failure),
    /// The server's advice on these certificates.
    Advised(Vec<(Question, Advice)>),
    /// Where these names lead.
    Seen(Vec<(String, Sight)>),
}

/// What to do now.
#[derive(Debug, Default)]
pub struct NextSteps {
    /// The steps to start. Each must be followed by [`Issuance::done`].
    pub steps: Vec<(Subject, Step)>,
    /// When to ask again, unless a step ends or an event [`matters`] before.
    pub wake: Option<Timestamp>,
}

/// What one leader remembers beyond the state.
#[derive(Debug)]
pub struct Issuance {
    /// The steps in progress, each with whether it works on an order.
    running: BTreeMap<Subject, bool>,
    /// The directory of the server that `recent` is about.
    directory: String,
    recent: RecentOrders,
    advised: Advised,
    sights: Sights,
    /// The longest wait after a failure of the account that the expiry of all certificates allows.
    longest_wait: Duration,
    /// The last failure of the account.
    account_failure: Option<AccountFailure>,
    /// The URL of an account that must be checked before it is used again.
    doubted: Option<String>,
}

/// A failure to create or update the account. It counts only while the settings stay the same.
#[derive(Debug)]
struct AccountFailure {
    settings: RoutingSettings,
    failure: OrderFailure,
}

/// A name that is due for a certificate from the ACME server.
struct DueSite<'a> {
    site: &'a SiteCertificate,
    /// Its open order at that server.
    order: Option<&'a Order>,
    /// Since when it is due.
    at: Timestamp,
}

/// A certificate that no route needs.
struct UnusedSite<'a> {
    site: &'a SiteCertificate,
    /// Whether it comes from an ACME server.
    is_ordered: bool,
    /// Until when it is kept.
    until: Timestamp,
}

/// The state of one call of [`Issuance::next`].
struct Pass<'a> {
    cluster: &'a Cluster,
    now: Timestamp,
    running: &'a mut BTreeMap<Subject, bool>,
    next: NextSteps,
}

impl Pass<'_> {
    /// Whether `at` has come. If not, the caller is asked to wake up by then.
    fn is_due(&mut self, at: Timestamp) -> bool {
        if at > self.now {
            self.next.wake = Some(self.next.wake.map_or(at, |wake| wake.min(at)));
        }
        at <= self.now
    }

    /// Starts a step unless its subject has one or too many run. Returns whether it did.
    fn start(&mut self, subject: Subject, is_order: bool, step: impl FnOnce() -> Step) -> bool {
        let limit = match is_order {
            true => MAX_ORDERS_AT_ONCE,
            false => MAX_WRITES_AT_ONCE,
        };
        let alike = self.running.values().filter(|it| **it == is_order).count();
        let starts = alike < limit && !self.running.contains_key(&subject);
        if starts {
            self.running.insert(subject.clone(), is_order);
            self.next.steps.push((subject, step()));
        }
        starts
    }

    fn set_failure(&mut self, site: &SiteCertificate, failure: Option<OrderFailure>) {
        if site.failure != failure {
            self.start(Subject::Host(site.host.clone()), false, || {
                let site = site.clone();
                Step::Write(put(SiteCertificate { failure, ..site }))
            });
        }
    }
}

impl Issuance {
    /// For a new leader, whose state has all committed entries.
    pub fn new(view: &Store) -> Issuance {
        let account_failure = view.cluster().and_then(|cluster| {
            let shown = (view.site_certificates()).filter_map(|it| limits::account_failure(it));
            let mut last = shown.max_by_key(|failure| failure.at)?.clone();
            last.count = 1;
            // Settings that were written later have not been tried.
            (last.at > cluster.meta.updated_at).then(|| AccountFailure {
                settings: cluster.spec.routing.clone(),
                failure: last,
            })
        });
        Issuance {
            running: BTreeMap::new(),
            directory: sources::directory(view).into(),
            recent: RecentOrders::of(view),
            advised: Advised::default(),
            sights: Sights::default(),
            longest_wait: Duration::MAX,
            account_failure,
            doubted: None,
        }
    }

    /// The steps to start now, and when to ask again.
    pub fn next(&mut self, view: &Store, now: Timestamp) -> NextSteps {
        let Some(cluster) = view.cluster() else {
            return NextSteps::default();
        };
        let mut running = std::mem::take(&mut self.running);
        let mut pass = Pass {
            cluster,
            now,
            running: &mut running,
            next: NextSteps::default(),
        };
        if self.directory != sources::directory(view) {
            self.directory = sources::directory(view).into();
            self.recent = RecentOrders::of(view);
        }
        self.recent.clamp_times(now);
        if let Some(AccountFailure { failure, .. }) = &mut self.account_failure {
            failure.clamp_to(now);
        }
        // Future times are corrected first, because a name has only one step at a time.
        for site in (view.site_certificates()).filter_map(|it| it.with_clamped_times(now)) {
            let subject = Subject::Host(site.host.clone());
            pass.start(subject, false, || Step::Write(put(site)));
        }
        let sources = sources(view);
        let mut ordered = Vec::new();
        for (host, source) in &sources {
            let site = match view.site_certificate(host) {
                Some(site) => Cow::Borrowed(&**site),
                None => Cow::Owned(SiteCertificate {
                    host: (*host).to_owned(),
                    ..SiteCertificate::default()
                }),
            };
            match source {
                Source::Secret(_) => {}
                Source::Internal(_) => sign(&mut pass, &site),
                Source::Acme(_) if needs_stand_in(&mut pass, &site, &sources) => {
                    with_ca(&mut pass, &site, Step::StandIn);
                }
                Source::Acme(_) => ordered.push(site),
            }
        }
        let pause = pause(view);
        if let Some(directory) = cluster.spec.routing.acme()
            && pause.is_none()
            && !ordered.is_empty()
        {
            let waits = ordered.iter().map(|it| limits::longest_wait(it, now));
            self.longest_wait = waits.min().unwrap_or(Duration::MAX);
            match self.account(&mut pass, directory) {
                Some(account) => {
                    self.sights.follow(&mut pass, view, account, &ordered);
                    self.order(&mut pass, view, account, &ordered);
                }
                None => self.show_account_failure(&mut pass, directory, &ordered),
            }
            self.advised.follow(&mut pass, directory, &ordered);
        }
        // Nothing is removed while a restored swarm waits for its nodes, which may yet report services that the backup lacks.
        if crate::recovery::wait_until(view).is_none() {
            remove_unused(&mut pass, view, &sources);
        }
        let next = pass.next;
        self.running = running;
        next
    }

    /// Notes the end of a step, whose write is applied or has failed.
    pub fn done(&mut self, subject: &Subject, news: Option<News>, now: Timestamp) {
        self.running.remove(subject);
        match news {
            None => {}
            Some(News::Confirmed) => self.doubted = None,
            Some(News::Doubted(url)) => self.doubted = Some(url),
            Some(News::Advised(answers)) => {
                for (question, advice) in answers {
                    self.advised.note(&question, advice, now);
                }
            }
            Some(News::Seen(sights)) => {
                for (host, sight) in sights {
                    self.sights.note(&host, sight, now);
                }
            }
            Some(News::Failed(settings, failure)) => {
                let earlier = self
                    .account_failure
                    .take()
                    .filter(|it| it.settings == *settings);
                let count = earlier.map_or(1, |it| MAX_ACCOUNT_FAILURES.min(it.failure.count + 1));
                let own = limits::backoff(&settings.acme_email, count).min(self.longest_wait);
                let failure = OrderFailure {
                    count,
                    at: now,
                    retry_at: now + limits::wait(own, failure.retry_after),
                    directory: String::new(),
                    reason: failure.shown(),
                };
                self.account_failure = Some(AccountFailure {
                    settings: *settings,
                    failure,
                });
            }
        }
    }

    /// The account, if it is ready for orders. Otherwise starts its registration when that is due.
    fn account<'a>(&mut self, pass: &mut Pass<'a>, directory: &str) -> Option<&'a AcmeAccount> {
        let cluster = pass.cluster;
        let settings = &cluster.spec.routing;
        // Only a new account can be bound. One that is bound stays so if the binding is removed from the settings.
        let known = cluster.routing.account.as_ref().filter(|account| {
            let binding = settings.acme_binding.as_ref();
            account.directory == directory && binding.is_none_or(|it| it.id == account.binding)
        });
        let ready = known
            .filter(|it| it.email == settings.acme_email && self.doubted.as_ref() != Some(&it.url));
        (self.account_failure).take_if(|it| ready.is_some() || it.settings != *settings);
        let retry_at = self.account_failure.as_ref().map(|it| it.failure.retry_at);
        if ready.is_none() && pass.is_due(retry_at.unwrap_or_default()) {
            pass.start(Subject::Account, false, || Step::Register {
                settings: settings.clone(),
                known: known.cloned(),
            });
        }
        ready
    }

    fn show_account_failure(
        &self,
        pass: &mut Pass<'_>,
        directory: &str,
        sites: &[Cow<'_, SiteCertificate>],
    ) {
        let Some(AccountFailure { failure, .. }) = &self.account_failure else {
            return;
        };
        for site in sites {
            // A name that waits after a failure of its own must not lose that wait.
            if limits::own_failure(site, directory).is_none_or(|own| pass.is_due(own.retry_at)) {
                let mut shown = failure.clone();
                shown.count = limits::failures(site, directory);
                pass.set_failure(site, Some(shown));
            }
        }
    }

    /// Continues open orders, and then begins those that have been due for longest.
    fn order(
        &mut self,
        pass: &mut Pass<'_>,
        view: &Store,
        account: &AcmeAccount,
        sites: &[Cow<'_, SiteCertificate>],
    ) {
        let directory = &account.directory;
        let mut due = Vec::new();
        for site in sites {
            if limits::account_failure(site).is_some_and(|it| it.count == 0) {
                pass.set_failure(site, None);
            }
            let order = site.order.as_ref().filter(|it| it.directory == *directory);
            if let Some(at) = self.sights.due_at(pass, site, directory)
                && pass.is_due(at)
            {
                due.push(DueSite { site, order, at });
            }
        }
        due.sort_by_key(|it| (it.order.is_none(), it.at));
        let (cluster, mut new_names) = (pass.cluster, None);
        for DueSite { site, order, .. } in due {
            let is_placed = order.is_some_and(|it| !it.url.is_empty());
            if !is_placed && !pass.is_due(self.recent.next_at()) {
                continue;
            }
            let new_names = new_names.get_or_insert_with(|| NewNames::of(view));
            if !pass.is_due(new_names.next_at(view, site)) {
                continue;
            }
            let started = pass.start(Subject::Host(site.host.clone()), true, || {
                let Some(order) = order else {
                    let (site, directory) = (Box::new(site.clone()), directory.clone());
                    return Step::Begin { site, directory };
                };
                let renewed = site.issued.as_ref().filter(|it| it.directory == *directory);
                let attempt = Box::new(Attempt {
                    host: site.host.clone(),
                    order: order.clone(),
                    account: account.clone(),
                    roots_pem: cluster.spec.routing.acme_ca.clone(),
                    is_requested: site.renew,
                    uses_dns: match is_placed {
                        true => !order.txt.is_empty(),
                        // Only a validation shows which kind of challenge works, so DNS-01 and HTTP-01 alternate after
                        // failures.
                        false => {
                            cluster.routing.dns_provider(&site.host).is_some()
                                && (site.host.starts_with('*')
                                    || site.renew
                                    || limits::failures(site, directory).is_multiple_of(2))
                        }
                    },
                    replaces: renewed.map(|it| it.chain_pem.clone()),
                });
                match is_placed {
                    true => Step::Finish(attempt),
                    false => Step::Place(attempt),
                }
            });
            if started && order.is_some() && !is_placed {
                self.recent.add(pass.now);
            }
            if started && order.is_some() {
                self.sights.tried(site, pass.now);
            }
            if pass.running.contains_key(&Subject::Host(site.host.clone())) {
                new_names.begun(site, directory, pass.now);
            }
        }
    }
}

fn sign(pass: &mut Pass<'_>, site: &SiteCertificate) {
    let is_early = site.issued.iter().any(|it| it.not_before > pass.now);
    if pass.cluster.routing.ca.is_none() || is_early || pass.is_due(needed_at(site, "")) {
        with_ca(pass, site, Step::Sign);
    }
}

/// Whether a name needs a certificate of the swarm's CA until it has one from the ACME server. A CDN that redirects
/// the challenge to HTTPS needs some certificate to fetch the answer.
fn needs_stand_in(
    pass: &mut Pass<'_>,
    site: &SiteCertificate,
    sources: &BTreeMap<&str, Source<'_>>,
) -> bool {
    match &site.issued {
        Some(issued) => {
            issued.directory.is_empty()
                && (issued.not_before > pass.now || pass.is_due(limits::regular_renewal(issued)))
        }
        // A name under a routed wildcard needs none: routers serve the wildcard's certificate meanwhile, which clients
        // may trust.
        None => (site.host.split_once('.').filter(|(label, _)| *label != "*"))
            .is_none_or(|(_, parent)| !sources.contains_key(format!("*.{parent}").as_str())),
    }
}

/// Starts a step that needs the CA for routes, or else the creation of that.
fn with_ca(pass: &mut Pass<'_>, site: &SiteCertificate, step: fn(Box<SiteCertificate>) -> Step) {
    match pass.cluster.routing.ca {
        None => pass.start(Subject::Ca, false, || Step::CreateCa),
        Some(_) => pass.start(Subject::Host(site.host.clone()), false, || {
            step(Box::new(site.clone()))
        }),
    };
}

/// Removes the certificates that no route needs, once they have expired and no longer count towards a wait or a rate
/// limit. Beyond [`MAX_UNUSED`], some are removed earlier.
fn remove_unused(pass: &mut Pass<'_>, view: &Store, sources: &BTreeMap<&str, Source<'_>>) {
    let mut unused = Vec::new();
    for site in view.site_certificates() {
        if matches!(
            sources.get(site.host.as_str()),
            None | Some(Source::Secret(_))
        ) {
            let ends = [
                site.issued.as_ref().map(|it| it.not_after),
                site.order.as_ref().map(|it| it.begun_at + MAX_ORDER_AGE),
                site.failure.as_ref().map(|it| it.retry_at + HOUR),
                site.history.last().map(|at| *at + WEEK),
            ];
            let is_ordered = site.issued.iter().any(|it| !it.directory.is_empty());
            let until = ends.into_iter().flatten().max().unwrap_or_default();
            unused.push(UnusedSite {
                site,
                is_ordered,
                until,
            });
        }
    }
    // Internal certificates go first, because they cost nothing to replace.
    unused.sort_by_key(|it| (it.is_ordered, it.until));
    let surplus = unused.len().saturating_sub(MAX_UNUSED);
    for (position, UnusedSite { site, until, .. }) in unused.into_iter().enumerate() {
        if position < surplus || pass.is_due(until) {
            pass.start(Subject::Host(site.host.clone()), false, || {
                let (expected, host) = (site.meta.changed, site.host.clone());
                Step::Write(CertificateChange::Remove { expected, host })
            });
        }
    }
}

/// Whether an event can change the result of [`Issuance::next`].
pub fn matters(event: &Event) -> bool {
    match event {
        Event::SiteCertificate(_) => true,
        Event::Service(changed) => {
            let [old, new] = [&changed.old, &changed.new].map(|service| {
                service
                    .as_ref()
                    .map(|it| it.routes_in_force())
                    .unwrap_or_default()
            });
            old != new
        }
        Event::Cluster(changed) => {
            let [old, new] = [&changed.old, &changed.new].map(|cluster| {
                let cluster = cluster.as_ref()?;
                let recovers = (cluster.backups.recovery.iter()).any(|it| !it.awaited.is_empty());
                let state = &cluster.routing;
                let zones = Vec::from_iter(state.providers.iter().map(|it| &it.spec.zones));
                let state = (&state.account, &state.ca, state.suspended, zones);
                Some((&cluster.spec.routing, state, recovers))
            });
            old != new
        }
        _ => false,
    }
}
