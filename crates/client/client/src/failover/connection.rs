//! Connections to managers.

use super::Failover;
use crate::{Connection, Error, Host, MAX_ANSWER_BYTES, Result, transport};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use isolation::lock;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::process::Child;
use tokio::sync::oneshot;

/// The idle connections that are kept: as many as a browser uses at a time.
const MAX_IDLE: usize = 6;

pub(super) type Sender = SendRequest<Full<Bytes>>;

/// A connection that can be given up.
pub(super) struct Link {
    stream: Box<dyn Connection>,
    /// It is killed with the link. It would wait for a silent host, and keep the command's standard error open.
    _ssh: Option<Child>,
    /// Announces the loss of the manager.
    lost: Option<oneshot::Receiver<()>>,
    is_lost: bool,
}

impl Failover {
    pub(super) async fn link(&self, host: &Host) -> Result<Link> {
        let (stream, _ssh) = match self.has_others() {
            true => host.connect_killable().await?,
            false => (host.connect().await?, None),
        };
        Ok(Link {
            stream,
            _ssh,
            lost: None,
            is_lost: false,
        })
    }

    /// Makes reads from `link` fail once its manager is lost.
    pub(super) fn watch(self: &Arc<Self>, host: Host, link: &mut Link) {
        let (mut sender, receiver) = oneshot::channel();
        link.lost = Some(receiver);
        let failover = Arc::clone(self);
        isolation::plain::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = failover.lost(&host, true) => {}
            }
        });
    }

    fn take_idle(&self, host: &Host) -> Option<Sender> {
        let idle = &mut lock(&self.state).idle;
        idle.retain(|(_, sender)| !sender.is_closed());
        let at = idle.iter().rposition(|(to, _)| to == host)?;
        Some(idle.remove(at).1)
    }

    /// Sends a request once, and reads the whole response. Sets `is_sent` as soon as the daemon may have the request.
    pub(super) async fn exchange(
        &self,
        host: &Host,
        request: &Request<Bytes>,
        is_sent: &mut bool,
    ) -> Result<Response<Bytes>> {
        let mut idle = self.take_idle(host);
        if let Some(sender) = &mut idle
            && sender.ready().await.is_err()
        {
            idle = None;
        }
        let mut sender = match idle {
            Some(sender) => sender,
            None => {
                let link = TokioIo::new(self.link(host).await?);
                let (sender, connection) = handshake(link).await.map_err(transport)?;
                isolation::plain::spawn(connection);
                sender
            }
        };
        *is_sent = true;
        let response = sender.send_request(request.clone().map(Full::new)).await;
        let (head, body) = response.map_err(transport)?.into_parts();
        let body = Limited::new(body, MAX_ANSWER_BYTES).collect().await;
        let body = body.map_err(|err| Error::Transport(err.to_string()))?;
        let mut state = lock(&self.state);
        if state.idle.len() < MAX_IDLE {
            state.idle.push((host.clone(), sender));
        }
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

impl Link {
    fn unless_lost<T>(
        &mut self,
        cx: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            return polled;
        }
        self.is_lost |= self
            .lost
            .take_if(|it| Pin::new(it).poll(cx).is_ready())
            .is_some();
        match self.is_lost {
            true => Poll::Ready(Err(io::Error::other(
                "the manager is not available: run the command again to use another",
            ))),
            false => Poll::Pending,
        }
    }
}

impl AsyncRead for Link {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_read(cx, buffer);
        self.unless_lost(cx, polled)
    }
}

impl AsyncWrite for Link {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.unless_lost(cx, polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_flush(cx);
        self.unless_lost(cx, polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
