//! A request's body for HTTP/2. Its start is kept, to be sent again if the task refuses the stream unprocessed.

use crate::body::{Polled, Upload};
use crate::limits::BUFFER_BYTES;
use crate::page::Failure;
use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame};
use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

/// The most bytes of a body that are kept: what a new stream may send before the task has granted more.
const MAX_KEPT_BYTES: usize = BUFFER_BYTES;

/// The frames that were read. Their data is copied, because a small frame can hold a large buffer.
#[derive(Clone, Default)]
struct Frames {
    data: Vec<u8>,
    trailers: Option<HeaderMap>,
}

struct Source {
    upload: Upload,
    has_ended: bool,
    /// Why reading the client's body has failed. It is kept here, because hyper's HTTP/2 client reports only that the
    /// stream was reset.
    failure: Option<Failure>,
    /// What was read of the body so far; `None` once that exceeds [`MAX_KEPT_BYTES`], or is no longer needed.
    read: Option<Frames>,
    /// The number of the attempt that may read.
    attempt: usize,
}

pub(super) struct Replay(Rc<RefCell<Source>>);

impl Replay {
    pub(super) fn new(upload: Upload) -> Replay {
        Replay(Rc::new(RefCell::new(Source {
            upload,
            has_ended: false,
            failure: None,
            read: Some(Frames::default()),
            attempt: 0,
        })))
    }

    /// The body from its start, unless that is no longer known.
    pub(super) fn attempt(&self) -> Option<Attempt> {
        Some(Attempt {
            again: self.0.borrow().read.clone()?,
            number: self.0.borrow().attempt,
            source: self.0.clone(),
        })
    }

    /// Ends the present attempt, which hyper may still poll. Returns the client's fault, if that was the cause.
    pub(super) fn abandon(&self) -> Option<Failure> {
        let mut source = self.0.borrow_mut();
        source.attempt += 1;
        source.failure
    }

    pub(super) fn is_whole(&self) -> bool {
        self.0.borrow().read.is_some()
    }
}

impl Drop for Replay {
    fn drop(&mut self) {
        self.0.borrow_mut().read = None;
    }
}

/// The body of one stream.
pub(super) struct Attempt {
    source: Rc<RefCell<Source>>,
    number: usize,
    /// What earlier attempts have read, and this one has not sent yet.
    again: Frames,
}

impl Body for Attempt {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled<Failure> {
        let this = self.get_mut();
        let source = &mut *this.source.borrow_mut();
        if source.attempt != this.number {
            return Poll::Ready(Some(Err(Failure::BadGateway)));
        }
        if !this.again.data.is_empty() {
            let data = std::mem::take(&mut this.again.data);
            return Poll::Ready(Some(Ok(Frame::data(data.into()))));
        }
        if source.has_ended {
            return Poll::Ready(this.again.trailers.take().map(|it| Ok(Frame::trailers(it))));
        }
        let next = ready!(Pin::new(&mut source.upload).poll_frame(cx));
        match &next {
            None => source.has_ended = true,
            Some(Err(failure)) => source.failure = Some(*failure),
            Some(Ok(frame)) => {
                let data = frame.data_ref().map_or(&[][..], |it| &it[..]);
                source.has_ended = frame.is_trailers();
                (source.read).take_if(|it| it.data.len() + data.len() > MAX_KEPT_BYTES);
                if let Some(read) = &mut source.read {
                    read.data.extend_from_slice(data);
                    read.trailers = frame.trailers_ref().cloned();
                }
            }
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        let source = self.source.borrow();
        (self.again.data.is_empty() && self.again.trailers.is_none())
            && (source.has_ended || source.upload.is_end_stream())
    }
}
