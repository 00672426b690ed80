//! Whether an operator's request to renew leads to an order.

use super::limits::{self, MAX_WEEKLY_CERTIFICATES, MINUTE, RecentOrders};
use super::sources::{Source, pause, sources};
use model::Timestamp;
use model::site_certificate::SiteCertificate;
use store::Store;

/// Why a request to renew this certificate would have no effect, if so. A wait of under a minute does not count.
pub fn why_not_renewed(view: &Store, site: &SiteCertificate, now: Timestamp) -> Option<String> {
    let Source::Acme(directory) = *sources(view).get(site.host.as_str())? else {
        return None;
    };
    if let Some(pause) = pause(view) {
        return Some(pause.reason().into());
    }
    // Settings that were written after a failure of the account have not been tried.
    let changed_at = view.cluster()?.meta.updated_at;
    let of_account = limits::account_failure(site).filter(|it| it.at > changed_at);
    let asked = limits::own_failure(site, directory).filter(|it| limits::is_asked_for(site, it));
    let waits = [
        of_account.map(|it| (it.retry_at, it.reason.clone())),
        asked.map(|failure| {
            (
                failure.retry_at,
                format!("the server has asked for a pause ({})", failure.reason),
            )
        }),
        Some((
            limits::weekly_limit_ends(site, directory),
            format!(
                "the name has had {MAX_WEEKLY_CERTIFICATES} certificates from this server in a week"
            ),
        )),
        Some((
            super::NewNames::of(view).next_at(view, site),
            "its domain has had as many new names as Let's Encrypt allows".into(),
        )),
        Some((
            RecentOrders::of(view).next_at(),
            "the swarm has begun as many orders as Let's Encrypt allows".into(),
        )),
    ];
    let (until, why) = waits.into_iter().flatten().max()?;
    (until > now + MINUTE).then(|| {
        let until = notation::time::format(until.0 / 1_000_000_000, 0);
        format!("{why}; try again after {until}")
    })
}
