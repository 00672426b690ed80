//! Fetches the lines of the protected stacks for which this node has a standby.

use crate::executor::{Executor, LogFrame};
use crate::session::client;
use crate::uplink::Uplink;
use futures_util::StreamExt;
use model::Timestamp;
use model::logs::LogOptions;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use wire::pb::dispatcher::{CopiedLines, CopiedLog, CopiedLogs};

/// The pause after a failure. The next call gets the lines that were written meanwhile.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Returns when the leader has no more for this node.
pub(super) async fn fetch(uplink: Uplink, executor: Arc<dyn Executor>) {
    while let Err(status) = call(&uplink, &*executor).await {
        tracing::debug!(
            error = status.message(),
            "the copying of logs was interrupted"
        );
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn call(uplink: &Uplink, executor: &dyn Executor) -> Result<(), Status> {
    let channel = uplink.channel().await;
    let mut client = client(channel.map_err(|error| Status::unavailable(error.to_string()))?);
    let mut batches = client.copy_logs(held(executor).await).await?.into_inner();
    while let Some(CopiedLines { log, frames }) = batches.message().await? {
        let lines = frames.into_iter().filter_map(|frame| {
            Some(LogFrame {
                stream: wire::logs::frame_stream(&frame).ok()?,
                time: Timestamp(frame.time),
                data: frame.data.into(),
            })
        });
        let log = log.unwrap_or_default().into();
        executor.extend_copy(log, lines.collect()).await;
    }
    Ok(())
}

/// How far each copy reaches.
async fn held(executor: &dyn Executor) -> CopiedLogs {
    let kept = executor.kept_logs().map(|it| it.borrow().clone());
    let options = LogOptions {
        stdout: true,
        stderr: true,
        tail: Some(1),
        ..LogOptions::default()
    };
    let mut logs = Vec::new();
    for log in kept.into_iter().flatten().filter(|it| it.origin.is_some()) {
        if let Ok(mut lines) = executor.logs(&log.task, &options).await
            && let Some(last) = lines.next().await
        {
            logs.push(CopiedLog {
                task: log.task.to_string(),
                service: log.service.to_string(),
                last: last.time.0,
            });
        }
    }
    CopiedLogs { logs }
}
