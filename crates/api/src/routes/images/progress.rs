//! The progress stream that pull, push, load and import respond with.

use super::signed;
use crate::ApiError;
use crate::body::{self, Body};
use api_types::image as out;
use bytes::Bytes;
use futures_util::future::Either;
use futures_util::{StreamExt, stream};
use http::Response;
use images::{Progress, ProgressMessage};
use tokio_util::task::AbortOnDropHandle;

/// What happens to the work when its client disconnects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnDisconnect {
    Continue,
    Cancel,
}

pub(crate) fn progress_line(message: &out::ProgressMessage) -> Bytes {
    let mut line = serde_json::to_vec(message).expect("types of api-types have string keys only");
    line.extend_from_slice(b"\r\n");
    line.into()
}

/// The final messages of a long operation, or its error.
type Outcome = Result<Vec<out::ProgressMessage>, ApiError>;

/// Streams a line for each step of `work`, then its final lines or its error. Work that fails before its first step
/// responds with the error's HTTP status, as in Docker, because many clients check nothing else.
pub(super) async fn progress_stream<F, W>(
    abandoned: OnDisconnect,
    work: F,
) -> Result<Response<Body>, ApiError>
where
    F: FnOnce(Progress) -> W,
    W: Future<Output = Outcome> + Send + 'static,
{
    let (progress, mut receiver) = Progress::channel();
    // A separate task is not blocked by a slow client. Dropping `progress` ends the messages.
    let task = isolation::spawn(work(progress));
    let task = match abandoned {
        OnDisconnect::Continue => Either::Left(task),
        OnDisconnect::Cancel => Either::Right(AbortOnDropHandle::new(task)),
    };
    let Some(first) = receiver.recv().await else {
        let lines = ended(task.await)?;
        let lines = lines.into_iter().map(|line| Ok(progress_line(&line)));
        return Ok(body::stream("application/json", stream::iter(lines)));
    };
    let steps = stream::unfold(receiver, |mut receiver| async move {
        let message = receiver.recv().await?;
        Some((step(message), receiver))
    });
    let end = stream::once(async move {
        let lines = ended(task.await)
            .unwrap_or_else(|error| vec![out::ProgressMessage::failure(error.message)]);
        stream::iter(lines)
    });
    let first = stream::iter([step(first)]);
    let messages = first.chain(steps).chain(end.flatten());
    let lines = messages.map(|message| Ok(progress_line(&message)));
    Ok(body::stream("application/json", Box::pin(lines)))
}

fn ended(task: Result<Outcome, tokio::task::JoinError>) -> Outcome {
    task.unwrap_or_else(|error| {
        Err(ApiError::internal(format!(
            "the operation ended unexpectedly: {error}"
        )))
    })
}

pub(crate) fn step(message: ProgressMessage) -> out::ProgressMessage {
    let mut line = out::ProgressMessage::status(message.id.unwrap_or_default(), message.status);
    // On a terminal, Docker's client overwrites a line that has a detail and no ID.
    line.progress_detail = (!line.id.is_empty()).then(|| out::ProgressDetail {
        current: message.current.map_or(0, signed),
        total: message.total.map_or(0, signed),
        ..Default::default()
    });
    line
}
