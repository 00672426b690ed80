//! Calls to the managers' CA: enrollment with a token, renewals and reports.

use super::SwarmError;
use manager::{Connector, connect_to_join, connect_with};
use model::control::{ControlError, Found, Query};
use model::{Availability, Role};
use pki::tls;
use pki::{Identity, JoinToken, approve_key, new_key, roots, signing_request};
use std::time::Duration;
use tonic::transport::Channel;
use wire::pb::ca as pb;
use wire::pb::ca::ca_client::CaClient;

/// The timeout for a manager's response, which may have to wait for a leader.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(25);

/// When a manager is lost, the nodes of a large swarm turn to the next one within this many windows of turns. They leave
/// the first to their sessions, which are more urgent.
const WATCH_WINDOWS: u32 = 4;

/// A connection to the CA of a manager that was verified to belong to the token's cluster.
pub(super) struct CaConnection {
    pub(super) remote: String,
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

/// Makes the calls of `swarm join` and stores nothing, for simulated hosts. Returns the identity and the managers.
///
/// # Errors
/// Fails if the token is invalid or for another cluster, or the manager is unreachable.
pub async fn enroll(remote: &str, token: &str) -> Result<(Identity, Vec<String>), SwarmError> {
    let connection = find(&[remote.to_owned()], token).await?;
    connection.role().await?;
    connection.enter(Availability::Active).await
}

async fn connect_to_ca(
    remote: &str,
    parsed: &JoinToken,
    token: &str,
) -> Result<CaConnection, SwarmError> {
    let root = unverified_root(remote).await?;
    parsed
        .check_root(&root.cert_pem)
        .map_err(SwarmError::Refused)?;
    // Only a manager below the floor names no cluster.
    if root.cluster.is_empty() {
        let why = model::feature::refusal_below_floor(remote, "");
        return Err(SwarmError::Refused(why));
    }
    // From here on, the server must have a certificate signed by this root or by its successor.
    let root_pem = roots::follow(
        &root.cert_pem,
        root.endorsements.into_iter().map(Into::into),
    );
    let config = tls::anonymous(&root_pem).map_err(SwarmError::refused)?;
    let channel = connect_to_join(remote, config).await;
    let channel = channel.map_err(SwarmError::refused)?;
    Ok(CaConnection {
        remote: remote.into(),
        channel,
        token: token.into(),
    })
}

/// The server is not trusted yet, so this sends nothing secret.
async fn unverified_root(remote: &str) -> Result<pb::RootReply, SwarmError> {
    let config = tls::unverified().map_err(SwarmError::refused)?;
    let channel = connect_to_join(remote, config).await;
    let mut ca = CaClient::new(channel.map_err(SwarmError::refused)?);
    let reply = ca.root(timed(pb::RootRequest {})).await;
    Ok(reply.map_err(|it| no_root(remote, it))?.into_inner())
}

fn no_root(remote: &str, status: tonic::Status) -> SwarmError {
    let is_docker = model::reason::released::go_lacks_service(status.message());
    // Every Starling manager has the service.
    if status.code() == tonic::Code::Unimplemented && is_docker {
        return SwarmError::Refused(format!(
            "{remote} is a manager of a Docker swarm, which Starling's hosts cannot join: create a new swarm with \
             'starling swarm init', and copy Docker's to it with 'starling migrate'"
        ));
    }
    status.into()
}

/// Connects without a client certificate, because the node has none or it may no longer be valid.
async fn connect(remote: &str, roots_pem: &str) -> std::io::Result<Channel> {
    let config = tls::anonymous(roots_pem).map_err(std::io::Error::other)?;
    connect_with(remote, config).await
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
            newest_format: wire::log::formats::NEWEST,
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
            reports: true,
            newest_format: wire::log::formats::NEWEST,
            ..Default::default()
        };
        let reply = CaClient::new(self.channel.clone())
            .issue(timed(request))
            .await?;
        let reply = reply.into_inner();
        let identity = Identity::new(reply.roots_pem, reply.cert_pem, key_pem);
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
    renew_with(identity, None, managers).await
}

/// As [`renew`], and changes to `new_key` if it is given.
pub(super) async fn renew_with(
    identity: &Identity,
    new_key: Option<String>,
    managers: &[String],
) -> Result<Identity, SwarmError> {
    let key_pem = new_key.unwrap_or_else(|| identity.key_pem().into());
    let csr_pem = signing_request(&key_pem).map_err(SwarmError::refused)?;
    let approval = approve_key(identity.key_pem(), &csr_pem).map_err(SwarmError::refused)?;
    let request = &pb::RenewRequest {
        csr_pem,
        cert_pem: identity.certificate_pem().into(),
        approval: approval.into(),
        forwarded: false,
    };
    let call = |mut ca: CaClient<Channel>| async move { ca.renew(timed(request.clone())).await };
    let reply = ask(identity, managers, call).await?;
    let renewed = identity.succeeded_by(reply.roots_pem, reply.cert_pem, key_pem);
    renewed.map_err(SwarmError::refused)
}

/// Tells the CA what the node has. Returns the serial number of the cluster's trust, or `None` if the node must renew.
pub(super) async fn report(
    identity: &Identity,
    standby: Option<&Identity>,
    managers: &[String],
) -> Result<Option<u64>, SwarmError> {
    let request = &pb::ReportRequest {
        csr_pem: identity.signing_request().map_err(SwarmError::refused)?,
        cert_pem: identity.certificate_pem().into(),
        roots_pem: identity.root_pem().into(),
        standby_key: standby.map(Identity::key_digest).unwrap_or_default(),
        forwarded: false,
    };
    let call = |mut ca: CaClient<Channel>| async move { ca.report(timed(request.clone())).await };
    let reply = ask(identity, managers, call).await?;
    Ok(reply.current.then_some(reply.serial))
}

/// Waits at each manager in turn for a change of the cluster's trust. Returns `false` when all of them have failed.
pub(super) async fn watch(connector: &Connector, managers: &[String], serial: u64) -> bool {
    let mut is_first = true;
    for manager in managers {
        if let Ok(channel) = connector.idle_channel(manager).await
            && CaClient::new(channel)
                .watch(pb::WatchRequest { serial })
                .await
                .is_ok()
        {
            return true;
        }
        if std::mem::take(&mut is_first) {
            let window = connector.window();
            let place = pki::random::fraction();
            tokio::time::sleep(window + window.mul_f64(place) * (WATCH_WINDOWS - 1)).await;
        }
    }
    false
}

/// How much longer a node of a large swarm waits before it calls the CA again after a failure.
pub(super) fn next_turn(connector: &Connector) -> std::time::Duration {
    connector.window() * WATCH_WINDOWS
}

/// Confirms each step of a rotation that needs no renewal, and completes at the first that does.
pub async fn until_outdated(
    identity: &Identity,
    connector: &Connector,
    managers: impl Fn() -> Vec<String>,
) {
    loop {
        let managers = &managers();
        match report(identity, None, managers).await {
            Ok(None) => return,
            Ok(Some(serial)) if watch(connector, managers, serial).await => {}
            Ok(Some(_)) | Err(_) => {
                tokio::time::sleep(super::restart::RETRY + next_turn(connector)).await
            }
        }
    }
}

/// Has the first of `managers` that can do so answer a query. The node needs a manager's certificate.
pub(super) async fn query(
    connector: &Connector,
    managers: &[String],
    query: &Query,
) -> Result<Found, SwarmError> {
    let mut failure = SwarmError::Refused("no manager is known".into());
    for manager in managers {
        match query_at(connector, manager, query).await {
            Ok(found) => return Ok(found),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn query_at(
    connector: &Connector,
    manager: &str,
    query: &Query,
) -> Result<Found, SwarmError> {
    let channel = connector.join_channel(manager).await;
    let mut client = manager::control_client(channel.map_err(SwarmError::refused)?);
    let question = timed(wire::pb::control::QueryRequest::from(query));
    let answer: Result<Result<Found, ControlError>, wire::DecodeError> =
        client.query(question).await?.into_inner().try_into();
    answer
        .map_err(SwarmError::refused)?
        .map_err(SwarmError::refused)
}

/// Whether a status with this code is the leader's refusal of the node, which every manager would repeat.
pub(super) fn is_final(code: &str) -> bool {
    matches!(code, "FailedPrecondition" | "InvalidArgument")
}

/// Makes a call to the first of `managers` that answers it.
async fn ask<T, F: Future<Output = Result<tonic::Response<T>, tonic::Status>>>(
    identity: &Identity,
    managers: &[String],
    call: impl Fn(CaClient<Channel>) -> F,
) -> Result<T, SwarmError> {
    let mut failure = SwarmError::Refused("no manager is known".into());
    for manager in managers {
        let error = match reach(identity, manager).await {
            Ok(channel) => match call(CaClient::new(channel)).await {
                Ok(reply) => return Ok(reply.into_inner()),
                Err(status) => status.into(),
            },
            Err(error) => error,
        };
        // The address may belong to another swarm by now, so go on, but keep the more telling error.
        let weight = |error: &SwarmError| match error {
            SwarmError::Remote { code, .. } if is_final(code) => 3,
            SwarmError::Remote { .. } => 2,
            SwarmError::Untrusted(_) => 1,
            _ => 0,
        };
        if weight(&error) >= weight(&failure) {
            failure = error;
        }
    }
    Err(failure)
}

/// Connects to a manager, even if the CA was rotated while this node was absent.
pub(super) async fn reach(identity: &Identity, manager: &str) -> Result<Channel, SwarmError> {
    match connect(manager, identity.root_pem()).await {
        Ok(channel) => return Ok(channel),
        Err(error) if error.kind() == std::io::ErrorKind::TimedOut => {
            return Err(SwarmError::refused(error));
        }
        Err(_) => {}
    }
    let theirs = unverified_root(manager).await?;
    let roots_pem = roots::follow(
        identity.root_pem(),
        theirs.endorsements.into_iter().map(Into::into),
    );
    let is_untrusted = theirs.cluster == identity.cluster().as_str()
        && roots::each(&roots_pem).all(|root| root != theirs.cert_pem);
    let channel = connect(manager, &roots_pem).await;
    channel.map_err(|error| match is_untrusted {
        true => SwarmError::Untrusted(manager.into()),
        false => SwarmError::refused(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Status;

    #[test]
    fn a_docker_manager_is_recognized() {
        let text = |status| no_root("10.0.0.1:2377", status).to_string();
        let docker = text(Status::unimplemented("unknown service starling.ca.Ca"));
        assert!(
            docker.starts_with("10.0.0.1:2377 is a manager of a Docker swarm"),
            "{docker}"
        );
        assert!(text(Status::unavailable("busy")).ends_with("desc = busy"));
    }
}
