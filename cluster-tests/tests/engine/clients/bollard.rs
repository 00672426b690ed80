//! Common calls of bollard, a client library for Rust.

use anyhow::{Context, Result};
use bollard::Docker;
use bollard::container::LogOutput;
use bollard::exec::StartExecResults;
use bollard::models::{
    ContainerCreateBody, ContainerStateStatusEnum, ExecConfig, HostConfig, NetworkCreateRequest,
};
use bollard::query_parameters as query;
use cluster_tests::hosts::{Cluster, IMAGE};
use futures_util::{Stream, TryStreamExt};
use test_support::DEADLINE;
use tokio::io::AsyncWriteExt;

/// Bollard rejects a whole response if it cannot parse one enum value or date.
#[test]
fn all_answers_are_parsed() -> Result<()> {
    let cluster = Cluster::builder().without_swarm().start()?;
    let socket = cluster.host("m1").docker_host();
    let calls = async {
        let docker =
            Docker::connect_with_unix(&socket, DEADLINE.as_secs(), bollard::API_DEFAULT_VERSION)?;
        let docker = docker.negotiate_version().await?;
        let id = start(&docker).await?;
        check_inspection(&docker, &id).await?;
        check_streams(&docker, &id).await
    };
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(async { tokio::time::timeout(DEADLINE, calls).await })??;
    cluster.take_down()
}

async fn start(docker: &Docker) -> Result<String> {
    let network = NetworkCreateRequest {
        name: "net".into(),
        ..Default::default()
    };
    docker.create_network(network).await?;
    let body = ContainerCreateBody {
        image: Some(IMAGE.into()),
        cmd: Some(vec!["cat".into()]),
        open_stdin: Some(true),
        stdin_once: Some(true),
        exposed_ports: Some(vec!["80/tcp".into()]),
        host_config: Some(HostConfig {
            binds: Some(vec!["data:/data".into()]),
            network_mode: Some("net".into()),
            publish_all_ports: Some(true),
            ..Default::default()
        }),
        ..Default::default()
    };
    let id = docker.create_container(None, body).await?.id;
    docker.start_container(&id, None).await?;
    Ok(id)
}

async fn check_inspection(docker: &Docker, id: &str) -> Result<()> {
    assert_eq!(docker.info().await?.containers_running, Some(1));
    let container = docker.inspect_container(id, None).await?;
    let status = container.state.and_then(|state| state.status);
    assert_eq!(status, Some(ContainerStateStatusEnum::RUNNING));
    assert_eq!(docker.inspect_image(IMAGE).await?.id, container.image);
    assert_eq!(
        docker
            .list_images(None::<query::ListImagesOptions>)
            .await?
            .len(),
        1
    );
    let listed = docker.list_containers(None).await?;
    assert_eq!(
        listed[0].ports.as_ref().context("no ports")?[0].private_port,
        80
    );
    assert_eq!(docker.inspect_volume("data").await?.driver, "local");
    let members = docker.inspect_network("net", None).await?.containers;
    assert!(members.context("no members")?.contains_key(id));
    let stats = docker
        .stats(id, None)
        .try_next()
        .await?
        .context("no stats")?;
    assert_eq!(stats.pids_stats.and_then(|pids| pids.current), Some(1));
    let since = query::EventsOptionsBuilder::new().since("1").build();
    let event = docker.events(Some(since)).try_next().await?;
    assert!(event.context("no event")?.action.is_some());
    Ok(())
}

async fn check_streams(docker: &Docker, id: &str) -> Result<()> {
    let exec = ExecConfig {
        cmd: Some(["sh", "-c", "echo inside; exit 3"].map(String::from).into()),
        attach_stdout: Some(true),
        ..Default::default()
    };
    let exec = docker.create_exec(id, exec).await?.id;
    let StartExecResults::Attached { output, .. } = docker.start_exec(&exec, None).await? else {
        anyhow::bail!("the exec is detached");
    };
    assert_eq!(text(output).await?, "inside\n");
    assert_eq!(docker.inspect_exec(&exec).await?.exit_code, Some(3));

    let streams = query::AttachContainerOptionsBuilder::new()
        .stream(true)
        .stdin(true)
        .stdout(true);
    let mut attached = docker.attach_container(id, Some(streams.build())).await?;
    attached.input.write_all(b"echo\n").await?;
    attached.input.shutdown().await?;
    assert_eq!(text(attached.output).await?, "echo\n");
    let end = docker.wait_container(id, None).try_next().await?;
    assert_eq!(end.context("no wait response")?.status_code, 0);
    let logs = query::LogsOptionsBuilder::new().stdout(true).build();
    assert_eq!(text(docker.logs(id, Some(logs))).await?, "echo\n");
    docker.remove_container(id, None).await?;
    assert_eq!(docker.info().await?.containers, Some(0));
    Ok(())
}

async fn text(
    output: impl Stream<Item = Result<LogOutput, bollard::errors::Error>>,
) -> Result<String> {
    Ok(output
        .map_ok(|piece| piece.to_string())
        .try_collect()
        .await?)
}
