//! Replays the calls of buildx versions that are not installed, in orders that real clients produce only by chance.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use buildkit::grpc::{self, Channel, Input};
use buildkit::proto::*;
use buildkit::transfer::{self, Selection};
use buildkit::{Code, Message, Status, names};
use cluster_tests::hosts::Host;
use hyper::{HeaderMap, Method};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::task::JoinHandle;

use super::{host_with_app, wait_for_step};
use cluster_tests::hosts::registries::sh;
use test_support::DEADLINE;

fn replay(scenario: impl AsyncFnOnce(&Host, &Channel) -> Result<()>) -> Result<()> {
    let cluster = host_with_app()?;
    let host = cluster.host("m1");
    let calls = async {
        // buildx opens a trial connection like this to choose its driver.
        drop(upgraded(host, "grpc", "").await?);
        let (channel, connection) = grpc::connect(upgraded(host, "grpc", "").await?).await?;
        tokio::spawn(connection);
        tokio::time::timeout(DEADLINE, scenario(host, &channel)).await?
    };
    tokio::runtime::Runtime::new()?.block_on(calls)?;
    cluster.take_down()
}

async fn upgraded(host: &Host, path: &str, headers: &str) -> Result<Box<UnixStream>> {
    let mut stream = UnixStream::connect(host.docker_host().trim_start_matches("unix://")).await?;
    let request = format!(
        "POST /{path} HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n{headers}\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await?.into());
    }
    ensure!(
        head.starts_with("HTTP/1.1 101") && head.contains("h2c"),
        "{head}"
    );
    Ok(Box::new(stream))
}

/// Opens a session that serves the directory `app` for any requested name, and supports no other call.
async fn session(host: &Host, id: &str) -> Result<JoinHandle<()>> {
    let stream = upgraded(host, "session", &format!("{}: {id}\r\n", names::SESSION_ID)).await?;
    let app = host.dir().join("app");
    let handler: grpc::Handler = Arc::new(move |mut call| {
        let root = std::fs::File::open(&app).map(OwnedFd::from);
        Box::pin(async move {
            if call.method != names::FILE_SYNC {
                return Err(Status::unimplemented(call.method));
            }
            transfer::send(
                root?,
                Selection::of(&call.metadata),
                &call.output,
                &mut call.input,
            )
            .await
        })
    });
    Ok(tokio::spawn(grpc::serve(stream, handler)))
}

/// Sends a bridge call without waiting for its response.
async fn bridge(
    channel: &Channel,
    method: &'static str,
    build: &str,
    request: &impl Message,
) -> Result<Input> {
    let mut metadata = HeaderMap::new();
    metadata.insert(names::BUILD_ID, build.parse()?);
    let (output, input) = channel.open(method, metadata);
    output.send(request).await?;
    output.finish().await;
    Ok(input)
}

async fn status(channel: &Channel, build: &str) -> Input {
    channel
        .ask(
            names::STATUS,
            &StatusRequest {
                reference: build.into(),
            },
        )
        .await
}

/// Reads the status stream to its end, and returns the names of the completed vertexes.
async fn finished(mut status: Input) -> Result<String> {
    let mut names = String::new();
    while let Some(StatusResponse { vertexes, .. }) = status.next().await? {
        names.extend(
            vertexes
                .into_iter()
                .filter(|one| one.completed.is_some())
                .map(|one| one.name + "\n"),
        );
    }
    Ok(names)
}

fn solve(id: &str) -> SolveRequest {
    SolveRequest {
        reference: id.into(),
        session: id.into(),
        ..Default::default()
    }
}

fn pair(key: &str, value: &str) -> BTreeMap<String, String> {
    [(key.into(), value.into())].into()
}

#[test]
fn old_and_new_clients_build_with_reordered_calls() -> Result<()> {
    replay(async |host, channel| {
        let workers: ListWorkersResponse = channel.unary(names::LIST_WORKERS, &Empty {}).await?;
        assert_eq!(workers.record[0].platforms[0].os, "linux");

        let pong: PongResponse = bridge(channel, names::BRIDGE_PING, "probe", &Empty {})
            .await?
            .only()
            .await?;
        ensure!(
            pong.frontend_api_caps
                .iter()
                .any(|cap| cap.id == "return" && cap.enabled)
        );
        let mut returned = bridge(
            channel,
            names::BRIDGE_RETURN,
            "probe",
            &ReturnRequest::default(),
        )
        .await?;
        let probe: SolveResponse = channel
            .unary(
                names::SOLVE,
                &SolveRequest {
                    internal: true,
                    ..solve("probe")
                },
            )
            .await?;
        returned.end().await?;
        ensure!(probe.exporter_response.is_empty());
        assert_eq!(finished(status(channel, "probe").await).await?, "");

        let old = SolveRequest {
            exporter_deprecated: "moby".into(),
            exporter_attrs_deprecated: pair("name", "v0.10"),
            ..solve("v0.10")
        };
        let new = SolveRequest {
            exporters: vec![Entry {
                kind: "moby".into(),
                attrs: pair("name", "v0.36"),
            }],
            ..solve("v0.36")
        };
        for request in [old, new] {
            let id = &request.reference;
            let progress = status(channel, id).await;
            let front = BridgeSolveRequest {
                frontend: "dockerfile.v0".into(),
                frontend_opt: pair("build-arg:WORD", id),
                ..Default::default()
            };
            let mut built = bridge(channel, names::BRIDGE_SOLVE, id, &front).await?;
            // Once this call returns, the daemon has received the earlier ones.
            channel
                .unary::<InfoResponse>(names::INFO, &Empty {})
                .await?;
            let mut solved = channel.ask(names::SOLVE, &request).await;
            session(host, id).await?;
            let BridgeSolveResponse { result } = built.only().await?;
            assert_eq!(
                sh(host, &format!("docker images -q {id}"))?,
                "",
                "exported before it was returned"
            );
            bridge(
                channel,
                names::BRIDGE_RETURN,
                id,
                &ReturnRequest {
                    result,
                    error: None,
                },
            )
            .await?
            .end()
            .await?;
            let answer = solved.only::<SolveResponse>().await?.exporter_response;
            assert_eq!(
                answer["image.name"],
                format!("docker.io/library/{id}:latest")
            );
            ensure!(finished(progress).await?.contains("exporting to image"));
            assert_eq!(
                sh(host, &format!("docker run --rm {id}"))?,
                format!("one\nmade-{id}")
            );
        }
        let history = channel
            .unary::<Empty>("/moby.buildkit.v1.Control/ListenBuildHistory", &Empty {})
            .await;
        ensure!(history.is_err_and(|status| status.code() == Code::Unimplemented));
        Ok(())
    })
}

#[test]
fn unsupported_requests_and_a_closed_session_fail() -> Result<()> {
    replay(async |host, channel| {
        let graph = Some(Definition {
            def: vec!["step".into()],
            ..Default::default()
        });
        let policy = Some(SourcePolicy {
            rules: vec![Empty {}],
        });
        for (request, expected) in [
            (
                SolveRequest {
                    definition: graph,
                    ..solve("a")
                },
                "LLB is not supported",
            ),
            (
                SolveRequest {
                    frontend: "other.v0".into(),
                    ..solve("b")
                },
                "\"other.v0\" is not supported",
            ),
            (
                SolveRequest {
                    source_policy: policy,
                    ..solve("c")
                },
                "source policies are not supported",
            ),
        ] {
            let refusal = channel
                .unary::<Empty>(names::SOLVE, &request)
                .await
                .err()
                .context(expected)?;
            ensure!(refusal.message().contains(expected), "{refusal}");
        }
        let session_task = session(host, "d").await?;
        let endless = SolveRequest {
            frontend: "dockerfile.v0".into(),
            frontend_attrs: pair("filename", "endless"),
            ..solve("d")
        };
        let mut solved = channel.ask(names::SOLVE, &endless).await;
        let mut progress = status(channel, "d").await;
        while progress
            .next::<StatusResponse>()
            .await?
            .context("no output")?
            .logs
            .is_empty()
        {}
        session_task.abort();
        ensure!(
            solved
                .end()
                .await
                .is_err_and(|status| status.message().contains("closed its session"))
        );
        tokio::task::block_in_place(|| wait_for_step(host, false))
    })
}

#[test]
fn a_build_is_cancelled_by_its_id() -> Result<()> {
    let cluster = host_with_app()?;
    let host = cluster.host("m1");
    for path in ["/grpc", "/session", "/build/cancel"] {
        assert_eq!(
            host.api().send(Method::POST, path, None)?.status,
            400,
            "{path}"
        );
    }
    let (api, dockerfile) = (
        host.api().within(DEADLINE),
        std::fs::read(host.dir().join("app/endless"))?,
    );
    let build = std::thread::spawn(move || api.upload("/build?buildid=mine", dockerfile));
    wait_for_step(host, true)?;
    host.api().post("/build/cancel?id=mine", &Value::Null)?;
    let ended = build.join().expect("the client's thread");
    ensure!(ended.is_err_and(|error| error.to_string().contains("build canceled")));
    wait_for_step(host, false)?;
    cluster.take_down()
}
