//! The daemon's side of BuildKit's protocol: its gRPC services, and the sessions through which clients offer their
//! files, secrets and credentials. The caller accepts connections and passes them to a [`BuildServer`].
#![forbid(unsafe_code)]

mod attributes;
mod bridge;
mod cache;
mod client;
mod control;
mod deployer;
mod directory;
mod feed;
mod job;
pub mod options;
mod policy;
mod rendezvous;
mod report;
mod session;
mod trace;

pub use buildkit::grpc;
pub use cache::reclaimed;
pub use client::{BODY, Client};
pub use feed::{Feed, Timed};
pub use rendezvous::{RENDEZVOUS_TIMEOUT, Registration, Rendezvous};
pub use report::short as warning_line;
pub use session::NewSession;
pub use trace::Trace;

use api_types::system::VersionInfo;
use async_trait::async_trait;
use builder::{Builder, Error, Export, Exported, Progress, Request, Solved};
use futures_util::future::BoxFuture;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

/// The daemon in which the server runs.
#[async_trait]
pub trait Host: Send + Sync {
    /// The daemon's version and platform.
    fn version(&self) -> VersionInfo;
    /// The address that `--add-host NAME:host-gateway` stands for.
    async fn gateway(&self) -> Option<IpAddr>;
    /// Records in the host's audit log that a deployer builds for a stack, or was refused that.
    async fn record_build(&self, stack: &str, is_refused: bool);
    /// Publishes an event about an image.
    fn publish_image_event(&self, action: &str, id: &str, name: &str);
    /// Publishes the event that the build cache was pruned.
    fn publish_prune_event(&self, reclaimed_bytes: u64);
}

/// A builder and its connected clients. Cheap to clone.
#[derive(Clone)]
pub struct BuildServer {
    builder: Builder,
    sessions: Rendezvous<session::Link>,
    /// The connected deployers, by name.
    deployers: Arc<Mutex<BTreeMap<String, Arc<deployer::UserState>>>>,
    /// The caller, unless it is an admin.
    deployer: Option<deployer::Deployer>,
}

impl BuildServer {
    /// Wraps a builder that has no clients yet.
    pub fn new(builder: Builder) -> BuildServer {
        BuildServer {
            builder,
            sessions: Rendezvous::new("session"),
            deployers: Arc::default(),
            deployer: None,
        }
    }

    /// The builder.
    pub fn builder(&self) -> &Builder {
        &self.builder
    }

    /// Runs a build that was not requested through gRPC. Returns its output and its unused build arguments.
    pub fn build<'a>(
        &'a self,
        host: &'a dyn Host,
        client: Client,
        request: Request,
        export: &'a Export,
        feed: &'a Feed,
    ) -> BoxFuture<'a, Result<(Exported, Vec<String>), Error>> {
        Box::pin(async move {
            let (client, progress) = (Arc::new(client), feed.progress());
            let solved = client
                .while_connected(self.builder.solve(request, client.clone(), &progress))
                .await?;
            let exported = self
                .export(host, &solved, export, &client, &progress)
                .await?;
            Ok((exported, solved.unused_args().to_vec()))
        })
    }

    /// Exports a result to its targets and publishes the resulting events.
    async fn export(
        &self,
        host: &dyn Host,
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
            host.publish_image_event("create", id.as_str(), id.as_str());
            for name in &exported.tagged {
                host.publish_image_event("tag", id.as_str(), &name.familiar());
            }
        }
        for (name, _) in &exported.pushed {
            host.publish_image_event("push", &name.familiar(), &name.familiar_name());
        }
        Ok(exported)
    }
}

fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
