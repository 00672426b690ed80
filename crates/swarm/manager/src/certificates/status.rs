//! What users are told about the certificates of routes.

use leader::certificates::{self as decide, NewNames, RecentOrders, Source, WhyInternal};
use model::route::{Route, RouteSecret};
use model::site_certificate::{CertificateSource, CertificateStatus, SiteCertificate};
use model::{SecretOrConfigId, Timestamp};
use pki::sites::{Bundle, UnusableBundle};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use store::Store;

/// How many days before it expires a certificate in a secret is reported as a problem, because nothing renews it.
const WARNING_DAYS: u64 = 14;
/// How long before it expires the problem of a certificate in a secret becomes an error.
const SECRET_ERROR: Duration = Duration::from_secs(3 * 24 * 3600);
/// How long before a certificate expires its failing renewal becomes an error. About half of the time for the renewal has
/// passed by then.
const RENEWAL_ERROR: Duration = Duration::from_secs(14 * 24 * 3600);

/// The statuses of certificates in one state and at one time.
pub(crate) struct Statuses<'a> {
    view: &'a Store,
    now: Timestamp,
    sources: BTreeMap<&'a str, Source<'a>>,
    next_order: Timestamp,
    new_names: NewNames,
    /// Each secret is parsed only once, because many routes may share the secret of a wildcard certificate.
    bundles: RefCell<BTreeMap<&'a SecretOrConfigId, Result<Bundle, UnusableBundle>>>,
}

impl<'a> Statuses<'a> {
    pub(crate) fn new(view: &'a Store, now: Timestamp) -> Statuses<'a> {
        Statuses {
            view,
            now,
            sources: decide::sources(view),
            next_order: RecentOrders::of(view).next_at(),
            new_names: NewNames::of(view),
            bundles: RefCell::default(),
        }
    }

    /// The status of the certificate of a route in force, or `None` for plain HTTP. A first certificate that is still being
    /// ordered is not a problem.
    pub(crate) fn of(&self, route: &Route) -> Option<CertificateStatus> {
        let host = route.host.as_str();
        let source = *self.sources.get(host).filter(|_| route.https)?;
        let none = SiteCertificate::default();
        let site = self.view.site_certificate(host).map_or(&none, |it| it);
        let (source, problem, retry_at) = match source {
            Source::Secret(secret) => {
                return Some(self.of_secret(host, route.cert.as_ref().unwrap_or(secret)));
            }
            Source::Internal(why) => (
                CertificateSource::Internal,
                untrusted(why).map(String::from),
                None,
            ),
            Source::Acme(directory) => {
                let (problem, retry_at) = self.delay(site, directory).unzip();
                (CertificateSource::Acme, problem, retry_at.flatten())
            }
        };
        // A certificate of the swarm's own CA that stands in until the ACME server has issued one does not count, because
        // clients do not trust it.
        let is_acme = source == CertificateSource::Acme;
        let issued = (site.issued.as_ref()).filter(|it| !(is_acme && it.directory.is_empty()));
        let not_after = issued.map(|it| it.not_after);
        let is_expired = not_after.is_some_and(|end| end <= self.now);
        let problem = match (is_expired, problem) {
            (true, None) => "the certificate has expired, and is being renewed".into(),
            (true, Some(problem)) => format!("the certificate has expired; {problem}"),
            (false, problem) => problem.unwrap_or_default(),
        };
        let problem = match issued.iter().any(|it| it.not_before.is_future(self.now)) {
            true => {
                "the certificate is not valid yet by the leader's clock: check that clock".into()
            }
            false => problem,
        };
        Some(CertificateStatus {
            source,
            not_after,
            problem,
            retry_at,
            ends_soon: issued
                .is_some_and(|it| self.ends_soon(it.not_before, it.not_after, RENEWAL_ERROR)),
        })
    }

    /// Whether the certificate expires within `margin`, or within a sixth of its validity if that is shorter.
    fn ends_soon(&self, start: Timestamp, end: Timestamp, margin: Duration) -> bool {
        end.since(self.now) <= margin.min(end.since(start) / 6)
    }

    /// Why a name does not get the certificate that it needs from an ACME server, and until when.
    fn delay(
        &self,
        site: &SiteCertificate,
        directory: &str,
    ) -> Option<(String, Option<Timestamp>)> {
        let failure = decide::failure(site, directory);
        if failure.is_none() && decide::needed_at(site, directory) > self.now {
            return None;
        }
        if let Some(pause) = decide::pause(self.view) {
            return Some((pause.reason().into(), None));
        }
        let is_placed = site.order.iter().any(|order| !order.url.is_empty());
        let turn = Some(self.next_order).filter(|_| !is_placed);
        let due = decide::due_at(site, directory).max(turn.unwrap_or_default());
        let of_domain = self.new_names.next_at(self.view, site);
        if of_domain > self.now {
            let problem = format!(
                "Let's Encrypt allows {} new names of {} in a week, and the swarm has used them, or all but the {} that disposable stacks leave: the name waits for its turn",
                decide::MAX_NEW_NAMES,
                decide::domain(&site.host),
                decide::RESERVED_NAMES
            );
            return Some((problem, Some(of_domain.max(due))));
        }
        let problem = match failure {
            Some(failure) => {
                let of_account = Some(failure.retry_at).filter(|_| failure.directory != directory);
                let at = due.max(of_account.unwrap_or_default());
                return Some((failure.reason.clone(), Some(at)));
            }
            None if decide::weekly_limit_ends(site, directory) > self.now => format!(
                "the name has had {} certificates from this server in a week, which is the limit of Let's Encrypt: the next is ordered when that allows",
                decide::MAX_WEEKLY_CERTIFICATES
            ),
            None if due > self.now => format!(
                "the swarm has begun {} orders in {} hours, which is near the limit of Let's Encrypt: the name waits for its turn",
                decide::MAX_NEW_ORDERS,
                decide::ORDER_WINDOW.as_secs() / 3600
            ),
            None => return None,
        };
        Some((problem, Some(due)))
    }

    fn of_secret(&self, host: &str, secret: &RouteSecret) -> CertificateStatus {
        let found = (secret.id.as_ref()).and_then(|id| self.view.secret_or_config(id));
        let mut bundles = self.bundles.borrow_mut();
        let bundle = found.map(|found| {
            let data = &found.spec.data.0;
            &*(bundles.entry(&found.id)).or_insert_with(|| Bundle::read(data, data))
        });
        let (not_after, fault) = match bundle {
            None => (None, Some("does not exist".into())),
            Some(Err(why)) => (None, Some(format!("cannot be used, because {why}"))),
            Some(Ok(bundle)) if !bundle.covers(host) => (
                None,
                Some(format!("has a certificate that does not cover {host}")),
            ),
            // Clients refuse a certificate that is not valid yet, so the name counts as having none.
            Some(Ok(bundle)) if bundle.not_before > self.now => {
                let start = notation::time::format(bundle.not_before.0 / 1_000_000_000, 0);
                let fault = format!("has a certificate that is not valid yet (only from {start})");
                (None, Some(fault))
            }
            Some(Ok(bundle)) => (Some(bundle.not_after), untimely(bundle, self.now)),
        };
        let problem = fault.map(|fault| {
            format!(
                "secret {} {fault}: create a secret with a valid chain and its key in PEM, and name it in cert=SECRET",
                secret.name
            )
        });
        CertificateStatus {
            source: CertificateSource::Secret,
            not_after,
            problem: problem.unwrap_or_default(),
            retry_at: None,
            ends_soon: matches!(bundle, Some(Ok(it)) if self.ends_soon(it.not_before, it.not_after, SECRET_ERROR)),
        }
    }
}

fn untimely(bundle: &Bundle, now: Timestamp) -> Option<String> {
    let fault = if bundle.not_after <= now {
        "has expired".into()
    } else if bundle.not_after.since(now) <= Duration::from_secs(WARNING_DAYS * 24 * 3600) {
        format!("expires within {WARNING_DAYS} days")
    } else {
        return None;
    };
    Some(format!("has a certificate that {fault}"))
}

/// The problem of a route whose certificate comes from the swarm's own CA, unless that is intended.
fn untrusted(why: WhyInternal) -> Option<&'static str> {
    match why {
        WhyInternal::Intended => None,
        WhyInternal::Wildcard => Some(
            "browsers do not trust the swarm's own CA, and a wildcard cannot be validated over HTTP: give the route a certificate with cert=SECRET, or its zone to `starling provider set`",
        ),
        WhyInternal::AcmeOff => Some(
            "browsers do not trust the swarm's own CA, and ACME is off: run `starling swarm update --acme-email ADDRESS`",
        ),
    }
}
