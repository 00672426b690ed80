//! Relays bytes between a client and a process, and decides when to stop.

use super::execs::ExecPhase;
use crate::logs::LogLine;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use model::logs::LogStream;
use notation::keys::DetachKeys;
use rustix::process::{Pid, Signal, kill_process};
use sandbox::client::{Attachment, Input, Output};
use sandbox::streams::{MAX_CHUNK, StreamName};
use std::pin::pin;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::watch;
use tokio::sync::{OwnedMutexGuard, mpsc};

/// A chunk of output.
pub type Piece = (LogStream, Vec<u8>);

/// A prepared relay to a client. From its creation on, the process's output waits for it.
#[derive(Default)]
pub struct Relay {
    /// Earlier output, which is sent first.
    pub(super) earlier: Option<BoxStream<'static, Vec<LogLine>>>,
    pub(super) live: Option<LiveProcess>,
    pub(super) hangup: Option<Hangup>,
}

/// Sends SIGHUP to an exec that still runs when this is dropped.
pub(super) struct Hangup(pub(super) watch::Receiver<ExecPhase>);

impl Drop for Hangup {
    fn drop(&mut self) {
        if let ExecPhase::Running { pid } = *self.0.borrow()
            && let Some(pid) = Pid::from_raw(pid)
        {
            // It may have exited just now.
            let _ = kill_process(pid, Signal::HUP);
        }
    }
}

/// A process that runs or is about to.
pub(super) struct LiveProcess {
    pub(super) attachment: Attachment,
    pub(super) stdin: Stdin,
    /// Resolves when the engine knows how the process exited, or that it will not start.
    pub(super) over: BoxFuture<'static, ()>,
    /// Called when the client types the detach keys.
    pub(super) detached: Box<dyn FnOnce() + Send>,
    /// The lock on a process that allows only one client.
    pub(super) lease: Option<OwnedMutexGuard<()>>,
}

/// How the client's input is handled.
pub(super) enum Stdin {
    Ignored,
    /// EOF closes the process's input. Output continues.
    Once,
    /// EOF disconnects the client. The process's input stays open for others.
    Shared,
    /// Like `Shared`, and these keys also disconnect the client.
    Terminal(DetachKeys),
}

/// What a client does at the end of its input.
enum AfterInput {
    Listens,
    Leaves,
    Detaches,
}

impl Relay {
    /// A relay that only sends `text`, for a client that has no other way to learn why there is no process.
    pub fn with_message(text: &str) -> Relay {
        let line = LogLine {
            stream: LogStream::Stdout,
            time: model::Timestamp(0),
            data: format!("{text}\r\n").into_bytes(),
        };
        Relay {
            earlier: Some(futures_util::stream::iter([vec![line]]).boxed()),
            live: None,
            hangup: None,
        }
    }

    /// Relays until the process has exited and all its output is sent, or the client disconnects by closing the
    /// receiver. The exit code is known before `to` is dropped.
    pub async fn run(self, from: impl AsyncRead + Unpin, to: mpsc::Sender<Piece>) {
        if let Some(earlier) = self.earlier {
            let mut lines = earlier.flat_map(futures_util::stream::iter);
            while let Some(line) = lines.next().await {
                if to.send((line.stream, line.data)).await.is_err() {
                    break;
                }
            }
        }
        if let Some(live) = self.live {
            live.run(from, &to).await;
        }
        drop(self.hangup);
    }
}

impl LiveProcess {
    async fn run(self, from: impl AsyncRead + Unpin, to: &mpsc::Sender<Piece>) {
        let LiveProcess {
            attachment,
            stdin,
            over,
            detached,
            lease: _lease,
        } = self;
        let Attachment {
            mut input, output, ..
        } = attachment;
        let stays = async move {
            let client = async {
                match pass_input(from, &mut input, stdin).await {
                    AfterInput::Listens => to.closed().await,
                    AfterInput::Leaves => {}
                    AfterInput::Detaches => detached(),
                }
            };
            // Dropping the input then ends the output of a process that never started.
            tokio::select! {
                // A client whose input ends with the process still gets the last output.
                biased;
                () = over => true,
                () = client => false,
            }
        };
        let (mut stays, mut output) = (Box::pin(stays), pin!(pass_output(output, to)));
        tokio::select! {
            () = &mut output => drop(stays.await),
            stayed = &mut stays => if stayed { output.await },
        }
    }
}

async fn pass_output(mut output: Output, to: &mpsc::Sender<Piece>) {
    while let Some((name, bytes)) = output.read().await {
        let stream = match name {
            StreamName::Stdout => LogStream::Stdout,
            StreamName::Stderr => LogStream::Stderr,
        };
        // Keep reading without a client: the process may have to write before it reads the rest of its input.
        let _ = to.send((stream, bytes)).await;
    }
}

async fn pass_input(
    mut from: impl AsyncRead + Unpin,
    input: &mut Input,
    mut stdin: Stdin,
) -> AfterInput {
    let (mut read, mut passed) = (Vec::with_capacity(MAX_CHUNK), Vec::new());
    while let Ok(1..) = from.read_buf(&mut read).await {
        let (detaches, bytes) = match &mut stdin {
            Stdin::Ignored => (false, &passed),
            Stdin::Terminal(keys) => (keys.find(&read, &mut passed).is_some(), &passed),
            Stdin::Once | Stdin::Shared => (false, &read),
        };
        if input.write(bytes).await.is_err() {
            return AfterInput::Listens;
        }
        if detaches {
            return AfterInput::Detaches;
        }
        read.clear();
        passed.clear();
    }
    match stdin {
        Stdin::Ignored => AfterInput::Listens,
        Stdin::Once => {
            // This fails if the process has exited.
            let _ = input.close().await;
            AfterInput::Listens
        }
        Stdin::Shared | Stdin::Terminal(_) => AfterInput::Leaves,
    }
}
