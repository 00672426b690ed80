//! The bytes of an HTTP/1 client on their way to hyper, which gets one request at a time.

use routes::head::{Edit, HeadScan};
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, ReadBuf};

#[derive(Default)]
pub(crate) struct Input {
    pub(crate) scan: HeadScan,
    /// The bytes that the scan has not let through yet. They come from at most one read.
    held: VecDeque<u8>,
    /// The waker of a read that waits for the current request to end, after which `held` can go to hyper.
    reader: Option<Waker>,
}

impl Input {
    pub(crate) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        mut transport: Pin<&mut (impl AsyncRead + ?Sized)>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        loop {
            self.release(buffer);
            if buffer.filled().len() > before || buffer.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
            if !self.held.is_empty() {
                self.reader = Some(cx.waker().clone());
                return Poll::Pending;
            }
            self.held = VecDeque::new();
            ready!(transport.as_mut().poll_read(cx, buffer))?;
            let new = &buffer.filled()[before..];
            let passed = self.scan.feed(new);
            if passed == new.len() {
                return Poll::Ready(Ok(()));
            }
            self.held.extend(&new[passed..]);
            buffer.set_filled(before + passed);
        }
    }

    /// Moves what can pass from `held` to `buffer`.
    fn release(&mut self, buffer: &mut ReadBuf<'_>) {
        while let Some(&first) = self.held.front()
            && buffer.remaining() > 0
        {
            match self.scan.edit(first) {
                Some(Edit::Wait) => break,
                Some(Edit::Omit) => drop(self.held.pop_front()),
                Some(Edit::Escape(bytes)) => {
                    self.held.pop_front();
                    for byte in bytes.into_iter().rev() {
                        self.held.push_front(byte);
                    }
                }
                None => {
                    let (bytes, _) = self.held.as_slices();
                    let bytes = &bytes[..bytes.len().min(buffer.remaining())];
                    let passed = self.scan.feed(bytes);
                    buffer.put_slice(&bytes[..passed]);
                    self.held.drain(..passed);
                }
            }
        }
    }

    /// Lets the next request pass.
    pub(crate) fn resume(&mut self) {
        self.scan.resume();
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}
