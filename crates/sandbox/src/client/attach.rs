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
    MAX_PIECE, PIECE_HEADER, Process, STDIN, StreamName, TerminalSize, Wanted, piece_of, put_piece,
};

/// A connection to the streams of one process. Dropping it leaves the process as it is.
#[derive(Debug)]
pub struct Attachment {
    /// To the process. When this is dropped while the process is not there, the output ends.
    pub input: Input,
    /// From the process, which has to wait while this is not read.
    pub output: Output,
    /// When it began, in nanoseconds since 1970. What the log has from before does not come here.
    pub since: u64,
}

/// A process's standard input.
#[derive(Debug)]
pub struct Input(OwnedWriteHalf);

/// A process's standard output and error.
#[derive(Debug)]
pub struct Output(BufReader<OwnedReadHalf>);

impl Input {
    /// Waits while the process does not read. Who gives up waiting can write nothing more.
    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        for part in bytes.chunks(MAX_PIECE) {
            self.send(part).await?;
        }
        Ok(())
    }

    /// Ends it for this run and all clients. A terminal has no such end.
    pub async fn close(&mut self) -> io::Result<()> {
        self.send(&[]).await
    }

    async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut piece = Vec::with_capacity(PIECE_HEADER + bytes.len());
        put_piece(&mut piece, STDIN, bytes);
        self.0.write_all(&piece).await
    }
}

impl Output {
    /// `None` after the last bytes of a process that has ended, or when the supervisor is lost. Who gives up waiting can read
    /// nothing more.
    pub async fn read(&mut self) -> Option<(StreamName, Vec<u8>)> {
        let mut header = [0; PIECE_HEADER];
        self.0.read_exact(&mut header).await.ok()?;
        let (stream, length) = piece_of(header);
        let mut bytes = (length <= MAX_PIECE).then(|| vec![0; length])?;
        self.0.read_exact(&mut bytes).await.ok()?;
        Some(match stream == StreamName::Stderr as u8 {
            true => (StreamName::Stderr, bytes),
            false => (StreamName::Stdout, bytes),
        })
    }
}

impl Supervisor {
    /// Attaches to a process of a container. One that is not there is waited for, and none of its bytes is missed.
    pub async fn attach(
        &self,
        container: &str,
        process: Process,
        wanted: Wanted,
    ) -> Result<Attachment, ClientError> {
        let link = self.modern_link_of(container)?.clone();
        let failed = |error: io::Error| ClientError::Unsendable(error.to_string());
        let (ours, theirs) = UnixStream::pair().map_err(failed)?;
        let target = Target {
            container: container.into(),
            process,
        };
        // In a task: the descriptor's number must not become another's before the supervisor has taken it, even when the caller
        // gives up.
        let asked = tokio::spawn(async move {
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

    /// Gives the terminal of a process another size. Having none is no error.
    pub async fn resize(
        &self,
        container: &str,
        process: Process,
        size: TerminalSize,
    ) -> Result<(), ClientError> {
        let link = self.modern_link_of(container)?;
        let target = Target {
            container: container.into(),
            process,
        };
        link.done(Request::Resize { target, size }).await
    }
}
