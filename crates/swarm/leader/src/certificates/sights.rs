//! Follows where the names lead that need a certificate. A look costs the ACME server nothing, while it allows only five
//! failed validations of a name in an hour.
//!
//! The leader may see something else than the server, as with split-horizon DNS. So a look only moves an order.

use super::limits::{self, ELSEWHERE_WAIT, HOUR, MINUTE};
use super::{Pass, Step, Subject};
use model::Timestamp;
use model::site_certificate::{OrderFailure, SiteCertificate};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use store::Store;

/// The pause between two looks at a name.
const PAUSE: Duration = Duration::from_secs(5);
/// How many times as long it is after [`EAGER_TIME`]. The name may have been given up.
const LATE_FACTOR: u32 = 6;
const EAGER_TIME: Duration = MINUTE.saturating_mul(10);
/// The failed validations of a name that Let's Encrypt allows at once.
const MAX_FAILED_VALIDATIONS: u32 = 5;
/// The names in one step, which looks at all at once.
const MAX_NAMES: usize = 32;
/// The path below which a server fetches the answers to its challenges.
pub const CHALLENGES: &str = "/.well-known/acme-challenge";

/// Where a name leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sight {
    /// The swarm's routers answer its challenges.
    Here,
    /// Another host answers or refuses them, at this address.
    Elsewhere(IpAddr),
    /// The leader finds no address, or gets no answer.
    #[default]
    Unknown,
}

#[derive(Debug, Default)]
struct Watched {
    since: Timestamp,
    /// The last look.
    seen: Option<(Timestamp, Sight)>,
    /// Whether it has come to lead here since the last attempt.
    has_arrived: bool,
    /// Whether this leader has seen it not lead here. Otherwise an earlier leader may have acted on the arrival.
    was_away: bool,
    /// When an attempt was last made because of an arrival.
    prompted_at: Option<Timestamp>,
}

/// What one leader has seen of each name that HTTP-01 is to validate.
#[derive(Debug)]
pub(super) struct Sights {
    names: BTreeMap<String, Watched>,
    pub(super) pause: Duration,
}

impl Default for Sights {
    fn default() -> Sights {
        Sights {
            names: BTreeMap::new(),
            pause: PAUSE,
        }
    }
}

/// Whether a look tells what a validation would find. A service with its own route for challenges gets the leader's.
fn is_visible(view: &Store, host: &str) -> bool {
    let mut routes = view.services_at(host).flat_map(|it| it.certified_routes());
    !host.starts_with('*')
        && view
            .cluster()
            .is_some_and(|it| it.routing.dns_provider(host).is_none())
        && !routes.any(|it| it.host == host && it.path.starts_with(CHALLENGES))
}

impl Sights {
    /// Looks at the names that need a certificate, and whose turn it is.
    pub(super) fn follow(
        &mut self,
        pass: &mut Pass<'_>,
        view: &Store,
        account: &model::site_certificate::AcmeAccount,
        sites: &[Cow<'_, SiteCertificate>],
    ) {
        let (mut earlier, mut due, now) = (std::mem::take(&mut self.names), Vec::new(), pass.now);
        for site in sites {
            // A name that waits for the weekly limit gains nothing by a look.
            let at = limits::needed_at(site, &account.directory);
            let at = at.max(limits::weekly_limit_ends(site, &account.directory));
            if at > now || !is_visible(view, &site.host) {
                continue;
            }
            let name = earlier.remove(&site.host).unwrap_or(Watched {
                since: now,
                ..Watched::default()
            });
            let pause = match now.since(name.since) < EAGER_TIME {
                true => self.pause,
                false => self.pause * LATE_FACTOR,
            };
            // The clock may have been ahead.
            let last = name.seen.map(|it| it.0).filter(|at| *at <= now);
            if last.is_none_or(|at| pass.is_due(at + pause)) {
                due.push((last, &site.host));
            }
            self.names.insert(site.host.clone(), name);
        }
        due.sort();
        if !due.is_empty() {
            pass.start(Subject::Sights, false, || Step::Look {
                hosts: Vec::from_iter(due.iter().take(MAX_NAMES).map(|it| it.1.clone())),
                thumbprint: account.thumbprint.clone(),
            });
        }
    }

    pub(super) fn note(&mut self, host: &str, sight: Sight, now: Timestamp) {
        if let Some(name) = self.names.get_mut(host) {
            let was_here = name
                .seen
                .replace((now, sight))
                .is_some_and(|it| it.1 == Sight::Here);
            name.has_arrived = sight == Sight::Here && (name.has_arrived || !was_here);
            name.was_away |= sight != Sight::Here;
        }
    }

    /// Notes that a step goes to the server.
    pub(super) fn tried(&mut self, site: &SiteCertificate, now: Timestamp) {
        if let Some(name) = self.names.get_mut(&site.host) {
            name.has_arrived = false;
            if !site.renew && site.failure.iter().any(|it| now < it.retry_at) {
                name.prompted_at = Some(now);
            }
        }
    }

    /// When the name may next go to the server. Returns `None` if its first order is put off, or waits for a look.
    pub(super) fn due_at(
        &self,
        pass: &mut Pass<'_>,
        site: &SiteCertificate,
        directory: &str,
    ) -> Option<Timestamp> {
        let timed = limits::due_at(site, directory);
        let Some(name) = self.names.get(&site.host) else {
            return Some(timed);
        };
        let order = site.order.as_ref().filter(|it| it.directory == directory);
        let is_bound = site.renew || order.is_some();
        let is_first = site.issued.iter().all(|it| it.directory != directory);
        let sight = name.seen.map(|it| it.1);
        match (limits::own_failure(site, directory), sight) {
            // An order that an arrival has begun is taken to its end.
            (Some(failure), _) if order.is_some_and(|it| it.begun_at > failure.at) => {
                Some(failure.at)
            }
            (Some(failure), _) if name.has_arrived && !limits::is_asked_for(site, failure) => {
                // A name that comes and goes gets one such order in an hour, and otherwise those of an operator.
                let is_rested = name.prompted_at.is_none_or(|at| pass.now.since(at) >= HOUR);
                // An earlier leader may have made that order.
                let is_doubtful =
                    failure.at < name.since && failure.count >= MAX_FAILED_VALIDATIONS;
                Some(timed.min(match (name.was_away && is_rested, is_doubtful) {
                    (true, false) => failure.at,
                    (true, true) => failure.at + ELSEWHERE_WAIT,
                    (false, _) => limits::earliest_retry(failure),
                }))
            }
            _ if is_bound => Some(timed),
            (Some(failure), Some(Sight::Elsewhere(_))) => {
                let wait = ELSEWHERE_WAIT.min(limits::longest_wait(site, failure.at));
                Some(timed.max(failure.at + wait))
            }
            (None, None) if is_first => None,
            (None, Some(Sight::Elsewhere(address)))
                if is_first && limits::failures(site, directory) == 0 =>
            {
                let failure = OrderFailure {
                    count: 0,
                    at: pass.now,
                    retry_at: pass.now + limits::own_wait(site, 0, pass.now),
                    directory: directory.into(),
                    reason: format!(
                        "the name leads to {address}, where no router of this swarm answers: point it at the swarm, and its certificate follows within a minute"
                    ),
                };
                pass.set_failure(site, Some(failure));
                None
            }
            _ => Some(timed),
        }
    }
}
