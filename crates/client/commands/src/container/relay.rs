//! Relays input, output, signals and the terminal size between this process and a process in a container.

use super::terminal::{self, Raw};
use client::{Client, Error, FrameDecoder, Hijacked, Result, Stream};
use console::Console;
use futures_util::future::select_all;
use nix::sys::signal::Signal::{
    self, SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH,
};
use notation::keys::DetachKeys;
use std::future::pending;
use std::io::ErrorKind;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::signal::unix::{self, SignalKind};

/// The number of bytes copied at a time: the capacity of a pipe.
const CHUNK_BYTES: usize = 64 << 10;
/// Shells report death by a signal as this value plus the signal number.
const SIGNALLED: i32 = 128;
/// The signals that users and process managers send, and that would terminate this process.
const ENDING: [Signal; 7] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM];

/// The settings of a relay.
pub(crate) struct Relay<'a> {
    pub(crate) client: &'a Client,
    /// `/containers/ID`, `/exec/ID` or `/tasks/ID`.
    pub(crate) path: String,
    pub(crate) tty: bool,
    pub(crate) stdin: bool,
    /// Whether output is attached. If not, the relay stops at the end of the input.
    pub(crate) output: bool,
    /// Whether signals are forwarded to the container.
    pub(crate) proxy: bool,
}

impl Relay<'_> {
    /// Runs `begin`, relays until the output ends, and returns the exit code from `end`, or 0 if the user detaches.
    pub(crate) async fn run(
        &self,
        console: &mut Console,
        connection: Hijacked,
        keys: DetachKeys,
        begin: impl Future<Output = Result<()>>,
        end: impl Future<Output = Result<i32>>,
    ) -> Result<i32> {
        // Listen before the start: a signal in between would leave the container running or the terminal in raw mode.
        let signals = self.listen()?;
        begin.await?;
        let _raw = (self.tty && self.stdin).then(Raw::enter);
        let (from, to) = tokio::io::split(connection);
        let whole = async {
            show(console, from, self.tty).await?;
            if self.output { end.await } else { Ok(0) }
        };
        tokio::select! {
            biased;
            signal = self.pass_signals(signals) => Ok(SIGNALLED + signal as i32),
            fed = self.feed(to, keys) => fed.map(|()| 0),
            code = whole => code,
        }
    }

    fn listen(&self) -> Result<Vec<(Signal, unix::Signal)>> {
        let ending = ENDING
            .into_iter()
            .filter(|_| self.proxy || self.tty && self.stdin);
        let one = |signal: Signal| match unix::signal(SignalKind::from_raw(signal as i32)) {
            Ok(listener) => Ok((signal, listener)),
            Err(err) => Err(Error::Failed(format!("cannot listen for {signal}: {err}"))),
        };
        ending.chain([SIGWINCH]).map(one).collect()
    }

    /// Forwards signals, and returns the first one that this process must handle itself.
    async fn pass_signals(&self, mut signals: Vec<(Signal, unix::Signal)>) -> Signal {
        loop {
            let each = signals
                .iter_mut()
                .map(|(_, listener)| Box::pin(listener.recv()));
            let at = select_all(each).await.1;
            match signals[at].0 {
                SIGWINCH => self.resize(0).await,
                signal if self.proxy => {
                    let query = [("signal", signal.as_str())];
                    match self
                        .client
                        .post_action(&format!("{}/kill", self.path), &query)
                        .await
                    {
                        // The container has just exited, and its exit code will follow.
                        Ok(())
                        | Err(Error::Api {
                            status: 404 | 409, ..
                        }) => {}
                        Err(_) => return signal,
                    }
                }
                signal => return signal,
            }
        }
    }

    /// Resizes the container's TTY to the local terminal's size plus `more`.
    pub(super) async fn resize(&self, more: u32) {
        if let Some(size) = terminal::size().filter(|_| self.tty) {
            let [rows, columns] = size.map(|cells| (cells + more).to_string());
            let query = [("h", rows.as_str()), ("w", columns.as_str())];
            // The error is ignored, since the process may have exited.
            let _ = self
                .client
                .post_action(&format!("{}/resize", self.path), &query)
                .await;
        }
    }

    /// Forwards stdin. Returns only when the user detaches, or at the end of the input if no output is attached.
    async fn feed(&self, mut to: impl AsyncWrite + Unpin, mut keys: DetachKeys) -> Result<()> {
        if !self.stdin {
            return pending().await;
        }
        let mut stdin = tokio::io::stdin();
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let read = stdin
                .read(&mut buffer)
                .await
                .map_err(Error::file("cannot read standard input"))?;
            // The daemon is responsible for keeping the detach keys from the container.
            let detached = self
                .tty
                .then(|| keys.find(&buffer[..read], &mut Vec::new()))
                .flatten();
            let typed = &buffer[..detached.unwrap_or(read)];
            // A process need not read all its input. Its output shows whether it has exited.
            let sent = to.write_all(typed).await.is_ok() && to.flush().await.is_ok();
            if detached.is_some() {
                return Ok(());
            }
            if read == 0 || !sent {
                let _ = to.shutdown().await;
                return if self.output { pending().await } else { Ok(()) };
            }
        }
    }
}

async fn show(console: &mut Console, mut from: impl AsyncRead + Unpin, tty: bool) -> Result<()> {
    let mut output = Output::new(tty);
    let mut buffer = Vec::with_capacity(CHUNK_BYTES);
    loop {
        buffer.clear();
        match from.read_buf(&mut buffer).await {
            Ok(0) => return output.finish(),
            Ok(_) => output.write(console, &buffer)?,
            // This is how a connection closes if its input was not fully read, or if TLS sends no close_notify.
            Err(err)
                if matches!(
                    err.kind(),
                    ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof
                ) =>
            {
                return output.finish();
            }
            Err(err) => return Err(Error::Transport(err.to_string())),
        }
    }
}

/// A process's output, which is framed unless the process has a TTY.
pub struct Output(Option<FrameDecoder>);

impl Output {
    /// Creates the output of a process with or without a TTY.
    pub fn new(tty: bool) -> Output {
        Output((!tty).then(FrameDecoder::default))
    }

    /// Writes the next bytes of the output to the console.
    pub fn write(&mut self, console: &mut Console, bytes: &[u8]) -> Result<()> {
        let Some(decoder) = &mut self.0 else {
            return console.write(bytes);
        };
        // Write consecutive frames of a stream in one call.
        for frames in decoder.push(bytes)?.chunk_by(|a, b| a.stream == b.stream) {
            let pieces: Vec<&[u8]> = frames.iter().map(|frame| frame.bytes.as_slice()).collect();
            let bytes = pieces.concat();
            match frames[0].stream {
                Stream::Out => console.write(&bytes)?,
                Stream::Err => console.write_err(&bytes)?,
                Stream::System => {
                    let why = String::from_utf8_lossy(&bytes);
                    return Err(Error::Failed(format!(
                        "error from daemon in stream: {}",
                        why.trim()
                    )));
                }
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<()> {
        if self.0.is_some_and(|decoder| decoder.has_partial_frame()) {
            return Err(Error::Transport("the output was cut off".to_owned()));
        }
        Ok(())
    }
}
