//! The requests to an ACME server (RFC 8555). Each function may be repeated after it was interrupted.

use super::advice::identifier;
use super::transport::Transport;
use crate::clock::wall;
use backoff::Backoff;
use http::StatusCode;
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Error, ExternalAccountKey,
    Identifier, NewAccount, NewOrder, Order, OrderStatus, Problem,
};
use leader::certificates::{Attempt, Failure, FailureKind};
use model::site_certificate::{AccountBinding, AcmeAccount, Issued};
use pki::sites::{self, Bundle};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;
use std::time::Duration;

/// The time limit for one step. A step that takes longer fails, which lets another begin. A validation takes seconds.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// The first pause between two reads of an order. It doubles up to [`MAX_POLL_PAUSE`].
const FIRST_POLL_PAUSE: Duration = Duration::from_millis(200);
/// The longest pause between two reads of an order, unless the server asks for more.
const MAX_POLL_PAUSE: Duration = Duration::from_secs(5);
/// The longest URL from the server that is stored, in bytes.
const MAX_URL_BYTES: usize = 2048;
/// The longest token of a challenge that is stored, in bytes. Routers do not answer a challenge with a longer token.
const MAX_TOKEN_BYTES: usize = 256;

/// An ACME server, for one step.
pub(super) struct Server {
    pub(super) directory: String,
    pub(super) transport: Transport,
}

pub(super) fn transient(reason: impl ToString) -> Failure {
    Failure::new(FailureKind::Transient, reason.to_string())
}

/// Runs `work` within [`STEP_TIMEOUT`]. A panic over a server's answer fails only this step.
pub(super) async fn with_server<T, F: Future<Output = Result<T, Failure>>>(
    directory: &str,
    roots_pem: &str,
    work: impl FnOnce(Server) -> F,
) -> Result<T, Failure> {
    let (url, roots) = (directory.to_owned(), roots_pem.to_owned());
    let step = async {
        let transport = isolation::spawn_blocking(move || Transport::new(&url, &roots)).await;
        let transport = transport.map_err(transient)?.map_err(transient)?;
        let directory = directory.to_owned();
        work(Server {
            directory,
            transport,
        })
        .await
    };
    let ended = tokio::time::timeout(STEP_TIMEOUT, isolation::catch_async(step)).await;
    let seconds = STEP_TIMEOUT.as_secs();
    let late = |_| transient(format!("the ACME server did not finish within {seconds} s"));
    ended.map_err(late)?.map_err(transient)?
}

impl Server {
    /// Updates the contact of the `known` account. Creates an account if none is known, or the server no longer accepts the
    /// known one.
    pub(super) async fn register(
        self,
        email: &str,
        binding: Option<&AccountBinding>,
        known: Option<AcmeAccount>,
    ) -> Result<AcmeAccount, Failure> {
        let contact = format!("mailto:{email}");
        let contact = Vec::from_iter((!email.is_empty()).then_some(contact.as_str()));
        let email = email.to_owned();
        if let Some(known) = known {
            let updated = self.open(&known).await?.update_contacts(&contact).await;
            match updated.map_err(|error| self.failure(error)) {
                Ok(()) => return Ok(AcmeAccount { email, ..known }),
                Err(failure) if failure.kind == FailureKind::Unauthorized => {}
                Err(failure) => return Err(failure),
            }
        }
        let new = NewAccount {
            contact: &contact,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let builder = Account::builder_with_http(Box::new(self.transport.clone()));
        let external = binding.map(|it| ExternalAccountKey::new(it.id.clone(), &it.key));
        let created = builder.create(&new, self.directory.clone(), external.as_ref());
        let created = created.await;
        let (account, credentials) = created.map_err(|error| self.failure(error))?;
        let key = sites::key_from_der(credentials.private_key().secret_pkcs8_der());
        Ok(AcmeAccount {
            directory: self.directory.clone(),
            email,
            url: bounded(account.id())?,
            key: key.map_err(transient)?,
            thumbprint: account.key_thumbprint().to_owned(),
            binding: binding.map(|it| it.id.clone()).unwrap_or_default(),
        })
    }

    /// Creates an order. Returns its URL, and the token or the TXT record for its challenge, which is empty if the order
    /// needs no challenge.
    pub(super) async fn place(self, attempt: &Attempt) -> Result<(String, String), Failure> {
        let names = [Identifier::Dns(attempt.host.clone())];
        let account = self.open(&attempt.account).await?;
        let mut order = self.create(&account, &names, attempt).await?;
        let url = bounded(order.url())?;
        Ok((url, self.answer(&mut order, attempt).await?))
    }

    /// Returns the token for the HTTP-01 challenge of an existing order. It is empty if the order needs no challenge.
    pub(super) async fn http_token(self, attempt: &Attempt) -> Result<String, Failure> {
        let account = self.open(&attempt.account).await?;
        let mut order = self.read(&account, attempt).await?;
        let by_http = Attempt {
            uses_dns: false,
            ..attempt.clone()
        };
        self.answer(&mut order, &by_http).await
    }

    async fn answer(&self, order: &mut Order, attempt: &Attempt) -> Result<String, Failure> {
        if order.state().status != OrderStatus::Pending {
            return Ok(String::new());
        }
        let mut authorizations = order.authorizations();
        let first = authorizations.next().await.transpose();
        let first = first.map_err(|error| self.failure(error))?;
        let mut challenges = first.iter().flat_map(|it| &it.challenges);
        let token = challenges
            .find(|it| it.r#type == challenge_type(attempt) && it.token.len() <= MAX_TOKEN_BYTES);
        let answer = token.map(|challenge| match attempt.uses_dns {
            true => super::dns::txt(&challenge.token, &attempt.account.thumbprint),
            false => challenge.token.clone(),
        });
        Ok(answer.unwrap_or_default())
    }

    /// Creates an order that names the certificate that it replaces, which exempts it from the rate limits of Let's
    /// Encrypt. Servers refuse such an order in many ways, as when the certificate belongs to another account or has an
    /// open order. So after any failure other than a request to wait, the order is created again without that name.
    async fn create(
        &self,
        account: &Account,
        names: &[Identifier],
        attempt: &Attempt,
    ) -> Result<Order, Failure> {
        if let Some(old) = attempt.replaces.as_deref().and_then(identifier) {
            let created = account.new_order(&NewOrder::new(names).replaces(old)).await;
            let last = self.transport.last();
            let is_busy =
                last.retry_after.is_some() || last.status == StatusCode::TOO_MANY_REQUESTS;
            if created.is_ok() || is_busy {
                return created.map_err(|error| self.failure(error));
            }
        }
        let created = account.new_order(&NewOrder::new(names)).await;
        created.map_err(|error| self.failure(error))
    }

    /// Takes an order to its certificate. A challenge is declared ready only after `routers_ready` has succeeded.
    pub(super) async fn finish(
        self,
        attempt: &Attempt,
        routers_ready: impl Future<Output = Result<(), Failure>>,
    ) -> Result<Issued, Failure> {
        let failed = |error| self.failure(error);
        let account = self.open(&attempt.account).await?;
        let mut order = self.read(&account, attempt).await?;
        // An order is ready from the start if the server reuses an authorization.
        if order.state().status == OrderStatus::Pending {
            routers_ready.await?;
            self.begin_validation(&mut order, attempt).await?;
            self.wait_while(&mut order, OrderStatus::Pending).await?;
        }
        if order.state().status == OrderStatus::Ready {
            let request = sites::signing_request(&attempt.order.key, &attempt.host);
            let request = request.map_err(transient)?;
            order.finalize_csr(&request).await.map_err(failed)?;
        }
        self.wait_while(&mut order, OrderStatus::Processing).await?;
        if order.state().status == OrderStatus::Invalid {
            // The order is read again, because the authorizations that were read earlier lack the reason for the failure.
            return Err(why_invalid(self.read(&account, attempt).await?, attempt).await);
        }
        let chain = order.certificate().await.map_err(|error| {
            let mut failure = failed(error);
            if failure.kind == FailureKind::Refused {
                failure.kind = FailureKind::Unusable;
            }
            failure
        })?;
        checked(attempt, chain.unwrap_or_default())
    }

    async fn open(&self, account: &AcmeAccount) -> Result<Account, Failure> {
        let damaged = |_| transient("the key of the ACME account is damaged");
        let key = PrivatePkcs8KeyDer::from_pem_slice(account.key.0.as_bytes()).map_err(damaged)?;
        let builder = Account::builder_with_http(Box::new(self.transport.clone()));
        let opened = builder.from_parts(account.url.clone(), key, self.directory.clone());
        opened.await.map_err(|error| self.failure(error))
    }

    async fn read(&self, account: &Account, attempt: &Attempt) -> Result<Order, Failure> {
        let order = account.order(attempt.order.url.clone()).await;
        order.map_err(|error| match self.transport.last().status {
            // The status alone decides, because Pebble sends no problem document with a 404.
            StatusCode::NOT_FOUND => {
                Failure::new(FailureKind::Refused, "the ACME server has lost the order")
            }
            _ => self.failure(error),
        })
    }

    async fn begin_validation(&self, order: &mut Order, attempt: &Attempt) -> Result<(), Failure> {
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization.map_err(|error| self.failure(error))?;
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let Some(mut challenge) = authorization.challenge(challenge_type(attempt)) else {
                let reason = "the ACME server does not offer validation over HTTP: use cert=SECRET or issuer=internal";
                return Err(Failure::new(FailureKind::Refused, reason));
            };
            if challenge.status != ChallengeStatus::Pending {
                continue;
            }
            match challenge.set_ready().await.map_err(|it| self.failure(it)) {
                Err(failure) if failure.kind == FailureKind::Transient => return Err(failure),
                // A refusal is ignored, because an earlier leader may have begun the validation already. The order's status
                // tells the result.
                _ => {}
            }
        }
        Ok(())
    }

    async fn wait_while(&self, order: &mut Order, status: OrderStatus) -> Result<(), Failure> {
        let mut backoff = Backoff::new(FIRST_POLL_PAUSE, MAX_POLL_PAUSE);
        while order.state().status == status {
            let retry_after = self.transport.last().retry_after;
            if retry_after.is_some_and(|asked| asked > STEP_TIMEOUT / 2) {
                let failure = transient("the ACME server is still working on the order");
                return Err(Failure {
                    retry_after,
                    ..failure
                });
            }
            tokio::time::sleep(backoff.next_pause().max(retry_after.unwrap_or_default())).await;
            order.refresh().await.map_err(|error| self.failure(error))?;
        }
        Ok(())
    }

    /// Classifies the error of the latest request.
    fn failure(&self, error: Error) -> Failure {
        let last = self.transport.last();
        let (kind, reason) = match error {
            Error::Api(problem) if problem_type(&problem) == "externalAccountRequired" => (
                FailureKind::Refused,
                "the ACME server requires an external account binding: get one from the CA, and run `starling swarm update --acme-eab-id ID --acme-eab-key-file FILE`".into(),
            ),
            Error::Api(problem) => (
                kind_of(&problem, last.status),
                format!("the ACME server answered: {}", describe(&problem)),
            ),
            other => (
                FailureKind::Transient,
                format!("a request to the ACME server failed: {other}"),
            ),
        };
        Failure {
            kind,
            reason,
            retry_after: last.retry_after,
        }
    }
}

fn problem_type(problem: &Problem) -> &str {
    let urn = problem.r#type.as_deref().unwrap_or("unknown");
    (urn.strip_prefix("urn:ietf:params:acme:error:")).unwrap_or(urn)
}

fn kind_of(problem: &Problem, status: StatusCode) -> FailureKind {
    match problem_type(problem) {
        // A deactivated account is `unauthorized` (RFC 8555, 7.3.6).
        "accountDoesNotExist" | "unauthorized" if status.is_client_error() => {
            FailureKind::Unauthorized
        }
        "badNonce" | "orderNotReady" | "rateLimited" => FailureKind::Transient,
        _ if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS => {
            FailureKind::Transient
        }
        _ => FailureKind::Refused,
    }
}

fn describe(problem: &Problem) -> String {
    let detail = problem.detail.as_deref().unwrap_or("no details");
    format!("{detail} ({})", problem_type(problem))
}

async fn why_invalid(mut order: Order, attempt: &Attempt) -> Failure {
    let mut reason = match &order.state().error {
        Some(problem) => format!("the ACME server ended the order: {}", describe(problem)),
        None => "the order has expired at the ACME server".into(),
    };
    if let Some(Ok(authorization)) = order.authorizations().next().await
        && let Some(problem) = (authorization.challenges.iter()).find_map(|it| it.error.as_ref())
    {
        let need = match attempt.uses_dns {
            true => "TXT record it must get from all name servers",
            false => "challenge a router must get, directly or through a CDN",
        };
        reason = format!(
            "the ACME server could not validate the name, whose {need}: {}",
            describe(problem)
        );
    }
    Failure::new(FailureKind::Refused, reason)
}

fn challenge_type(attempt: &Attempt) -> ChallengeType {
    if attempt.uses_dns {
        ChallengeType::Dns01
    } else {
        ChallengeType::Http01
    }
}

fn bounded(url: &str) -> Result<String, Failure> {
    match (1..=MAX_URL_BYTES).contains(&url.len()) {
        true => Ok(url.to_owned()),
        false => Err(transient(format!(
            "the ACME server sent a URL that is empty or has more than {MAX_URL_BYTES} bytes"
        ))),
    }
}

/// Accepts a chain only if routers can serve it for the attempt's host.
pub(super) fn checked(attempt: &Attempt, chain_pem: String) -> Result<Issued, Failure> {
    let key = attempt.order.key.clone();
    let fault = match Bundle::read(chain_pem.as_bytes(), key.0.as_bytes()) {
        Err(why) => why.to_string(),
        Ok(bundle) if !bundle.covers(&attempt.host) => "it is for other names".into(),
        Ok(bundle) if bundle.not_after <= wall() => "it has expired by the leader's clock".into(),
        Ok(bundle) => {
            return Ok(Issued {
                chain_pem,
                key,
                not_before: bundle.not_before,
                not_after: bundle.not_after,
                directory: attempt.order.directory.clone(),
            });
        }
    };
    let reason = format!("the ACME server sent a chain that cannot be used: {fault}");
    Err(Failure::new(FailureKind::Unusable, reason))
}
