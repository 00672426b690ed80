//! `/containers/{id}/logs`.

use super::logs::{content_type, options};
use crate::ApiError;
use crate::body::{self, Body};
use crate::frame::frame;
use crate::router::Call;
use bytes::Bytes;
use engine::logs::LogLine;
use engine::{ContainerRecord, ContainerView, LogError};
use futures_util::StreamExt;
use http::{Response, StatusCode};

pub(crate) async fn read(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    // Docker takes any word for "all".
    let tail = super::logs::tail(&call).unwrap_or_default();
    // Docker returns 400 here, and 500 for services.
    let mut options = options(&call, tail).map_err(|error| ApiError::bad_request(error.message))?;
    let engine = call.engine()?;
    engine.finish_starting(id).await;
    let ContainerView { record, state } = engine.inspect_recent(id)?;
    // As in Docker, do not follow a container that is not running, or when `until` has already passed.
    options.follow &= state.is_up()
        && options
            .until
            .is_none_or(|until| until.0 > call.api.host.now());
    let layout = Layout {
        is_terminal: record.config.tty,
        timestamps: call.query.flag("timestamps"),
        details: call.query.flag("details").then(|| details(&record)),
    };
    let batches = engine.log_batches(&record.id, &options)?;
    Ok(body::stream(
        content_type(&call, layout.is_terminal),
        batches.map(move |lines| Ok(layout.bytes(&lines))),
    ))
}

/// `name=value,name=value`, each escaped as in a query.
fn details(record: &ContainerRecord) -> String {
    let escaped = |text: &str| notation::url::escape_query(text).replace("%20", "+");
    let attributes = engine::logs::attributes(record).unwrap_or_default();
    let pairs = attributes
        .iter()
        .map(|(name, value)| format!("{}={}", escaped(name), escaped(value)));
    Vec::from_iter(pairs).join(",")
}

/// The output format of log lines.
struct Layout {
    /// A terminal's output has no frames.
    is_terminal: bool,
    timestamps: bool,
    details: Option<String>,
}

impl Layout {
    /// Encodes one frame per line, because libraries treat frames as lines, but returns them all for a single write.
    fn bytes(&self, lines: &[LogLine]) -> Bytes {
        let (mut all, mut text) = (Vec::new(), Vec::new());
        for line in lines {
            text.clear();
            if self.timestamps {
                let time = api_types::Timestamp::from_unix_nanos(line.time.0);
                text.extend_from_slice(time.to_fixed_string().as_bytes());
                text.push(b' ');
            }
            if let Some(details) = &self.details {
                text.extend_from_slice(details.as_bytes());
                text.push(b' ');
            }
            text.extend_from_slice(&line.data);
            match self.is_terminal {
                true => all.extend_from_slice(&text),
                false => all.extend_from_slice(&frame(line.stream, &text)),
            }
        }
        all.into()
    }
}

impl From<LogError> for ApiError {
    fn from(error: LogError) -> ApiError {
        match error {
            LogError::Find(error) => error.into(),
            LogError::Unreadable => ApiError::new(StatusCode::NOT_IMPLEMENTED, error.to_string()),
            LogError::Read { ref source, .. } => ApiError::internal(format!("{error}: {source}")),
        }
    }
}
