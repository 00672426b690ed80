//! The builder's two endpoints: `POST /build`, and gRPC behind `POST /grpc`. A client of either one offers its files,
//! secrets and credentials through `POST /session`.

mod attributes;
mod bridge;
pub(crate) mod cache;
pub(crate) mod classic;
mod client;
pub(crate) mod control;
mod directory;
mod feed;
mod job;
mod options;
mod policy;
mod query;
mod rendezvous;
mod report;
pub(crate) mod session;
mod text;
mod trace;

use crate::routes::images::publish_image_event;
use crate::{Api, ApiError};
use builder::{Builder, Error, ErrorKind, Export, Exported, Progress, Solved};
use client::Client;
use http::StatusCode;
use rendezvous::Rendezvous;
use std::sync::Arc;

/// A builder and its connected clients. Cheap to clone.
#[derive(Clone)]
pub struct Builds {
    builder: Builder,
    sessions: Rendezvous<session::Link>,
    /// The `POST /build` builds that have a client-chosen ID.
    named: Rendezvous<classic::Handle>,
}

impl Builds {
    /// Wraps a builder that has no clients yet.
    pub fn new(builder: Builder) -> Builds {
        Builds {
            builder,
            sessions: Rendezvous::new("session"),
            named: Rendezvous::new("build"),
        }
    }

    fn of(api: &Api) -> Result<Builds, ApiError> {
        let none = || {
            ApiError::new(
                StatusCode::NOT_IMPLEMENTED,
                "this daemon cannot build images: see its log for the reason",
            )
        };
        api.builds.clone().ok_or_else(none)
    }

    /// Exports a result to its targets and publishes the resulting events.
    async fn export(
        &self,
        api: &Api,
        solved: &Solved,
        export: &Export,
        client: &Arc<Client>,
        progress: &Progress,
    ) -> Result<Exported, Error> {
        let work = self
            .builder
            .export(solved, export, client.clone(), progress);
        let exported = client.while_connected(work).await?;
        let is_local = export
            .outputs
            .iter()
            .any(|output| matches!(output, builder::Output::Image { .. }));
        if let Some(id) = exported.image.as_ref().filter(|_| is_local) {
            publish_image_event(api, "create", id.as_str(), id.as_str());
            for name in &exported.tagged {
                publish_image_event(api, "tag", id.as_str(), &name.familiar());
            }
        }
        for (name, _) in &exported.pushed {
            publish_image_event(api, "push", &name.familiar(), &name.familiar_name());
        }
        Ok(exported)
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
