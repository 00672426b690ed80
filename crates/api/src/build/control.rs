//! `POST /grpc`: BuildKit's services, as far as clients need them to build a Dockerfile.

use super::job::{self, Job};
use super::rendezvous::Rendezvous;
use super::report::status;
use super::trace::Trace;
use super::{Builds, bridge, cache, policy, session};
use crate::body::Body;
use crate::router::Call;
use crate::{Api, ApiError, ENGINE_VERSION};
use api_types::StringMap;
use buildkit::proto::{
    BuildkitVersion, Empty, InfoResponse, ListWorkersResponse, Platform, SolveResponse,
    StatusRequest, WorkerRecord,
};
use buildkit::{Status, grpc, names};
use futures_util::FutureExt;
use http::Response;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The label from which clients read the address for `--add-host NAME:host-gateway`.
const HOST_GATEWAY: &str = "org.mobyproject.buildkit.worker.moby.host-gateway-ip";

/// The server for one connection. It sees only the builds of that connection.
pub(super) struct BuildServer {
    pub(super) api: Api,
    pub(super) builds: Builds,
    pub(super) jobs: Rendezvous<Arc<Job>>,
    pub(super) closed: CancellationToken,
}

pub(crate) fn open(call: Call) -> Result<Response<Body>, ApiError> {
    let server = Arc::new(BuildServer {
        builds: Builds::of(&call.api)?,
        api: call.api.clone(),
        jobs: Rendezvous::new("build"),
        closed: CancellationToken::new(),
    });
    session::upgrade(call, |io| async move {
        let _closes = server.closed.clone().drop_guard();
        grpc::serve(
            io,
            Arc::new(move |call| answer(server.clone(), call).boxed()),
        )
        .await;
    })
}

async fn answer(server: Arc<BuildServer>, call: grpc::Call) -> Result<(), Status> {
    let build = call.get(names::BUILD_ID).unwrap_or_default().to_owned();
    let job = async { server.jobs.wait(&build).await.map_err(status) };
    let grpc::Call {
        method,
        mut input,
        output,
        metadata,
    } = call;
    match method.as_str() {
        names::LIST_WORKERS => {
            input.end().await?;
            let record = WorkerRecord {
                labels: labels(&server.api).await,
                ..worker(&server.api)
            };
            output
                .send(&ListWorkersResponse {
                    record: vec![record],
                })
                .await
        }
        names::INFO => {
            input.end().await?;
            output
                .send(&InfoResponse {
                    buildkit_version: worker(&server.api).buildkit_version,
                })
                .await
        }
        names::SOLVE => {
            let exporter_response = job::solve(&server, input.only().await?).await?;
            output.send(&SolveResponse { exporter_response }).await
        }
        names::STATUS => {
            let StatusRequest { reference } = input.only().await?;
            let feed = server
                .jobs
                .wait(&reference)
                .await
                .map_err(status)?
                .feed
                .clone();
            let mut trace = Trace::default();
            while let Some(events) = feed.next().await {
                output.send(&trace.status(events)).await?;
            }
            Ok(())
        }
        names::SESSION => session::tunnel(server.builds.clone(), &metadata, input, output).await,
        names::DISK_USAGE => {
            let usage = cache::usage_records(&server.builds, input.only().await?)
                .await
                .map_err(status)?;
            output.send(&usage).await
        }
        names::PRUNE => {
            let pruned = cache::prune_records(&server.api, &server.builds, input.only().await?)
                .await
                .map_err(status)?;
            for record in pruned {
                output.send(&record).await?;
            }
            Ok(())
        }
        names::BRIDGE_PING => {
            input.end().await?;
            output.send(&bridge::pong(worker(&server.api))).await
        }
        names::BRIDGE_SOLVE => {
            let (request, job) = (input.only().await?, job.await?);
            output
                .send(&bridge::solve(&server, &job, request).await?)
                .await
        }
        names::BRIDGE_EVALUATE => {
            bridge::evaluate(&server, &input.only().await?).map_err(status)?;
            output.send(&Empty {}).await
        }
        names::BRIDGE_STAT_FILE => {
            let (request, job) = (input.only().await?, job.await?);
            Err(status(policy::search(&server, &job, request).await))
        }
        names::BRIDGE_RETURN => {
            let request = input.only().await?;
            job.await?.returned.send_replace(Some(request));
            output.send(&Empty {}).await
        }
        other => Err(Status::unimplemented(ApiError::not_built(other).message)),
    }
}

fn worker(api: &Api) -> WorkerRecord {
    let host = api.host.version();
    WorkerRecord {
        id: "starling".into(),
        platforms: vec![Platform {
            architecture: host.arch,
            os: host.os,
            ..Platform::default()
        }],
        buildkit_version: Some(BuildkitVersion {
            package: "starling".into(),
            version: format!("v{ENGINE_VERSION}"),
            ..BuildkitVersion::default()
        }),
        ..WorkerRecord::default()
    }
}

/// Omits the snapshotter label, which would make clients request manifest lists, attestations and BuildKit's caches.
async fn labels(api: &Api) -> StringMap {
    let gateways = match &api.engine {
        Some(engine) => engine.networks().host_gateway().await.unwrap_or_default(),
        None => Vec::new(),
    };
    StringMap::from_iter(
        gateways
            .first()
            .map(|address| (HOST_GATEWAY.into(), address.to_string())),
    )
}
