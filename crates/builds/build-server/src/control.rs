//! BuildKit's services, as far as clients need them to build a Dockerfile.

use crate::job::{self, Job};
use crate::rendezvous::Rendezvous;
use crate::report::status;
use crate::trace::Trace;
use crate::{BuildServer, Host, bridge, cache, policy, session};
use api_types::StringMap;
use buildkit::grpc;
use buildkit::proto::{
    BuildkitVersion, Empty, InfoResponse, ListWorkersResponse, Platform, SolveResponse,
    StatusRequest, WorkerRecord,
};
use buildkit::{Status, names};
use futures_util::FutureExt;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The label from which clients read the address for `--add-host NAME:host-gateway`.
const HOST_GATEWAY: &str = "org.mobyproject.buildkit.worker.moby.host-gateway-ip";

/// The state of one gRPC connection. It sees only its own builds.
pub(crate) struct Connection {
    pub(crate) host: Box<dyn Host>,
    pub(crate) server: BuildServer,
    pub(crate) jobs: Rendezvous<Arc<Job>>,
    pub(crate) closed: CancellationToken,
}

impl BuildServer {
    /// The services for one connection. Its builds end when the handler is dropped.
    pub fn handler(self, host: Box<dyn Host>) -> grpc::Handler {
        let connection = Arc::new(Connection {
            host,
            server: self,
            jobs: Rendezvous::new("build"),
            closed: CancellationToken::new(),
        });
        let closes = connection.closed.clone().drop_guard();
        Arc::new(move |call| {
            let _held = &closes;
            let answer = isolation::catch_async(answer(connection.clone(), call));
            answer
                .map(|it| {
                    it.unwrap_or_else(|panicked| Err(status(builder::Error::failed(panicked))))
                })
                .boxed()
        })
    }
}

async fn answer(connection: Arc<Connection>, mut call: grpc::Call) -> Result<(), Status> {
    let deployer = connection.server.deployer.as_ref();
    let counted = deployer
        .map(|it| it.admit(&mut call))
        .transpose()
        .map_err(status)?;
    let build = call.get(names::BUILD_ID).unwrap_or_default().to_owned();
    let job = async { connection.jobs.wait(&build).await.map_err(status) };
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
                labels: labels(&*connection.host).await,
                ..worker(&*connection.host)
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
                    buildkit_version: worker(&*connection.host).buildkit_version,
                })
                .await
        }
        names::SOLVE => {
            let exporter_response = job::solve(&connection, input.only().await?, counted).await?;
            output.send(&SolveResponse { exporter_response }).await
        }
        names::STATUS => {
            let StatusRequest { reference } = input.only().await?;
            let feed = connection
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
        names::SESSION => {
            session::tunnel(connection.server.clone(), &metadata, input, output).await
        }
        names::DISK_USAGE => {
            let usage = cache::usage_records(&connection.server, input.only().await?)
                .await
                .map_err(status)?;
            output.send(&usage).await
        }
        names::PRUNE => {
            let pruned =
                cache::prune_records(&*connection.host, &connection.server, input.only().await?)
                    .await
                    .map_err(status)?;
            for record in pruned {
                output.send(&record).await?;
            }
            Ok(())
        }
        names::BRIDGE_PING => {
            input.end().await?;
            output.send(&bridge::pong(worker(&*connection.host))).await
        }
        names::BRIDGE_SOLVE => {
            let (request, job) = (input.only().await?, job.await?);
            output
                .send(&bridge::solve(&connection, &job, request).await?)
                .await
        }
        names::BRIDGE_EVALUATE => {
            bridge::evaluate(&connection, &input.only().await?).map_err(status)?;
            output.send(&Empty {}).await
        }
        names::BRIDGE_STAT_FILE => {
            let (request, job) = (input.only().await?, job.await?);
            Err(status(policy::search(&connection, &job, request).await))
        }
        names::BRIDGE_RETURN => {
            let request = input.only().await?;
            job.await?.returned.send_replace(Some(request));
            output.send(&Empty {}).await
        }
        other => Err(Status::unimplemented(format!(
            "{other} is not built yet in this version of Starling"
        ))),
    }
}

fn worker(host: &dyn Host) -> WorkerRecord {
    let host = host.version();
    WorkerRecord {
        id: "starling".into(),
        platforms: vec![Platform {
            architecture: host.arch,
            os: host.os,
            ..Platform::default()
        }],
        buildkit_version: Some(BuildkitVersion {
            package: "starling".into(),
            version: concat!("v", env!("CARGO_PKG_VERSION")).into(),
            ..BuildkitVersion::default()
        }),
        ..WorkerRecord::default()
    }
}

/// Omits the snapshotter label, which would make clients request manifest lists, attestations and BuildKit's caches.
async fn labels(host: &dyn Host) -> StringMap {
    let gateway = host.gateway().await;
    StringMap::from_iter(gateway.map(|address| (HOST_GATEWAY.into(), address.to_string())))
}
