//! Asks an ACME server when to renew certificates (ARI, RFC 9773). The function that `instant-acme` has for this cannot be
//! used: it fails without a `Retry-After` header, and [`super::transport`] removes that header from all answers.

use super::acme::{Server, transient, with_server};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use instant_acme::CertificateIdentifier;
use leader::certificates::{Advice, Failure, Question};
use model::Timestamp;
use std::time::Duration;

/// The time after which a question that has failed is repeated, unless the server names another.
const RETRY: Duration = Duration::from_secs(3600);

/// The identifier by which the ACME server knows the chain's certificate, if the certificate has the fields for one.
pub(super) fn identifier(chain_pem: &str) -> Option<CertificateIdentifier<'static>> {
    let (issuer, serial) = pki::sites::issuer_and_serial(chain_pem)?;
    Some(CertificateIdentifier {
        authority_key_identifier: BASE64_URL_SAFE_NO_PAD.encode(issuer).into(),
        serial: BASE64_URL_SAFE_NO_PAD.encode(serial).into(),
    })
}

/// Returns the advice for each question. A failure only postpones the question, because certificates are renewed without
/// advice too.
pub(super) async fn ask(
    directory: &str,
    roots_pem: &str,
    questions: Vec<Question>,
) -> Vec<(Question, Advice)> {
    let chains = Vec::from_iter(questions.iter().map(|it| it.chain_pem.as_str()));
    let answers = about(directory, roots_pem, &chains).await;
    questions.into_iter().zip(answers).collect()
}

pub(super) async fn about(directory: &str, roots_pem: &str, chains: &[&str]) -> Vec<Advice> {
    let mut answers = Vec::new();
    let asked = with_server(directory, roots_pem, |it| it.advise(chains, &mut answers));
    let rest = match asked.await {
        Ok(()) => Advice::default(),
        Err(failure) => postponed(&failure),
    };
    answers.resize(chains.len(), rest);
    answers
}

fn postponed(failure: &Failure) -> Advice {
    let reason = failure.shown();
    tracing::warn!(reason, "the ACME server gave no advice on a renewal");
    Advice {
        window: None,
        retry_after: failure.retry_after.or(Some(RETRY)),
    }
}

impl Server {
    /// Appends the advice for each of `chains` to `answers`, in their order. Appends nothing if the server gives no advice.
    async fn advise(self, chains: &[&str], answers: &mut Vec<Advice>) -> Result<(), Failure> {
        let directory = self.get(&self.directory).await?;
        let Some(base) = directory["renewalInfo"].as_str() else {
            return Ok(());
        };
        for chain in chains {
            answers.push(match self.advice(base, chain).await {
                Ok(advice) => advice,
                // The server's request for a pause holds for the other certificates too.
                Err(failure) if failure.retry_after.is_some() => return Err(failure),
                Err(failure) => postponed(&failure),
            });
        }
        Ok(())
    }

    async fn advice(&self, base: &str, chain_pem: &str) -> Result<Advice, Failure> {
        let Some(id) = identifier(chain_pem) else {
            return Ok(Advice::default());
        };
        let url = format!("{}/{id}", base.trim_end_matches('/'));
        let info = self.get(&url).await?;
        let [start, end] = ["start", "end"].map(|name| {
            let text = info["suggestedWindow"][name].as_str()?;
            notation::time::parse_nanos(text).map(Timestamp)
        });
        let window = start.zip(end).filter(|(start, end)| start < end);
        let window = window.ok_or_else(|| transient(format!("{url} has no valid window")))?;
        Ok(Advice {
            window: Some(window),
            retry_after: self.transport.last().retry_after,
        })
    }

    async fn get(&self, url: &str) -> Result<serde_json::Value, Failure> {
        self.transport.get_json(url).await.map_err(|why| Failure {
            retry_after: self.transport.last().retry_after,
            ..transient(why)
        })
    }
}
