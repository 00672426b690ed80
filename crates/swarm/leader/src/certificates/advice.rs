//! When the server is asked for its advice on renewals (ARI, RFC 9773), and what follows from it.
//!
//! Advice only brings a renewal forward, so none is stored: a new leader asks again, and a renewal that is due is
//! recorded like an operator's request.

use super::limits::{self, DAY, MIN_RENEWAL_GAP, MINUTE};
use super::steps::put;
use super::{Pass, Step, Subject};
use model::Timestamp;
use model::site_certificate::SiteCertificate;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time between two questions about a certificate if the server names none, as the RFC recommends.
const ASK_PERIOD: Duration = Duration::from_secs(6 * 3600);
/// The most certificates that one step asks about. It asks about one after the other, and has a time limit.
const MAX_QUESTIONS: usize = 20;

/// A certificate that the server is asked about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// Its host name.
    pub host: String,
    /// Its chain in PEM.
    pub chain_pem: String,
    /// When the certificate was recorded, which tells it from the next certificate of the same name.
    issued_at: Timestamp,
}

/// What the server has said about a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Advice {
    /// The start and the end of the time in which to renew; absent if the server gave none.
    pub window: Option<(Timestamp, Timestamp)>,
    /// When to ask again.
    pub retry_after: Option<Duration>,
}

#[derive(Debug)]
struct Known {
    issued_at: Timestamp,
    ask_at: Timestamp,
    renew_at: Option<Timestamp>,
}

/// A [`Question`] that has been due since `ask_at`.
struct DueQuestion<'a> {
    ask_at: Timestamp,
    host: &'a String,
    issued_at: Timestamp,
    chain_pem: &'a String,
}

/// The advice for each host name.
#[derive(Debug, Default)]
pub(super) struct Advised(BTreeMap<String, Known>);

impl Advised {
    /// Requests the renewals that are advised by now, and asks about the certificates whose turn it is.
    pub(super) fn follow(
        &mut self,
        pass: &mut Pass<'_>,
        directory: &str,
        sites: &[Cow<'_, SiteCertificate>],
    ) {
        let (mut earlier, mut due) = (std::mem::take(&mut self.0), Vec::new());
        for site in sites {
            // A certificate that is already due needs no advice. That includes one from another server.
            let is_kept = limits::needed_at(site, directory) > pass.now;
            let Some(issued) = site.issued.as_ref().filter(|_| is_kept) else {
                continue;
            };
            let issued_at = site.history.last().copied().unwrap_or(issued.not_before);
            let known = earlier.remove(&site.host);
            let mut known = known
                .filter(|it| it.issued_at == issued_at)
                .unwrap_or(Known {
                    issued_at,
                    ask_at: pass.now,
                    renew_at: None,
                });
            // The clock may have been ahead.
            known.ask_at = known.ask_at.min(pass.now + DAY);
            // A server may advise renewing each new certificate at once, so renewals keep a minimum distance.
            let earliest = issued_at + limits::pace(issued).max(MIN_RENEWAL_GAP);
            if (known.renew_at).is_some_and(|at| pass.is_due(at.max(earliest))) {
                pass.start(Subject::Host(site.host.clone()), false, || {
                    let (site, renew) = (SiteCertificate::clone(site), true);
                    Step::Write(put(SiteCertificate { renew, ..site }))
                });
            } else if pass.is_due(known.ask_at) {
                due.push(DueQuestion {
                    ask_at: known.ask_at,
                    host: &site.host,
                    issued_at,
                    chain_pem: &issued.chain_pem,
                });
            }
            self.0.insert(site.host.clone(), known);
        }
        if due.is_empty() {
            return;
        }
        let cluster = pass.cluster;
        pass.start(Subject::Advice, false, || {
            due.sort_by_key(|it| it.ask_at);
            let first = due.into_iter().take(MAX_QUESTIONS);
            let questions = first.map(|question| Question {
                host: question.host.clone(),
                chain_pem: question.chain_pem.clone(),
                issued_at: question.issued_at,
            });
            Step::Ask {
                directory: directory.into(),
                roots_pem: cluster.spec.routing.acme_ca.clone(),
                questions: questions.collect(),
            }
        });
    }

    /// Records the server's answer. An answer without a window leaves the earlier advice in force.
    pub(super) fn note(&mut self, question: &Question, advice: Advice, now: Timestamp) {
        let known = self.0.get_mut(&question.host);
        let Some(known) = known.filter(|it| it.issued_at == question.issued_at) else {
            return;
        };
        known.ask_at = now + advice.retry_after.unwrap_or(ASK_PERIOD).clamp(MINUTE, DAY);
        if let Some((start, end)) = advice.window {
            // The point in the window depends only on the name. A random choice after each answer or election would
            // favour early points.
            let share = limits::spread(&question.host, 0) % 1000;
            known.renew_at = Some(start + end.since(start) / 1000 * share as u32);
        }
    }
}
