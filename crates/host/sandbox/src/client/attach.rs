//! The standard streams of processes in containers.

use std::io;
use std::os::fd::AsRawFd;

use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use super::Supervisor;
use super::error::{ClientError, unexpected};
use crate::protocol::{Reply, Request, Target};
use crate::streams::{
    CHUNK_HEADER, MAX_CHUNK, Process, STDIN, StreamName, TerminalSize, Wanted, parse_chunk_header,
    put_chunk,
};

/// A connection to the streams of one process. Dropping it does not affect the process.
#[derive(Debug)]
pub struct Attachment {
    /// The process's input. If this is dropped while the process is not running, the output ends.
    pub input: Input,
    /// The process's output. The process blocks while this is not read.
    pub output: Output,
    /// When the attachment started, in nanoseconds since 1970. Earlier output is only in the log.
    pub since: u64,
}

/// A process's standard input.
#[derive(Debug)]
pub struct Input(OwnedWriteHalf);

/// A process's standard output and error.
#[derive(Debug)]
pub struct Output(BufReader<OwnedReadHalf>);

impl Input {
    /// Waits while the process is not reading. Not cancel safe: after a cancellation, nothing more can be written.
    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        for part in bytes.chunks(MAX_CHUNK) {
            self.send(part).await?;
        }
        Ok(())
    }

    /// Closes the input for this run and all clients. A terminal's input cannot be closed.
    pub async fn close(&mut self) -> io::Result<()> {
        self.send(&[]).await
    }

    async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut chunk = Vec::with_capacity(CHUNK_HEADER + bytes.len());
        put_chunk(&mut chunk, STDIN, bytes);
        self.0.write_all(&chunk).await
    }
}

impl Output {
    /// Returns `None` after the last bytes of an exited process, or when the supervisor is lost. Not cancel safe:
    /// after a cancellation, nothing more can be read.
    pub async fn read(&mut self) -> Option<(StreamName, Vec<u8>)> {
        let mut header = [0; CHUNK_HEADER];
        self.0.read_exact(&mut header).await.ok()?;
        let (stream, length) = parse_chunk_header(header);
        let mut bytes = (length <= MAX_CHUNK).then(|| vec![0; length])?;
        self.0.read_exact(&mut bytes).await.ok()?;
        Some(match stream == StreamName::Stderr as u8 {
            true => (StreamName::Stderr, bytes),
            false => (StreamName::Stdout, bytes),
        })
    }
}

impl Supervisor {
    /// Attaches to a container's process. If it has not started yet, waits for it and misses none of its output.
    pub async fn attach(
        &self,
        container: &str,
        process: Process,
        wanted: Wanted,
    ) -> Result<Attachment, ClientError> {
        let link = self.link_of(container).clone();
        let failed = |error: io::Error| ClientError::Unsendable(error.to_string());
        let (ours, theirs) = UnixStream::pair().map_err(failed)?;
        let target = Target {
            container: container.into(),
            process,
        };
        // Use a task, so that the descriptor stays open and its number is not reused before the supervisor has copied
        // it, even if the caller cancels.
        let asked = isolation::plain::spawn(async move {
            let descriptor = theirs.as_raw_fd();
            link.request(Request::Attach {
                target,
                descriptor,
                wanted,
            })
            .await
        });
        let since = match asked.await.map_err(|_| ClientError::Lost)?? {
            Ok(Reply::Attached { at }) => at,
            other => return Err(unexpected(other)),
        };
        let (reader, writer) = ours.into_split();
        Ok(Attachment {
            input: Input(writer),
            output: Output(BufReader::new(reader)),
            since,
        })
    }

    /// Resizes a process's terminal. Succeeds if it has none.
    pub async fn resize(
        &self,
        container: &str,
        process: Process,
        size: TerminalSize,
    ) -> Result<(), ClientError> {
        let link = self.link_of(container);
        let target = Target {
            container: container.into(),
            process,
        };
        link.done(Request::Resize { target, size }).await
    }
}
