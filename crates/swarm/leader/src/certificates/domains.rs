//! Let's Encrypt's limit of new names in one registered domain. Renewals do not count towards it.

use super::limits::{self, DAY, WEEK};
use model::Timestamp;
use model::routing::LETS_ENCRYPT;
use model::site_certificate::SiteCertificate;
use std::collections::BTreeMap;
use std::time::Duration;
use store::Store;

/// The new names that a domain gets at once.
pub const MAX_NEW_NAMES: u32 = 50;
/// How many of those a disposable stack leaves, so that previews cannot keep a site from its certificate.
pub const RESERVED_NAMES: u32 = 10;
/// The time after which the domain gets one more.
const REFILL: Duration = Duration::from_secs(WEEK.as_secs() / MAX_NEW_NAMES as u64);
/// A name that gets a certificate later than this after its route is taken to renew one.
const FIRST_RENEWAL: Duration = DAY.saturating_mul(28);
/// The labels below which countries register domains, as in `co.uk`. With any other public suffix, its domains share one
/// count, which only delays an order.
const SECOND_LEVELS: [&str; 10] = [
    "ac", "co", "com", "edu", "go", "gov", "ne", "net", "or", "org",
];

/// The registered domain of a host name.
pub fn domain(host: &str) -> &str {
    let mut labels = host.rsplit('.');
    let is_country = labels.next().is_some_and(|it| it.len() == 2);
    let is_deep = is_country && labels.next().is_some_and(|it| SECOND_LEVELS.contains(&it));
    let dot = host.rmatch_indices('.').nth(1 + usize::from(is_deep));
    dot.map_or(host, |(at, _)| &host[at + 1..])
}

fn is_new(site: &SiteCertificate) -> bool {
    limits::history(site, LETS_ENCRYPT).is_empty()
}

fn has_order(site: &SiteCertificate) -> bool {
    site.order.iter().any(|it| it.directory == LETS_ENCRYPT)
}

/// For each domain, when it may have [`MAX_NEW_NAMES`] again. Other servers have no such limit.
#[derive(Debug, Default)]
pub struct NewNames(BTreeMap<String, Timestamp>);

impl NewNames {
    /// Counts the first certificates that the state shows, and the orders for such.
    pub fn of(view: &Store) -> NewNames {
        if super::sources::directory(view) != LETS_ENCRYPT {
            return NewNames::default();
        }
        let first = |site: &SiteCertificate| match limits::history(site, LETS_ENCRYPT).last() {
            Some(at) => Some(*at).filter(|at| at.since(site.meta.created_at) < FIRST_RENEWAL),
            None => (site.order.as_ref().filter(|_| has_order(site))).map(|it| it.begun_at),
        };
        let all = view.site_certificates();
        let mut all = Vec::from_iter(all.filter_map(|it| Some((first(it)?, &it.host))));
        all.sort();
        let mut names = NewNames::default();
        for (at, host) in all {
            names.add(host, at);
        }
        names
    }

    fn add(&mut self, host: &str, at: Timestamp) {
        let full_at = self.0.entry(domain(host).into()).or_default();
        *full_at = at.max(*full_at) + REFILL;
    }

    /// Counts an order that is begun, and that the state does not show yet.
    pub(super) fn begun(&mut self, site: &SiteCertificate, directory: &str, now: Timestamp) {
        if directory == LETS_ENCRYPT && is_new(site) && !has_order(site) {
            self.add(&site.host, now);
        }
    }

    /// When the limit allows an order for this name.
    pub fn next_at(&self, view: &Store, site: &SiteCertificate) -> Timestamp {
        let full_at = self.0.get(domain(&site.host));
        let Some(full_at) = full_at.filter(|_| is_new(site) && !has_order(site)) else {
            return Timestamp::default();
        };
        let is_preview = (view.services_at(&site.host)).all(|it| view.is_disposable(&it.id));
        let allowed = MAX_NEW_NAMES - if is_preview { RESERVED_NAMES } else { 0 };
        *full_at - REFILL * (allowed - 1)
    }
}
