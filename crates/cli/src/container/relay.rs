//! Between this process and one in a container: input, output, signals, and the size of the terminal.

use super::terminal::{self, Raw};
use crate::client::{Client, FrameDecoder, Hijacked, Stream};
use crate::console::Console;
use crate::error::{Error, Result};
use futures_util::future::select_all;
use nix::sys::signal::Signal::{
    self, SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH,
};
use notation::keys::DetachKeys;
use std::future::pending;
use std::io::ErrorKind;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::signal::unix::{self, SignalKind};

/// Bytes moved at a time: what a pipe holds.
const CHUNK_BYTES: usize = 64 << 10;
/// Shells report the end by a signal as this plus its number.
const SIGNALLED: i32 = 128;
/// What people and supervisors send to a program, and would end this one.
const ENDING: [Signal; 7] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM];

/// How to stand between the two.
pub(super) struct Relay<'a> {
    pub(super) client: &'a Client,
    /// `/containers/ID` or `/exec/ID`.
    pub(super) path: String,
    pub(super) tty: bool,
    pub(super) stdin: bool,
    /// Without it, the end of the input is the end.
    pub(super) output: bool,
    /// Signals are for the container.
    pub(super) proxy: bool,
}

impl Relay<'_> {
    /// Does `begin`, relays until the output ends, and lets `end` tell the exit code; 0 for who detaches.
    pub(super) async fn run(
        &self,
        console: &mut Console,
        connection: Hijacked,
        keys: DetachKeys,
        begin: impl Future<Output = Result<()>>,
        end: impl Future<Output = Result<i32>>,
    ) -> Result<i32> {
        // Before the start: a signal in between would leave the container behind, or the terminal raw.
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

    /// Returns with a signal that is meant for this process.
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
                        .order(&format!("{}/kill", self.path), &query)
                        .await
                    {
                        // The container has just ended; its code is on the way.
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

    /// Makes the other terminal as large as ours, and `more`.
    pub(super) async fn resize(&self, more: u32) {
        if let Some(size) = terminal::size().filter(|_| self.tty) {
            let [rows, columns] = size.map(|cells| (cells + more).to_string());
            let query = [("h", rows.as_str()), ("w", columns.as_str())];
            // A process that has ended needs no size.
            let _ = self
                .client
                .order(&format!("{}/resize", self.path), &query)
                .await;
        }
    }

    /// Returns only when the user is done with the process.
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
            // Keeping the keys from the container is the daemon's part.
            let detached = self
                .tty
                .then(|| keys.find(&buffer[..read], &mut Vec::new()))
                .flatten();
            let typed = &buffer[..detached.unwrap_or(read)];
            // A process need not read all of its input; what became of it, the output tells.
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
            // So ends a connection whose input was not read to its end, and TLS without a farewell.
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

/// A process's output: in frames, unless it has a terminal.
pub(crate) struct Output(Option<FrameDecoder>);

impl Output {
    pub(crate) fn new(tty: bool) -> Output {
        Output((!tty).then(FrameDecoder::default))
    }

    pub(crate) fn write(&mut self, console: &mut Console, bytes: &[u8]) -> Result<()> {
        let Some(decoder) = &mut self.0 else {
            return console.write(bytes);
        };
        // One write for many lines.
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
        if self.0.is_some_and(|decoder| decoder.is_torn()) {
            return Err(Error::Transport("the output was cut off".to_owned()));
        }
        Ok(())
    }
}
