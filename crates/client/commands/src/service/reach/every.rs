//! Runs one command in several tasks concurrently, prefixing each line with the task's name.

use super::target::Target;
use client::{Result, Stream};
use console::Console;
use console::FAILURE;
use futures_util::{StreamExt, stream};
use std::io::{self, Write};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// An unterminated line is printed after this many bytes, to bound memory use.
const LONGEST_LINE: usize = 64 << 10;

/// Runs `work` for each target, regardless of failures in the others. Returns the highest exit code.
pub(super) async fn each(
    console: &mut Console,
    targets: &[Target],
    at_once: usize,
    work: impl AsyncFn(&Target, &mut Console) -> Result<i32>,
) -> Result<i32> {
    // The channel stays short: while the console blocks, this single thread reads no input either.
    let (lines, mut written) = unbounded_channel();
    let width = targets
        .iter()
        .map(|target| target.name.len())
        .max()
        .unwrap_or(0);
    let working = async move {
        let one = async |target: &Target| {
            let named = |stream| Named {
                prefix: format!("{:width$} | ", target.name),
                stream,
                rest: Vec::new(),
                lines: lines.clone(),
            };
            let done = work(
                target,
                &mut Console::new(named(Stream::Out), named(Stream::Err)),
            )
            .await;
            let (code, words) = match done {
                Ok(0) => return 0,
                Ok(code) => (code, format!("exit code {code}")),
                Err(err) => (FAILURE, err.to_string()),
            };
            named(Stream::Err).take(words.as_bytes());
            code
        };
        let codes: Vec<i32> = stream::iter(targets)
            .map(one)
            .buffer_unordered(at_once)
            .collect()
            .await;
        Ok(codes.into_iter().max().unwrap_or(0))
    };
    let showing = async {
        while let Some((stream, text)) = written.recv().await {
            match stream {
                Stream::Out => console.write(&text)?,
                _ => console.write_err(&text)?,
            }
        }
        Ok(())
    };
    tokio::try_join!(working, showing).map(|(code, ())| code)
}

/// Forwards complete lines, each prefixed with a name.
struct Named {
    prefix: String,
    stream: Stream,
    rest: Vec<u8>,
    lines: UnboundedSender<(Stream, Vec<u8>)>,
}

impl Named {
    fn take(&mut self, bytes: &[u8]) {
        let mut text = Vec::new();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.rest.extend(piece.strip_suffix(b"\n").unwrap_or(piece));
            if piece.ends_with(b"\n") || self.rest.len() >= LONGEST_LINE {
                text.extend(self.prefix.as_bytes());
                text.append(&mut self.rest);
                text.push(b'\n');
            }
        }
        // The receiver is gone only if the console has failed, which is reported.
        let _ = self.lines.send((self.stream, text));
    }
}

impl Write for Named {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.take(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Named {
    fn drop(&mut self) {
        if !self.rest.is_empty() {
            self.take(b"\n");
        }
    }
}
