//! The certificates of routes' host names, and the swarm's account at an ACME server.

use crate::cluster::RootCa;
use crate::{Meta, Timestamp};
use std::fmt;

/// A private key in PEM.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PrivateKey(pub String);

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey(…)")
    }
}

/// The certificate of one host name in the replicated state, with the progress of getting it. Written by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteCertificate {
    /// The host name, as in routes. It identifies the object.
    pub host: String,
    /// Written by the store.
    pub meta: Meta,
    /// The certificate that routers serve.
    pub issued: Option<Issued>,
    /// The order in progress. The next leader continues it.
    pub order: Option<Order>,
    /// The last failure since a certificate was issued.
    pub failure: Option<OrderFailure>,
    /// When ACME servers issued certificates for the name in the last week, which they limit.
    pub history: Vec<Timestamp>,
    /// The directory of each entry of `history`. Empty in a history from before 0.5.0.
    pub history_directories: Vec<String>,
    /// Whether an operator has asked for a renewal.
    pub renew: bool,
}

impl SiteCertificate {
    /// The entries of `history` with their directories. An entry without a recorded directory gets that of the
    /// present certificate, or an empty one if there is no certificate.
    pub fn counted(&self) -> impl DoubleEndedIterator<Item = (Timestamp, &str)> {
        let present = self.issued.as_ref().map_or("", |it| &it.directory);
        self.history.iter().enumerate().map(move |(position, at)| {
            let recorded = self.history_directories.get(position);
            (*at, recorded.map_or(present, String::as_str))
        })
    }

    /// The object with all times that are in the future set to `now`, which ends the waits that a clock that was
    /// ahead has caused. Returns `None` if no time is in the future.
    pub fn with_clamped_times(&self, now: Timestamp) -> Option<SiteCertificate> {
        let begun = self.order.iter().map(|it| &it.begun_at);
        let failed = self.failure.iter().map(|it| &it.at);
        let mut times = self.history.iter().chain(begun).chain(failed);
        let mut site = times.any(|at| at.is_future(now)).then(|| self.clone())?;
        site.history.iter_mut().for_each(|at| at.clamp_to(now));
        site.order
            .iter_mut()
            .for_each(|it| it.begun_at.clamp_to(now));
        site.failure.iter_mut().for_each(|it| it.clamp_to(now));
        Some(site)
    }
}

impl OrderFailure {
    /// Ends the wait after a failure that is dated in the future.
    pub fn clamp_to(&mut self, now: Timestamp) {
        if self.at.is_future(now) {
            (self.at, self.retry_at) = (now, now);
        }
    }
}

/// A certificate with its key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Issued {
    /// The chain in PEM, with the host's certificate first.
    pub chain_pem: String,
    /// Its key.
    pub key: PrivateKey,
    /// The start of its validity.
    pub not_before: Timestamp,
    /// The end of its validity.
    pub not_after: Timestamp,
    /// The directory of the ACME server that issued it; empty for the swarm's CA for routes.
    pub directory: String,
}

/// An order at an ACME server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Order {
    /// The server's directory.
    pub directory: String,
    /// The order's URL; empty until the server has answered.
    pub url: String,
    /// The token of its challenge. Empty until the server has answered, and in an order from before 0.5.0.
    pub token: String,
    /// The TXT record that answers its challenge, if that is one of DNS-01. It then has no token.
    pub txt: String,
    /// The key that is to be certified.
    pub key: PrivateKey,
    /// When it was begun.
    pub begun_at: Timestamp,
}

/// Why a name got no certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrderFailure {
    /// The failures in a row.
    pub count: u32,
    /// When the last one happened.
    pub at: Timestamp,
    /// No order begins before this.
    pub retry_at: Timestamp,
    /// The directory of the server that failed; empty for a failure of the account. A change of servers ends the wait.
    pub directory: String,
    /// The cause, for the user.
    pub reason: String,
}

/// The swarm's account at an ACME server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcmeAccount {
    /// The server's directory.
    pub directory: String,
    /// The contact that the server knows.
    pub email: String,
    /// The account's URL.
    pub url: String,
    /// Its key.
    pub key: PrivateKey,
    /// The key's JWK thumbprint, with which routers answer challenges. It is not secret.
    pub thumbprint: String,
    /// The [`AccountBinding::id`] with which it was created; empty for none.
    pub binding: String,
}

/// The credentials that tie a new ACME account to a customer of the CA (RFC 8555, 7.3.4).
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AccountBinding {
    /// The key's identifier, which is not secret.
    pub id: String,
    /// The MAC key.
    pub key: Vec<u8>,
}

impl fmt::Debug for AccountBinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AccountBinding({:?}, …)", self.id)
    }
}

/// A change that the leader makes to certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateChange {
    /// Replaces the account.
    SetAccount(AcmeAccount),
    /// Creates the CA for routes. Refused if there is one.
    CreateCa(RootCa),
    /// Creates or replaces a certificate.
    Put {
        /// The [`Meta::changed`] that the decision was based on; 0 if there was no object. Refused if it differs.
        expected: u64,
        /// The whole new object.
        certificate: Box<SiteCertificate>,
    },
    /// Removes a certificate.
    Remove {
        /// As in [`CertificateChange::Put`].
        expected: u64,
        /// Its host name.
        host: String,
    },
}

/// Where a host name's certificate comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CertificateSource {
    /// The swarm's CA for routes.
    #[default]
    Internal,
    /// An ACME server.
    Acme,
    /// The secret that the route names.
    Secret,
}

/// What users are told about a host name's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateStatus {
    /// Where it comes from, or is to come from.
    pub source: CertificateSource,
    /// The end of the served certificate's validity; absent if there is none, or only the swarm's own in place of an
    /// ACME server's.
    pub not_after: Option<Timestamp>,
    /// Why there is no certificate, or no fresh or public one, and what to do; empty if nothing is wrong.
    pub problem: String,
    /// When the next order begins after a failure.
    pub retry_at: Option<Timestamp>,
    /// Whether so little of the certificate's lifetime is left that a problem is an error.
    pub ends_soon: bool,
}
