//! `POST /build` and `/build/cancel`.

use super::Builds;
use super::query::{self, SECOND_REQUEST};
use super::text::{self, Text};
use crate::body::{self, Body, RequestBody, incoming};
use crate::router::Call;
use crate::routes::images::progress::progress_line;
use crate::{ApiError, auth};
use api_types::image::{ErrorDetail, ProgressMessage};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use build_server::{Client, Feed, RENDEZVOUS_TIMEOUT, Timed, Trace};
use builder::{Error, ErrorKind, Exported, Reader, Result};
use futures_util::{StreamExt, stream};
use http::{Response, StatusCode};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_util::io::StreamReader;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// A handle through which other requests reach a build.
#[derive(Clone)]
pub(super) struct Handle {
    cancel: CancellationToken,
    /// The channel for the build context. It is closed when the build ends.
    context: mpsc::Sender<RequestBody>,
}

/// The output of a build, and its unused build arguments.
type BuildOutput = (Exported, Vec<String>);

pub(crate) async fn build(call: Call) -> Result<Response<Body>, ApiError> {
    let builds = Builds::of(&call.api)?;
    if let Some((SECOND_REQUEST, id)) = call.query.get("buildid").split_once(':') {
        let build = builds.named.wait(id).await?;
        if build.context.send(call.body).await.is_ok() {
            // A response would make the client stop sending.
            build.context.closed().await;
        }
        return Ok(body::empty(StatusCode::OK));
    }
    let (feed, is_quiet) = (Feed::default(), call.query.flag("q"));
    let style = match call.query.get("version") {
        "2" => Style::Trace(Trace::default()),
        _ => Style::Text(Text::default()),
    };
    // A separate task is not blocked by a slow client. It is aborted when the client disconnects.
    let task = AbortOnDropHandle::new(isolation::plain::spawn({
        let feed = feed.clone();
        async move {
            let built = isolation::catch_async(run_build(builds, call, &feed)).await;
            feed.close();
            built.map_err(Error::failed)?
        }
    }));
    if !is_quiet {
        return answer(feed, style, async { joined(task.await) }).await;
    }
    match joined(task.await) {
        Ok((exported, _)) => {
            let id = exported
                .image
                .map(|id| ProgressMessage::text(format!("{id}\n")));
            Ok(body::stream(
                "application/json",
                stream::iter(id.map(|line| Ok(progress_line(&line)))),
            ))
        }
        // A quiet build that fails still shows its output.
        failed => answer(feed, style, async { failed }).await,
    }
}

/// Cancelling a finished build is not an error, because clients send this request whenever they give up.
pub(crate) fn cancel(call: &Call) -> Result<Response<Body>, ApiError> {
    let id = call.query.get("id");
    if id.is_empty() {
        return Err(ApiError::bad_request("build ID not provided"));
    }
    if let Some(build) = Builds::of(&call.api)?.named.get(id) {
        build.cancel.cancel();
    }
    Ok(body::empty(StatusCode::OK))
}

fn joined(task: Result<Result<BuildOutput>, tokio::task::JoinError>) -> Result<BuildOutput> {
    task.map_err(Error::because("the build ended unexpectedly"))?
}

async fn run_build(builds: Builds, call: Call, feed: &Feed) -> Result<BuildOutput> {
    let Call {
        api,
        query,
        headers,
        body,
        ..
    } = call;
    // Start reading first, so that a large context does not hide an error response.
    let mut context = reader(body);
    let (cancel, (sender, mut second)) = (CancellationToken::new(), mpsc::channel(1));
    let handle = Handle {
        cancel: cancel.clone(),
        context: sender,
    };
    let id = Some(query.get("buildid")).filter(|id| !id.is_empty());
    let _registration = id.map(|id| builds.named.register(id, handle)).transpose()?;
    let (request, export) = query::read(&query)?;
    let work = async {
        if query.get("remote") == SECOND_REQUEST {
            let body = tokio::time::timeout(RENDEZVOUS_TIMEOUT, second.recv())
                .await
                .ok()
                .flatten();
            context =
                reader(body.ok_or_else(|| {
                    Error::invalid("the request with the context did not arrive")
                })?);
        }
        let server = &builds.server;
        let client = Client::find(server, query.get("session"), &Default::default()).await?;
        let client = client.with_request(context, auth::of_build(&headers));
        server.build(&api, client, request, &export, feed).await
    };
    cancel
        .run_until_cancelled(work)
        .await
        .unwrap_or_else(|| Err(Error::failed("build canceled")))
}

fn reader(body: RequestBody) -> Reader {
    Box::pin(StreamReader::new(Box::pin(incoming(body))))
}

/// Streams the response. A build that fails before its first line responds with the error's HTTP status.
async fn answer(
    feed: Feed,
    style: Style,
    built: impl Future<Output = Result<BuildOutput>> + Send + 'static,
) -> Result<Response<Body>, ApiError> {
    let is_text = matches!(style, Style::Text(_));
    let steps = stream::unfold((feed, style), |(feed, mut style)| async move {
        loop {
            let lines = style.lines(feed.next().await?);
            if !lines.is_empty() {
                return Some((lines, (feed, style)));
            }
        }
    });
    let end = async move {
        match built.await {
            Ok((exported, unused)) if is_text => Ok(text::success(&exported, &unused)),
            Ok((exported, _)) => {
                Ok(Vec::from_iter(exported.image.map(|id| {
                    aux("moby.image.id", json!({ "ID": id.as_str() }))
                })))
            }
            Err(error) if is_text => Err(text::reworded(error)),
            Err(error) => Err(error),
        }
    };
    let mut steps = steps.boxed();
    let lines = match steps.next().await {
        None => stream::iter([end.await?]).boxed(),
        Some(first) => {
            let end = async { end.await.unwrap_or_else(|error| vec![failure(error)]) };
            stream::iter([first])
                .chain(steps)
                .chain(stream::once(end))
                .boxed()
        }
    };
    // Docker's Python library treats each chunk as one line.
    let lines = lines
        .flat_map(stream::iter)
        .map(|line| Ok(progress_line(&line)));
    Ok(body::stream("application/json", lines))
}

/// The format of the response lines.
enum Style {
    Text(Text),
    /// `version=2`: the messages of gRPC's `Status`.
    Trace(Trace),
}

impl Style {
    fn lines(&mut self, events: Vec<Timed>) -> Vec<ProgressMessage> {
        match self {
            Style::Text(text) => events
                .into_iter()
                .filter_map(|(_, event)| text.line(event))
                .collect(),
            Style::Trace(trace) => {
                let status = BASE64_STANDARD.encode(trace.encode(events));
                vec![aux("moby.buildkit.trace", status.into())]
            }
        }
    }
}

fn aux(id: &str, value: Value) -> ProgressMessage {
    ProgressMessage {
        id: id.to_owned(),
        aux: Some(value),
        ..Default::default()
    }
}

/// The final error line. Clients use its code as their exit code.
fn failure(error: Error) -> ProgressMessage {
    let code = match error.kind {
        ErrorKind::Exited { code, .. } => code.into(),
        _ => 0,
    };
    ProgressMessage {
        error_detail: Some(ErrorDetail {
            code,
            message: error.message.clone(),
        }),
        error: error.message,
        ..Default::default()
    }
}
