//! The response to a check or a restore: a line of JSON for each step, and a last one with the result.

use crate::ApiError;
use crate::body::{self, Body};
use api_types::starling::VolumeImported;
use api_types::volume_backup::Progress;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use http::{Response, StatusCode};
use http_body_util::BodyExt;
use std::io;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::StreamReader;

/// The least time between two lines. Clients redraw no more often.
const PAUSE: Duration = Duration::from_millis(200);
/// The bytes of a line from a node. Only an error makes one longer than a few hundred.
const MAX_LINE_BYTES: usize = 64 << 10;

/// Holds the progress that the next line reports. The channel is closed once the client has gone.
pub(super) type Reporter = watch::Sender<Progress>;
/// The work whose progress is reported, such as a check or a restore. Only a restore has a result, which says where the
/// volume is claimed.
pub(super) type Work = BoxFuture<'static, Result<Option<VolumeImported>, ApiError>>;

/// Responds with the progress of `work`, which is dropped when the client leaves. If `work` fails before it has reported
/// any progress, the error is returned as the response's status instead of as a line.
pub(super) async fn respond(
    mut work: Work,
    mut reported: watch::Receiver<Progress>,
) -> Result<Response<Body>, ApiError> {
    let ended = tokio::select! {
        biased;
        Ok(()) = reported.changed() => None,
        ended = &mut work => Some(ended),
    };
    match ended {
        None => {}
        Some(Err(error)) if !reported.borrow().has_changed() => return Err(error),
        Some(ended) => work = Box::pin(std::future::ready(ended)),
    }
    let first = line(&reported.borrow_and_update());
    let rest = stream::unfold(Some((work, reported)), |state| async move {
        let (mut work, mut reported) = state?;
        let changed = async {
            tokio::time::sleep(PAUSE).await;
            reported.changed().await
        };
        let ended = tokio::select! {
            biased;
            ended = &mut work => Some(ended),
            Ok(()) = changed => None,
        };
        let mut message = reported.borrow_and_update().clone();
        match ended {
            None => return Some((line(&message), Some((work, reported)))),
            Some(Ok(imported)) => (message.done, message.imported) = (true, imported),
            Some(Err(error)) => message.error = error.message,
        }
        Some((line(&message), None))
    });
    let lines = stream::iter([first]).chain(rest);
    Ok(body::stream("application/json", lines))
}

fn line(message: &Progress) -> io::Result<Bytes> {
    let mut text = serde_json::to_vec(message)?;
    text.push(b'\n');
    Ok(text.into())
}

/// Passes on the progress that the node `host` sends. Succeeds only if its last line reports success. If the node sends no
/// result, `effect` is added to the error to say what that means for the volume.
pub(super) async fn relay(
    body: Body,
    host: &str,
    effect: &str,
    reporter: &Reporter,
) -> Result<(), ApiError> {
    let failed = |text: String| ApiError::new(StatusCode::BAD_GATEWAY, text);
    let cut = |why: &dyn std::fmt::Display| {
        failed(format!(
            "node {host} sent no result{effect}: {why}; run the command again"
        ))
    };
    let bytes = StreamReader::new(body.into_data_stream());
    let mut lines = FramedRead::new(bytes, LinesCodec::new_with_max_length(MAX_LINE_BYTES));
    while let Some(line) = lines.next().await {
        let line = line.map_err(|why| cut(&why))?;
        let sent: Progress = api_types::from_json(line.as_bytes()).map_err(|why| cut(&why))?;
        reporter.send_replace(Progress {
            done: false,
            error: String::new(),
            imported: None,
            ..sent.clone()
        });
        if !sent.error.is_empty() {
            return Err(failed(format!("on {host}: {}", sent.error)));
        }
        if sent.done {
            return Ok(());
        }
    }
    Err(cut(&"it closed the connection"))
}
