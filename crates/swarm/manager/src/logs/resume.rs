//! Log streams that survive a leader change. The new leader is asked for the lines after the last one of each task.

use super::progress::Progress;
use super::service::from_leader;
use super::{FromLeader, LogBroker, LogStream, Missed};
use crate::control::{LEADER_WAIT, LeaderChannel, Route, forward};
use consensus::Raft;
use futures_util::StreamExt;
use model::control::ControlError;
use model::logs::{LogMessage, LogOptions, LogSelector};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The number of lines buffered for the client.
const LINE_BUFFER: usize = 256;

/// The source of logs on any manager.
#[derive(Clone)]
pub(crate) struct LogSource {
    pub(crate) leader: Arc<LeaderChannel>,
    pub(crate) broker: Arc<LogBroker>,
    pub(crate) raft: Raft,
}

/// How a stream of one leader ended.
enum StreamEnd {
    /// There is nothing more.
    Complete,
    /// The leader lost leadership or is unreachable.
    BrokeOff,
    /// The client has stopped reading.
    Gone,
}

impl LogSource {
    /// Streams the logs from the current leader.
    ///
    /// # Errors
    /// When there is no leader.
    pub(crate) async fn read(
        self,
        selector: LogSelector,
        options: LogOptions,
    ) -> Result<LogStream, ControlError> {
        let first = self.open(&selector, &options).await?;
        let (lines, receiver) = mpsc::channel(LINE_BUFFER);
        isolation::plain::spawn(self.pump(first, selector, options, lines));
        Ok(Box::pin(ReceiverStream::new(receiver)))
    }

    async fn open(
        &self,
        selector: &LogSelector,
        options: &LogOptions,
    ) -> Result<FromLeader, ControlError> {
        let attempt = |route| async move {
            match route {
                Route::Local => {
                    let lines = self.broker.read(selector.clone(), options.clone());
                    let lines = lines.map(|line| line.map_err(Missed::Notice));
                    Ok(Box::pin(lines) as FromLeader)
                }
                Route::Remote(channel) => from_leader(channel, selector, options)
                    .await
                    .map_err(|status| forward::classify_status(&status)),
            }
        };
        self.leader.find(LEADER_WAIT, attempt).await
    }

    async fn pump(
        self,
        first: FromLeader,
        selector: LogSelector,
        options: LogOptions,
        lines: mpsc::Sender<Result<LogMessage, String>>,
    ) {
        let mut stream = first;
        let mut progress = Progress::default();
        loop {
            match self.forward(&mut stream, &mut progress, &lines).await {
                StreamEnd::Complete | StreamEnd::Gone => return,
                StreamEnd::BrokeOff => {}
            }
            let rest = progress.resume_all(&options);
            stream = match self.open(&selector, &rest).await {
                Ok(stream) => stream,
                Err(error) => {
                    let notice = format!("warning: incomplete log stream: {error}");
                    // The client may have disconnected.
                    let _ = lines.send(Err(notice)).await;
                    return;
                }
            };
        }
    }

    /// Forwards lines until the stream ends or its leader is lost.
    async fn forward(
        &self,
        stream: &mut FromLeader,
        progress: &mut Progress,
        lines: &mpsc::Sender<Result<LogMessage, String>>,
    ) -> StreamEnd {
        let mut leadership = self.raft.leadership();
        let here = leadership.borrow_and_update().is_leader;
        let deposed = async {
            if !here || leadership.wait_for(|state| !state.is_leader).await.is_err() {
                // A stream from another manager reports its own interruption.
                std::future::pending::<()>().await;
            }
        };
        tokio::pin!(deposed);
        loop {
            let next = tokio::select! {
                next = stream.next() => next,
                () = &mut deposed => return StreamEnd::BrokeOff,
                () = lines.closed() => return StreamEnd::Gone,
            };
            let sent = match next {
                None => return StreamEnd::Complete,
                Some(Err(Missed::BrokeOff(reason))) => {
                    tracing::debug!(%reason, "the leader's log stream was interrupted");
                    return StreamEnd::BrokeOff;
                }
                Some(Err(Missed::Notice(notice))) => lines.send(Err(notice)).await,
                Some(Ok(line)) if progress.is_new(&line) => lines.send(Ok(line)).await,
                Some(Ok(_)) => Ok(()),
            };
            if sent.is_err() {
                return StreamEnd::Gone;
            }
        }
    }
}
