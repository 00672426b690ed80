//! The builder's two endpoints: `POST /build`, and gRPC, directly or behind `POST /grpc`. A client of either one offers
//! its files, secrets and credentials through a session.

pub(crate) mod cache;
pub(crate) mod classic;
pub(crate) mod native;
mod query;
mod text;
pub(crate) mod upgrade;

use crate::events::event;
use crate::routes::images::publish_image_event;
use crate::{Api, ApiError, scope};
use api_types::StringMap;
use api_types::system::VersionInfo;
use async_impl::async_impl;
use build_server::{BuildServer, Rendezvous};
use builder::{Builder, Error, ErrorKind};
use http::StatusCode;
use std::net::IpAddr;

/// A builder and its connected clients. Cheap to clone.
#[derive(Clone)]
pub struct Builds {
    server: BuildServer,
    /// The `POST /build` builds that have a client-chosen ID.
    named: Rendezvous<classic::Handle>,
}

impl Builds {
    /// Wraps a builder that has no clients yet.
    pub fn new(builder: Builder) -> Builds {
        Builds {
            server: BuildServer::new(builder),
            named: Rendezvous::new("build"),
        }
    }

    /// The server for the caller's gRPC calls and sessions.
    fn server_of(api: &Api) -> Result<BuildServer, ApiError> {
        let (server, actor) = (Builds::unconfined(api)?.server, api.actor.clone());
        Ok(match scope::is_deployer(&actor) {
            true => server.for_deployer(&api.actor.name, move |stack| actor.grant.has_stack(stack)),
            false => server,
        })
    }

    fn of(api: &Api) -> Result<Builds, ApiError> {
        scope::admins_only(&api.actor, "use the classic builder or the build cache")?;
        Builds::unconfined(api)
    }

    fn unconfined(api: &Api) -> Result<Builds, ApiError> {
        let none = || {
            ApiError::new(
                StatusCode::NOT_IMPLEMENTED,
                "this daemon cannot build images: see its log for the reason",
            )
        };
        api.builds.clone().ok_or_else(none)
    }
}

#[async_impl]
impl build_server::Host for Api {
    fn version(&self) -> VersionInfo {
        self.host.version()
    }

    async fn gateway(&self) -> Option<IpAddr> {
        let gateways = self.engine.as_ref()?.networks().host_gateway().await;
        gateways.ok()?.first().copied()
    }

    async fn record_build(&self, stack: &str, is_refused: bool) {
        let user = &self.actor.name;
        crate::router::audit::record_on_host(self, user, user, "build.stack", stack, is_refused)
            .await;
    }

    fn publish_image_event(&self, action: &str, id: &str, name: &str) {
        publish_image_event(self, action, id, name);
    }

    fn publish_prune_event(&self, reclaimed_bytes: u64) {
        let attributes = StringMap::from([("reclaimed".into(), reclaimed_bytes.to_string())]);
        let now = self.host.now();
        self.events
            .publish(event("builder", "prune", "", attributes, "local", now));
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        let status = match error.kind {
            ErrorKind::Invalid => StatusCode::BAD_REQUEST,
            ErrorKind::NotFound => StatusCode::NOT_FOUND,
            ErrorKind::Unsupported => StatusCode::NOT_IMPLEMENTED,
            ErrorKind::Exited { .. } | ErrorKind::Failed => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, error.message)
    }
}
