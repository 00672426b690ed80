//! Node enrollment: fetch the root certificate, verify its digest, and request a node certificate.

use super::SwarmError;
use manager::connect_with;
use model::{Availability, Role};
use pki::tls;
use pki::{Identity, JoinToken, new_key, signing_request};
use std::time::Duration;
use tonic::transport::Channel;
use wire::pb::ca as pb;
use wire::pb::ca::ca_client::CaClient;

/// The timeout for a manager's response, which may have to wait for a leader.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(25);

/// A connection to the CA of a manager that was verified to belong to the token's cluster.
pub(super) struct CaConnection {
    pub(super) remote: String,
    root_pem: String,
    channel: Channel,
    token: String,
}

/// Finds a manager of the token's cluster among `remotes`.
pub(super) async fn find(remotes: &[String], token: &str) -> Result<CaConnection, SwarmError> {
    let parsed = JoinToken::parse(token).map_err(|e| SwarmError::Invalid(e.to_string()))?;
    if remotes.is_empty() {
        let text = "at least 1 RemoteAddr is required to join";
        return Err(SwarmError::Invalid(text.into()));
    }
    let mut failure = None;
    for remote in remotes {
        match connect_to_ca(remote, &parsed, token).await {
            Ok(connection) => return Ok(connection),
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.unwrap_or_else(|| SwarmError::Refused("no manager answers".into())))
}

async fn connect_to_ca(
    remote: &str,
    parsed: &JoinToken,
    token: &str,
) -> Result<CaConnection, SwarmError> {
    let refused = |e: std::io::Error| SwarmError::refused(e);
    // The server is not trusted yet, so send nothing secret.
    let config = tls::unverified().map_err(SwarmError::refused)?;
    let channel = connect_with(remote, config).await.map_err(refused)?;
    let root = CaClient::new(channel)
        .root(timed(pb::RootRequest {}))
        .await?;
    let root_pem = root.into_inner().cert_pem;
    parsed.check_root(&root_pem).map_err(SwarmError::Refused)?;
    // From here on, the server must have a certificate signed by this root.
    let config = tls::anonymous(&root_pem).map_err(SwarmError::refused)?;
    let channel = connect_with(remote, config).await.map_err(refused)?;
    Ok(CaConnection {
        remote: remote.into(),
        root_pem,
        channel,
        token: token.into(),
    })
}

fn timed<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(ANSWER_TIMEOUT);
    request
}

impl CaConnection {
    /// The role that the token grants.
    pub(super) async fn role(&self) -> Result<Role, SwarmError> {
        let request = pb::IssueRequest {
            token: self.token.clone(),
            check_only: true,
            ..Default::default()
        };
        let reply = CaClient::new(self.channel.clone())
            .issue(timed(request))
            .await?;
        let role = wire::pb::objects::Role::try_from(reply.into_inner().role);
        match role {
            Ok(wire::pb::objects::Role::Worker) => Ok(Role::Worker),
            Ok(wire::pb::objects::Role::Manager) => Ok(Role::Manager),
            _ => Err(SwarmError::Refused(
                "the manager answered with an unknown role".into(),
            )),
        }
    }

    /// Becomes a node of the cluster. Returns its identity and the managers' addresses.
    pub(super) async fn enter(
        &self,
        availability: Availability,
    ) -> Result<(Identity, Vec<String>), SwarmError> {
        use wire::pb::objects::Availability as Wire;
        let key_pem = new_key().map_err(SwarmError::refused)?;
        let request = pb::IssueRequest {
            csr_pem: signing_request(&key_pem).map_err(SwarmError::refused)?,
            token: self.token.clone(),
            availability: match availability {
                Availability::Active => Wire::Active.into(),
                Availability::Pause => Wire::Pause.into(),
                Availability::Drain => Wire::Drain.into(),
            },
            ..Default::default()
        };
        let reply = CaClient::new(self.channel.clone())
            .issue(timed(request))
            .await?;
        let reply = reply.into_inner();
        let identity = Identity::new(self.root_pem.clone(), reply.cert_pem, key_pem);
        let mut managers = reply.managers;
        if !managers.contains(&self.remote) {
            managers.push(self.remote.clone());
        }
        Ok((identity.map_err(SwarmError::refused)?, managers))
    }
}

/// Renews a certificate through one of `managers`, by proving possession of the key.
pub(super) async fn renew(
    identity: &Identity,
    managers: &[String],
) -> Result<Identity, SwarmError> {
    let mut failure = SwarmError::Refused("no manager is known".into());
    for manager in managers {
        match renew_at(identity, manager).await {
            Ok(identity) => return Ok(identity),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn renew_at(identity: &Identity, manager: &str) -> Result<Identity, SwarmError> {
    // Connect without a client certificate, because ours may have expired.
    let config = tls::anonymous(identity.root_pem()).map_err(SwarmError::refused)?;
    let channel = connect_with(manager, config)
        .await
        .map_err(SwarmError::refused)?;
    let request = pb::RenewRequest {
        csr_pem: identity.signing_request().map_err(SwarmError::refused)?,
        cert_pem: identity.certificate_pem().into(),
        forwarded: false,
    };
    let reply = CaClient::new(channel).renew(timed(request)).await?;
    identity
        .renewed(reply.into_inner().cert_pem)
        .map_err(SwarmError::refused)
}
