//! When a certificate is due, and the waits that keep the swarm within the limits of Let's Encrypt.

use super::sources::directory;
use model::Timestamp;
use model::site_certificate::{Issued, OrderFailure, SiteCertificate};
use std::time::Duration;
use store::Store;

pub(super) const MINUTE: Duration = Duration::from_secs(60);
pub(super) const HOUR: Duration = Duration::from_secs(3600);
pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);
pub(super) const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

/// The seconds to wait after each failure in a row; the last repeats. Let's Encrypt allows 5 failed validations of a
/// name in an hour, and these cause at most 4.
const BACKOFF_SECONDS: [u64; 6] = [10, 2 * 60, 15 * 60, 3600, 3 * 3600, 6 * 3600];
/// After up to this many failures in a row, an operator's renewal ends the wait at once.
const PROMPT_RENEWALS: u32 = 3;
/// The wait that remains despite an operator's renewal, after more than [`PROMPT_RENEWALS`] failures. Two such waits
/// exceed the hour in which Let's Encrypt counts failed validations.
const RENEWAL_WAIT: Duration = Duration::from_secs(31 * 60);
/// The least wait of a name that the leader sees elsewhere. Let's Encrypt forgives one failed validation in 12 minutes.
pub(super) const ELSEWHERE_WAIT: Duration = Duration::from_secs(15 * 60);
/// The longest `Retry-After` that is followed. No limit of Let's Encrypt lasts longer.
const MAX_RETRY_AFTER: Duration = WEEK;
/// The certificates that Let's Encrypt issues for one name in a week.
pub const MAX_WEEKLY_CERTIFICATES: usize = 5;
/// The time after which Let's Encrypt allows one more certificate for a name that has reached the weekly limit.
const REFILL: Duration = Duration::from_secs(34 * 3600);
/// Certificates with a shorter lifetime come from a private CA, and are renewed however often that takes.
const SHORT_LIFETIME: Duration = Duration::from_secs(14 * 24 * 3600);
/// The least time between a certificate and its regular renewal, for servers whose certificates are due at once.
pub(super) const MIN_RENEWAL_GAP: Duration = MINUTE;
/// The most new orders in [`ORDER_WINDOW`]. Let's Encrypt allows 300; the rest is a reserve for orders that a new
/// leader cannot see in the state.
pub const MAX_NEW_ORDERS: usize = 250;
/// The period of [`MAX_NEW_ORDERS`].
pub const ORDER_WINDOW: Duration = Duration::from_secs(3 * 3600);

/// The wait after `count` failures in a row. Up to a quarter is added, so that names that failed together spread out.
/// A count of 0 stands for a first order that is put off.
pub(super) fn backoff(name: &str, count: u32) -> Duration {
    if count == 0 {
        return ELSEWHERE_WAIT;
    }
    let step = (count as usize).min(BACKOFF_SECONDS.len());
    let millis = BACKOFF_SECONDS[step - 1] * 1000;
    Duration::from_millis(millis + spread(name, count) % (millis / 4))
}

/// The FNV-1a hash of `count` and `name`. It is the same in every process and release, so all leaders compute the same waits.
pub(super) fn spread(name: &str, count: u32) -> u64 {
    let bytes = count.to_be_bytes().into_iter().chain(name.bytes());
    bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The shortest pause between orders that can be kept up for any length of time. It is shorter for certificates that
/// last under two days, in proportion to their lifetime, because those are not from Let's Encrypt.
pub(super) fn pace(issued: &Issued) -> Duration {
    (lifetime(issued) / 100).clamp(Duration::from_secs(BACKOFF_SECONDS[0]), RENEWAL_WAIT)
}

/// The longest wait after a failure at this time. Attempts become more frequent towards the expiry of the name's
/// certificate, and rarer after it, because the name may have been given up.
pub(super) fn longest_wait(site: &SiteCertificate, at: Timestamp) -> Duration {
    let ordered = site.issued.as_ref().filter(|it| !it.directory.is_empty());
    ordered.map_or(Duration::MAX, |issued| {
        let distance = issued.not_after.since(at).max(at.since(issued.not_after));
        pace(issued).max(distance / 4)
    })
}

/// The wait after a failure of this name at this time, unless the server asks for one.
pub(super) fn own_wait(site: &SiteCertificate, count: u32, at: Timestamp) -> Duration {
    backoff(&site.host, count).min(longest_wait(site, at))
}

/// The wait after a failure, given the swarm's `own` wait and the server's `Retry-After`. With the latter, the result
/// always differs from `own`, which is how [`is_asked_for`] recognizes it.
pub(super) fn wait(own: Duration, retry_after: Option<Duration>) -> Duration {
    retry_after.map_or(own, |asked| {
        asked.min(MAX_RETRY_AFTER).max(own + Duration::from_secs(1))
    })
}

/// Whether the server has asked for the wait after this failure: the wait is neither of those that the swarm would
/// choose itself. The second of them is that of version 0.4, which did not shorten waits before an expiry.
pub(super) fn is_asked_for(site: &SiteCertificate, failure: &OrderFailure) -> bool {
    let (count, at) = (failure.count, failure.at);
    let own = [own_wait(site, count, at), backoff(&site.host, count)];
    !own.contains(&failure.retry_at.since(at))
}

/// When the wait after a failure of this name ends. An operator may shorten it, unless the server asked for it.
fn retry_at(site: &SiteCertificate, failure: &OrderFailure) -> Timestamp {
    match site.renew && !is_asked_for(site, failure) {
        true => earliest_retry(failure),
        false => failure.retry_at,
    }
}

/// The end of the shortest wait after a failure that can be repeated for any length of time.
pub(super) fn earliest_retry(failure: &OrderFailure) -> Timestamp {
    match failure.count <= PROMPT_RENEWALS {
        true => failure.at,
        false => failure.retry_at.min(failure.at + RENEWAL_WAIT),
    }
}

/// The last failure of this name itself at this server.
pub(super) fn own_failure<'a>(
    site: &'a SiteCertificate,
    directory: &str,
) -> Option<&'a OrderFailure> {
    (site.failure.as_ref()).filter(|failure| failure.directory == directory)
}

/// The failure of the account, as it is recorded on this name for users to see. It has an empty directory, so it does
/// not make the name wait, and its count remains that of the name's own failures.
pub(super) fn account_failure(site: &SiteCertificate) -> Option<&OrderFailure> {
    own_failure(site, "")
}

/// The failure that users are shown for a name that this server certifies.
pub fn failure<'a>(site: &'a SiteCertificate, directory: &str) -> Option<&'a OrderFailure> {
    own_failure(site, directory).or(account_failure(site))
}

/// The failures in a row of this name itself.
pub(super) fn failures(site: &SiteCertificate, directory: &str) -> u32 {
    failure(site, directory).map_or(0, |failure| failure.count)
}

/// When the name needs a certificate from this directory, which is empty for the swarm's CA.
pub fn needed_at(site: &SiteCertificate, directory: &str) -> Timestamp {
    let is_begun = !directory.is_empty()
        && (failures(site, directory) > 0 || site.order.iter().any(|it| it.directory == directory));
    match &site.issued {
        Some(issued) if issued.directory == directory && !site.renew && !is_begun => {
            let earliest = site.history.last().map(|at| *at + MIN_RENEWAL_GAP);
            regular_renewal(issued).max(earliest.unwrap_or_default())
        }
        _ => Timestamp::default(),
    }
}

pub(super) fn regular_renewal(issued: &Issued) -> Timestamp {
    issued.not_before + lifetime(issued) / 3 * 2
}

/// When this server issued certificates for the name, newest first.
pub(super) fn history(site: &SiteCertificate, directory: &str) -> Vec<Timestamp> {
    let counted = site.counted().rev();
    let own = counted.filter(|(_, by)| by.is_empty() || *by == directory);
    own.map(|(at, _)| at).collect()
}

fn lifetime(issued: &Issued) -> Duration {
    issued.not_after.since(issued.not_before)
}

/// When the weekly limit allows the next certificate for this name.
pub fn weekly_limit_ends(site: &SiteCertificate, directory: &str) -> Timestamp {
    let mut issued = site.issued.iter();
    let is_short = issued.any(|it| it.directory == directory && lifetime(it) < SHORT_LIFETIME);
    let history = history(site, directory);
    match history.get(MAX_WEEKLY_CERTIFICATES - 1) {
        Some(oldest) if !is_short => (*oldest + WEEK + MINUTE).min(history[0] + REFILL),
        _ => Timestamp::default(),
    }
}

/// When this name may next go to the server, as far as its own state tells.
pub fn due_at(site: &SiteCertificate, directory: &str) -> Timestamp {
    let retry = own_failure(site, directory).map(|failure| retry_at(site, failure));
    let allowed = weekly_limit_ends(site, directory).max(retry.unwrap_or_default());
    needed_at(site, directory).max(allowed)
}

/// The times of the latest new orders at one server, oldest first.
#[derive(Clone, Debug, Default)]
pub struct RecentOrders(Vec<Timestamp>);

impl RecentOrders {
    /// The orders that the state shows for the ACME server in force. Failed orders that a certificate has followed
    /// are missing.
    pub fn of(view: &Store) -> RecentOrders {
        let mut times = Vec::new();
        let directory = directory(view);
        for site in view.site_certificates() {
            times.extend(history(site, directory));
            let order = site.order.iter().filter(|it| it.directory == directory);
            times.extend(order.map(|it| it.begun_at));
            if let Some(failure) = failure(site, directory) {
                let mut at = failure.at;
                for count in (0..failure.count).rev().take(BACKOFF_SECONDS.len()) {
                    times.push(at);
                    at = at - own_wait(site, count, at);
                }
            }
        }
        times.sort();
        RecentOrders(times.split_off(times.len().saturating_sub(MAX_NEW_ORDERS)))
    }

    /// When [`MAX_NEW_ORDERS`] allows the next one.
    pub fn next_at(&self) -> Timestamp {
        let oldest = self.0.iter().rev().nth(MAX_NEW_ORDERS - 1);
        oldest.map_or_else(Timestamp::default, |at| *at + ORDER_WINDOW)
    }

    pub(super) fn clamp_times(&mut self, now: Timestamp) {
        self.0.iter_mut().for_each(|at| at.clamp_to(now));
    }

    pub(super) fn add(&mut self, now: Timestamp) {
        self.0.push(now);
        if self.0.len() > MAX_NEW_ORDERS {
            self.0.remove(0);
        }
    }
}
