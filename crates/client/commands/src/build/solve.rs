//! The gRPC calls that run builds.

use super::display::Display;
use super::request::Request;
use super::{Built, Options};
use buildkit::grpc::{self, Channel};
use buildkit::proto::{SolveResponse, StatusRequest};
use buildkit::{Status, names};
use client::{Client, Error};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// How long to wait for more progress after the response. The progress stream of a rejected build never ends.
const LAST_PROGRESS: Duration = Duration::from_secs(2);

pub(super) enum Failure {
    Client(Error),
    /// The build's index and the daemon's error.
    Daemon(usize, Status),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Client(error)
    }
}

/// Rejects builds that depend on each other in a cycle.
pub(super) fn check_order(requests: &[Request], builds: &[Options]) -> Result<(), Error> {
    let mut left: Vec<usize> = (0..requests.len()).collect();
    while let Some(free) = left.iter().position(|at| {
        requests[*at]
            .needs
            .iter()
            .all(|(_, other)| !left.contains(other))
    }) {
        left.remove(free);
    }
    let names: Vec<&str> = left.iter().map(|at| builds[*at].name.as_str()).collect();
    match names.is_empty() {
        true => Ok(()),
        false => Err(Error::usage(format!(
            "the builds of {} depend on each other: remove the cycle from their contexts",
            names.join(", ")
        ))),
    }
}

/// Opens a connection for calls to the builder. It closes when the handle is dropped.
pub(super) async fn connect(client: &Client) -> Result<(Channel, impl Sized + use<>), Error> {
    let io = client.http2("/grpc", &[]).await?;
    let connected = grpc::connect(Box::new(io)).await;
    let (channel, connection) =
        connected.map_err(|status| Error::Transport(status.message().to_owned()))?;
    Ok((
        channel,
        AbortOnDropHandle::new(isolation::plain::spawn(connection)),
    ))
}

/// Starts each build as soon as the images it needs are built.
pub(super) async fn all(
    client: &Client,
    requests: Vec<Request>,
    display: &RefCell<Display>,
) -> Result<Vec<Built>, Failure> {
    let (channel, _connection) = connect(client).await?;
    let mut results: Vec<Option<Built>> = vec![None; requests.len()];
    let mut waiting: Vec<_> = requests.into_iter().enumerate().collect();
    let mut running = FuturesUnordered::new();
    loop {
        let ready = waiting.extract_if(.., |(_, request)| {
            request
                .needs
                .iter()
                .all(|(_, other)| results[*other].is_some())
        });
        for (at, mut request) in ready {
            for (key, other) in &request.needs {
                // Refer to the image by ID: its name may have moved to another image, or be pulled.
                let image = results[*other]
                    .iter()
                    .map(|built| (key.clone(), format!("docker-image://{}", built.id)));
                request.solve.frontend_attrs.extend(image);
            }
            running.push(one(client, &channel, at, request, display));
        }
        match running.next().await.transpose()? {
            Some((at, built)) => results[at] = Some(built),
            None => return Ok(results.into_iter().flatten().collect()),
        }
    }
}

async fn one(
    client: &Client,
    channel: &Channel,
    at: usize,
    request: Request,
    display: &RefCell<Display>,
) -> Result<(usize, Built), Failure> {
    let (solve, offer) = (request.solve, Arc::new(request.offer));
    let key = offer.shared_key();
    let mut headers = vec![
        (names::SESSION_ID, solve.session.as_str()),
        (names::SESSION_KEY, key.as_str()),
    ];
    headers.extend(super::offer::METHODS.map(|method| (names::SESSION_METHOD, method)));
    let io = client.http2("/session", &headers).await?;
    let serving = grpc::serve(Box::new(io), Arc::clone(&offer).handler());
    let _session = AbortOnDropHandle::new(isolation::plain::spawn(serving));

    let mut answer = channel.ask(names::SOLVE, &solve).await;
    let mut answer = std::pin::pin!(answer.only::<SolveResponse>());
    let mut progress = channel
        .ask(
            names::STATUS,
            &StatusRequest {
                reference: solve.reference,
            },
        )
        .await;
    let answer = loop {
        tokio::select! {
            Ok(Some(update)) = progress.next() => display.borrow_mut().show(at, update),
            answer = &mut answer => break answer,
        }
    };
    while let Ok(Ok(Some(update))) = tokio::time::timeout(LAST_PROGRESS, progress.next()).await {
        display.borrow_mut().show(at, update);
    }
    let metadata = answer
        .map_err(|status| Failure::Daemon(at, status))?
        .exporter_response;
    for destination in offer.destinations.values() {
        for device in destination.publish()? {
            display.borrow_mut().warn(format!(
                "the device {} was omitted from the output",
                device.display()
            ));
        }
    }
    let id = ["containerimage.config.digest", "containerimage.digest"]
        .iter()
        .find_map(|key| metadata.get(*key));
    let asked = isolation::lock(&offer.asked).clone();
    Ok((
        at,
        Built {
            id: id.cloned().unwrap_or_default(),
            metadata,
            asked,
        },
    ))
}
