//! Passes an archive from a response to its consumer, without storing it, and shows the progress.

use crate::decide::archive::Contents;
use bytes::Bytes;
use client::{Download, Error, Result};
use console::Console;
use notation::units::human_size;
use std::future::ready;
use std::io;
use std::time::{Duration, Instant};
use tokio::io::AsyncRead;
use tokio::sync::mpsc;
use tokio_util::io::{StreamReader, SyncIoBridge};

/// The chunks on their way, which let both connections work at once.
const QUEUED_CHUNKS: usize = 8;
/// The bytes that another thread takes at a time: enough to amortize the switch.
const BUFFER_BYTES: usize = 256 << 10;
/// How often a terminal's line is redrawn.
const REDRAW_EVERY: Duration = Duration::from_millis(200);
/// How often a log gets a line.
const LOG_EVERY: Duration = Duration::from_secs(10);
/// The significant digits of a size.
const SIZE_DIGITS: usize = 3;
/// Returns to the start of the line and erases it.
const ERASE_LINE: &str = "\r\x1b[K";

pub(crate) type Reader = Box<dyn AsyncRead + Send + Unpin>;

/// The reader ends only after `None` was sent. If the sender is dropped before, it fails.
fn pipe() -> (mpsc::Sender<Option<Bytes>>, Reader) {
    let (sender, receiver) = mpsc::channel::<Option<Bytes>>(QUEUED_CHUNKS);
    let chunks = futures_util::stream::try_unfold(receiver, |mut receiver| async move {
        let chunk = receiver.recv().await.ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok::<_, io::Error>(chunk.map(|chunk| (chunk, receiver)))
    });
    let chunks = Box::pin(futures_util::StreamExt::fuse(chunks));
    (sender, Box::new(StreamReader::new(chunks)))
}

/// The sending end of a pipe, for a thread that may block.
pub(crate) struct PipeWriter(mpsc::Sender<Option<Bytes>>);

impl io::Write for PipeWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Some(Bytes::copy_from_slice(bytes)));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An archive for a thread that may block.
pub(crate) type BlockingReader = io::BufReader<SyncIoBridge<Reader>>;

/// Reads an archive on another thread.
pub(crate) async fn blocking<T: Send + 'static>(
    archive: Reader,
    read: impl FnOnce(BlockingReader) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let reader = io::BufReader::with_capacity(BUFFER_BYTES, SyncIoBridge::new(archive));
    let done = isolation::plain::spawn_blocking(|| read(reader)).await;
    done.unwrap_or_else(|error| Err(error.into()))
}

/// Returns what `convert` makes of an archive, and the work of doing so. The result ends only if that succeeds.
pub(crate) fn converted(
    archive: Reader,
    convert: impl FnOnce(BlockingReader, &mut io::BufWriter<PipeWriter>) -> io::Result<()>
    + Send
    + 'static,
) -> (Reader, impl Future<Output = io::Result<()>>) {
    let (sender, reader) = pipe();
    let work = blocking(archive, move |from| {
        let mut to = io::BufWriter::with_capacity(BUFFER_BYTES, PipeWriter(sender.clone()));
        convert(from, &mut to)?;
        io::Write::flush(&mut to)?;
        // A consumer that has left reports why itself.
        let _ = sender.blocking_send(None);
        Ok(())
    });
    (reader, work)
}

/// One archive on its way.
pub(crate) struct Relay<'a> {
    pub(crate) console: &'a mut Console,
    /// The start of the progress line.
    pub(crate) title: String,
    pub(crate) from: Download,
}

impl Relay<'_> {
    /// Returns the consumer's result, and the size as text. The consumer sees the end of the archive only after `confirm`
    /// has succeeded, and otherwise an error, so it never takes a part for the whole.
    pub(crate) async fn to<T>(
        mut self,
        consume: impl AsyncFnOnce(Reader) -> Result<T>,
        confirm: impl Future<Output = Result<()>>,
    ) -> Result<(T, String)> {
        let (sender, reader) = pipe();
        let pump = async {
            let size = self.pump(&sender).await?;
            confirm.await?;
            // A consumer that has left reports why itself.
            let _ = sender.send(None).await;
            Ok(size)
        };
        let done = tokio::try_join!(consume(reader), pump);
        if self.console.redraws {
            self.console.write(ERASE_LINE.as_bytes())?;
        }
        done
    }

    async fn pump(&mut self, sender: &mpsc::Sender<Option<Bytes>>) -> Result<String> {
        let (mut bytes, mut shown) = (0, Instant::now());
        let size = |bytes: usize| human_size(i64::try_from(bytes).unwrap_or(i64::MAX), SIZE_DIGITS);
        let broken = |error| Error::Failed(format!("the archive is incomplete: {error}"));
        while let Some(chunk) = self.from.next().await.map_err(broken)? {
            bytes += chunk.len();
            if sender.send(Some(chunk)).await.is_err() {
                break;
            }
            let (every, start, end) = match self.console.redraws {
                true => (REDRAW_EVERY, ERASE_LINE, ""),
                false => (LOG_EVERY, "", "\n"),
            };
            if shown.elapsed() >= every {
                shown = Instant::now();
                let line = format!("{start}{} {}{end}", self.title, size(bytes));
                self.console.write(line.as_bytes())?;
            }
        }
        Ok(size(bytes))
    }
}

/// Reads a short response to its end.
pub(crate) async fn collect(mut response: Download) -> Result<Vec<u8>> {
    let mut all = Vec::new();
    while let Some(bytes) = response.next().await? {
        all.extend_from_slice(&bytes);
    }
    Ok(all)
}

pub(crate) async fn hash(archive: Reader) -> Result<Contents> {
    let contents = blocking(archive, Contents::of).await;
    contents.map_err(Error::file("cannot compare its files"))
}

/// Hashes an archive, and shows the progress.
pub(crate) async fn contents(
    console: &mut Console,
    object: &str,
    from: Download,
) -> Result<Contents> {
    let title = format!("{object}: comparing");
    let relay = Relay {
        console,
        title,
        from,
    };
    Ok(relay.to(hash, ready(Ok(()))).await?.0)
}
