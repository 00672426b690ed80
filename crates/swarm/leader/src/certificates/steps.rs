//! The steps that the manager performs, and the changes that record their results.

use super::News;
use super::advice::Question;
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
/// The most entries of a name's history: as many as the weekly limit needs, for each of four servers.
const MAX_HISTORY: usize = 4 * MAX_WEEKLY_CERTIFICATES;
/// The characters of a stored reason. It may quote a server.
const MAX_REASON_CHARS: usize = 600;

/// What a step works on. Each subject has one step at a time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The CA for routes.
    Ca,
    /// The ACME account.
    Account,
    /// The server's advice on renewals.
    Advice,
    /// Where the names lead.
    Sights,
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
    /// Sign a certificate with the CA for routes, and write [`stands_in`].
    StandIn(Box<SiteCertificate>),
    /// Ask the server when to renew these certificates, and report [`News::Advised`] for all of them.
    Ask {
        /// The server's directory.
        directory: String,
        /// More roots for the connection to the server, in PEM.
        roots_pem: String,
        /// The certificates.
        questions: Vec<Question>,
    },
    /// Fetch the answer to a challenge from each of these names, and report [`News::Seen`] for all of them.
    Look {
        /// The host names.
        hosts: Vec<String>,
        /// That of the account, with which routers answer.
        thumbprint: String,
    },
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

/// Records a certificate that is served until an ACME server has issued one, whose order goes on.
pub fn stands_in(site: SiteCertificate, issued: Issued) -> CertificateChange {
    let issued = Some(issued);
    put(SiteCertificate { issued, ..site })
}

/// The tokens of all open orders, sorted.
pub(crate) fn open_tokens(view: &Store) -> Vec<String> {
    let orders = view.site_certificates().filter_map(|it| it.order.as_ref());
    let tokens = orders.map(|it| &it.token).filter(|it| !it.is_empty());
    let mut tokens = Vec::from_iter(tokens.cloned());
    tokens.sort();
    tokens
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
        token: String::new(),
        txt: String::new(),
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
    /// Whether its challenge is DNS-01.
    pub uses_dns: bool,
    /// The chain in PEM of this server's certificate that the order renews.
    pub replaces: Option<String>,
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

    /// The log index that a router must have reached to answer the challenge. For that it needs only the route, the
    /// account, the token and some certificate. The index is that of an entry which changed an object, because
    /// [`crate::Output::RoutersFollow`] reaches such an entry, but not one that was refused.
    pub fn answered_from(&self, view: &Store) -> u64 {
        let routes = view.services_at(&self.host).map(|it| it.meta.changed);
        let account = view.cluster().map(|it| it.meta.changed);
        let site = view.site_certificate(&self.host).map(|it| it.meta.changed);
        routes.chain(account).chain(site).max().unwrap_or_default()
    }

    /// Whether HTTP-01 can certify the name.
    pub fn can_use_http(&self) -> bool {
        !self.host.starts_with('*')
    }

    /// Whether the leader's own queries to name servers may rule out DNS-01. After a failed order they may not, unless an
    /// operator has asked for the renewal, because the ACME server may get other answers, as with split-horizon DNS.
    pub fn heeds_name_servers(&self, view: &Store) -> bool {
        let site = view.site_certificate(&self.host);
        self.is_requested || site.is_none_or(|it| limits::failures(it, &self.order.directory) == 0)
    }

    /// Changes a placed order to its challenge of HTTP-01, which has this token. Returns the attempt after that change.
    pub fn by_http(&self, view: &Store, token: String) -> Option<(CertificateChange, Attempt)> {
        let mut site = self.site(view)?;
        let order = site.order.as_mut()?;
        order.txt.clear();
        order.token = token;
        let next = Attempt {
            order: order.clone(),
            uses_dns: false,
            ..self.clone()
        };
        Some((put(site), next))
    }

    /// Records the order's URL, and the token of its challenge, or with DNS-01 its TXT record.
    pub fn placed(&self, view: &Store, url: String, token: String) -> Option<CertificateChange> {
        let mut site = self.site(view)?;
        let order = site.order.as_mut()?;
        order.url = url;
        if self.uses_dns {
            order.txt = token;
        } else {
            order.token = token;
        }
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
        count_certificate(&mut site, &self.order.directory, now);
        Some(signed(site, issued))
    }

    /// What a failure of this order says about the account.
    pub fn doubts(&self, failure: &Failure) -> Option<News> {
        let is_doubted = failure.kind == FailureKind::Unauthorized;
        is_doubted.then(|| News::Doubted(self.account.url.clone()))
    }

    /// Records a failure. It clears an operator's request to renew, because a name with a failure is retried anyway.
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
            count_certificate(&mut site, &order.directory, now);
        }
        if is_given_up || !is_open {
            site.order = None;
        }
        let count = limits::failures(&site, &order.directory).saturating_add(1);
        // A request that arrived during the step stays. The operator may have repaired something too late for this attempt.
        site.renew &= !self.is_requested;
        site.failure = Some(OrderFailure {
            count,
            at: now,
            retry_at: now + limits::wait(limits::own_wait(&site, count, now), failure.retry_after),
            directory: order.directory.clone(),
            reason: failure.shown(),
        });
        Some(put(site))
    }
}

fn count_certificate(site: &mut SiteCertificate, directory: &str, now: Timestamp) {
    let kept = site.counted().filter(|(at, _)| now.since(*at) <= WEEK);
    let mut all = Vec::from_iter(
        kept.chain([(now, directory)])
            .map(|(at, by)| (at, by.to_owned())),
    );
    // Each server keeps only the entries that its limit needs. Short-lived certificates would otherwise displace those
    // of others.
    if all.iter().filter(|(_, by)| by == directory).count() > MAX_WEEKLY_CERTIFICATES
        && let Some(oldest) = all.iter().position(|(_, by)| by == directory)
    {
        all.remove(oldest);
    }
    all.drain(..all.len().saturating_sub(MAX_HISTORY));
    (site.history, site.history_directories) = all.into_iter().unzip();
}
