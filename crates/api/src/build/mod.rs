//! The two doors to the builder: `POST /build`, and gRPC behind `POST /grpc`. Through `POST /session` a client of either offers
//! its files, secrets and credentials.

mod attributes;
mod board;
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
mod report;
pub(crate) mod session;
mod text;
mod trace;

use crate::routes::images::tell;
use crate::{Api, ApiError};
use board::Board;
use builder::{Builder, Error, ErrorKind, Export, Exported, Progress, Solved};
use client::Client;
use http::StatusCode;
use std::sync::Arc;

/// A builder, and the clients that are at it. Cheap to clone.
#[derive(Clone)]
pub struct Builds {
    builder: Builder,
    sessions: Board<session::Link>,
    /// The builds of `POST /build` that their clients gave an id.
    named: Board<classic::Handle>,
}

impl Builds {
    /// With no client yet.
    pub fn new(builder: Builder) -> Builds {
        Builds {
            builder,
            sessions: Board::new("session"),
            named: Board::new("build"),
        }
    }

    fn of(api: &Api) -> Result<Builds, ApiError> {
        let none = || {
            ApiError::new(
                StatusCode::NOT_IMPLEMENTED,
                "this daemon builds no images: its log says why",
            )
        };
        api.builds.clone().ok_or_else(none)
    }

    /// Brings a result to where it is wanted, and publishes the events of that.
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
        let exported = client.attends(work).await?;
        let is_here = export
            .outputs
            .iter()
            .any(|output| matches!(output, builder::Output::Image { .. }));
        if let Some(id) = exported.image.as_ref().filter(|_| is_here) {
            tell(api, "create", id.as_str(), id.as_str());
            for name in &exported.tagged {
                tell(api, "tag", id.as_str(), &name.familiar());
            }
        }
        for (name, _) in &exported.pushed {
            tell(api, "push", &name.familiar(), &name.familiar_name());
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
