//! The steps that the manager performs, and the changes that record their results.

use super::AccountNews;
use super::limits::{self, DAY, MAX_WEEKLY_CERTIFICATES, WEEK};
use super::sources::{Source, pause, sources};
use model::Timestamp;
use model::routing::RoutingSettings;
use model::site_certificate::{
    AcmeAccount, CertificateChange, Issued, Order, OrderFailure, PrivateKey, SiteCertificate,
};
use std::time::Duration;
use store::Store;

/// The age at which an order that neither ends nor can be read is given up. Servers end theirs in minutes.
pub(super) const MAX_ORDER_AGE: Duration = DAY;
/// The characters of a stored reason. It may quote a server.
const MAX_REASON_CHARS: usize = 600;

/// What a step works on. Each subject has one step at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The CA for routes.
    Ca,
    /// The ACME account.
    Account,
    /// The certificate of this host name.
    Host(String),
}

/// A piece of work that ends in at most one write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Write this change.
    Write(CertificateChange),
    /// Create the CA for routes.
    CreateCa,
    /// Sign a certificate with the CA for routes, and write [`signed`].
    Sign(Box<SiteCertificate>),
    /// Set the contact of the account, or create one if there is none or the server rejects it.
    Register {
        /// The settings in force.
        settings: RoutingSettings,
        /// The account at their directory.
        known: Option<AcmeAccount>,
    },
    /// Generate a key, and write [`begun`].
    Begin {
        /// The current object.
        site: Box<SiteCertificate>,
        /// The server's directory.
        directory: String,
    },
    /// Create the order at the server, and write [`Attempt::placed`].
    Place(Box<Attempt>),
    /// Take the order from whatever state it has at the server to its end, and write [`Attempt::issued`].
    Finish(Box<Attempt>),
}

/// Why a request to an ACME server failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What follows from it.
    pub kind: FailureKind,
    /// The cause, for the user.
    pub reason: String,
    /// The wait that the server asked for.
    pub retry_after: Option<Duration>,
}

/// What a [`Failure`] means for the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The order may still succeed, or have succeeded, so it is continued.
    Transient,
    /// The server has ended the order without a certificate, or does not know it.
    Refused,
    /// Like `Refused`, and the account may be the cause.
    Unauthorized,
    /// The server has issued a certificate that cannot be used.
    Unusable,
}

impl Failure {
    /// A failure without a `Retry-After`.
    pub fn new(kind: FailureKind, reason: impl Into<String>) -> Failure {
        Failure {
            kind,
            reason: reason.into(),
            retry_after: None,
        }
    }

    /// The reason as one printable line of a bounded length.
    pub fn shown(&self) -> String {
        let reason: String = self.reason.chars().take(MAX_REASON_CHARS).collect();
        notation::text::printable(&reason)
    }
}

pub(super) fn put(site: SiteCertificate) -> CertificateChange {
    CertificateChange::Put {
        expected: site.meta.changed,
        certificate: Box::new(site),
    }
}

/// Records a new certificate.
pub fn signed(site: SiteCertificate, issued: Issued) -> CertificateChange {
    put(SiteCertificate {
        issued: Some(issued),
        order: None,
        failure: None,
        renew: false,
        ..site
    })
}

/// Records the key of an order that the server does not know yet.
pub fn begun(
    mut site: SiteCertificate,
    directory: String,
    key: PrivateKey,
    now: Timestamp,
) -> CertificateChange {
    site.order = Some(Order {
        directory,
        url: String::new(),
        key,
        begun_at: now,
    });
    put(site)
}

/// An order that a step works on. Results apply to the latest object, and are dropped if that has another order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// The host name.
    pub host: String,
    /// The order, as it is committed.
    pub order: Order,
    /// The account at its server.
    pub account: AcmeAccount,
    /// More roots for the connection to the server, in PEM.
    pub roots_pem: String,
    /// Whether an operator had asked for a renewal when the step began.
    pub is_requested: bool,
}

impl Attempt {
    fn site(&self, view: &Store) -> Option<SiteCertificate> {
        let site = view.site_certificate(&self.host)?;
        (site.order.as_ref() == Some(&self.order)).then(|| SiteCertificate::clone(site))
    }

    /// Whether routers answer the challenge in this state, and the certificate is still to be ordered.
    pub fn is_wanted(&self, view: &Store) -> bool {
        let account = view.cluster().and_then(|it| it.routing.account.as_ref());
        account.is_some_and(|it| it.thumbprint == self.account.thumbprint)
            && pause(view).is_none()
            && sources(view).get(self.host.as_str()) == Some(&Source::Acme(&self.order.directory))
    }

    /// The log index from which a router answers the challenge, for which it needs only the route and the account.
    /// That entry has changed an object, so [`crate::Output::RoutersFollow`] reaches it, unlike one that was refused.
    pub fn answered_from(&self, view: &Store) -> u64 {
        let routes = view.services_at(&self.host).map(|it| it.meta.changed);
        let account = view.cluster().map(|it| it.meta.changed);
        routes.chain(account).max().unwrap_or_default()
    }

    /// Records the order's URL.
    pub fn placed(&self, view: &Store, url: String) -> Option<CertificateChange> {
        let mut site = self.site(view)?;
        site.order.as_mut()?.url = url;
        Some(put(site))
    }

    /// Records the order's certificate.
    pub fn issued(
        &self,
        view: &Store,
        issued: Issued,
        now: Timestamp,
    ) -> Option<CertificateChange> {
        let mut site = self.site(view)?;
        count_certificate(&mut site, now);
        Some(signed(site, issued))
    }

    /// What a failure of this order says about the account.
    pub fn doubts(&self, failure: &Failure) -> Option<AccountNews> {
        let is_doubted = failure.kind == FailureKind::Unauthorized;
        is_doubted.then(|| AccountNews::Doubted(self.account.url.clone()))
    }

    /// Records a failure. From then on, the failure stands for an operator's request to renew.
    pub fn failed(
        &self,
        view: &Store,
        failure: &Failure,
        now: Timestamp,
    ) -> Option<CertificateChange> {
        let mut site = self.site(view)?;
        let order = &self.order;
        let is_open = failure.kind == FailureKind::Transient && !order.url.is_empty();
        let is_given_up = is_open && now.since(order.begun_at) > MAX_ORDER_AGE;
        if is_given_up || failure.kind == FailureKind::Unusable {
            count_certificate(&mut site, now);
        }
        if is_given_up || !is_open {
            site.order = None;
        }
        let count = limits::failures(&site, &order.directory).saturating_add(1);
        // A request during the step may follow a repair that came too late for it.
        site.renew &= !self.is_requested;
        site.failure = Some(OrderFailure {
            count,
            at: now,
            retry_at: now + limits::wait(&self.host, count, failure.retry_after),
            directory: order.directory.clone(),
            reason: failure.shown(),
        });
        Some(put(site))
    }
}

fn count_certificate(site: &mut SiteCertificate, now: Timestamp) {
    site.history.retain(|at| now.since(*at) <= WEEK);
    site.history.push(now);
    let surplus = site.history.len().saturating_sub(MAX_WEEKLY_CERTIFICATES);
    site.history.drain(..surplus);
}
