//! Requests to the daemon, over connections that are reused: each new one may cost a TLS handshake or an SSH login.

use crate::answer::{Answer, Refusal};
use bytes::Bytes;
use client::{Failover, Host};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use isolation::lock;
use std::fmt::Display;
use std::sync::{Arc, Mutex};

/// The idle connections that are kept: as many as a browser uses at a time.
const MAX_IDLE: usize = 6;

type Sender = SendRequest<Full<Bytes>>;

pub(crate) struct Daemon {
    pub(crate) host: Host,
    /// Chooses the daemon instead of `host`, if the context is for a swarm.
    failover: Option<Arc<Failover>>,
    idle: Arc<Mutex<Vec<Sender>>>,
}

impl Daemon {
    pub(crate) fn new(host: Host) -> Daemon {
        let idle = Arc::default();
        Daemon {
            failover: Failover::of(&host),
            host,
            idle,
        }
    }

    /// The daemon that is in use.
    fn current(&self) -> Host {
        self.failover
            .as_ref()
            .map_or_else(|| self.host.clone(), |it| it.current())
    }

    /// Sends a request whose response is not a stream, so that another manager can take it over.
    pub(crate) async fn call(&self, mut request: Request<Bytes>) -> Result<Answer, Refusal> {
        let Some(failover) = &self.failover else {
            return Ok(self.send(request.map(Full::new)).await?.map(Either::Right));
        };
        introduce(request.headers_mut());
        let response = failover.send(request).await.map_err(bad_gateway)?;
        Ok(without_401(response).map(|body| Either::Left(Full::new(body))))
    }

    /// Sends `request`. Its response may be a stream or an upgrade.
    pub(crate) async fn send(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, Refusal> {
        self.exchange(request).await.map(without_401)
    }

    /// If an idle connection turns out to be closed, only a GET or an unsent request is sent again.
    async fn exchange(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, Refusal> {
        introduce(request.headers_mut());
        if let Some(mut sender) = self.take_idle() {
            match sender.try_send_request(request.clone()).await {
                Ok(response) => {
                    self.keep(sender);
                    return Ok(response);
                }
                Err(mut failed) => {
                    if failed.take_message().is_none() && request.method() != Method::GET {
                        return Err(self.lost(failed.into_error()));
                    }
                }
            }
        }
        let stream = match &self.failover {
            Some(failover) => failover.connect(request.method(), request.uri()).await,
            None => self.host.connect().await,
        };
        let stream = stream.map_err(bad_gateway)?;
        let connected = handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = connected.map_err(|err| self.lost(err))?;
        isolation::plain::spawn(connection.with_upgrades());
        let response = sender.send_request(request).await;
        // A connection of the failover was chosen for this request alone.
        if self.failover.is_none() {
            self.keep(sender);
        }
        response.map_err(|err| self.lost(err))
    }

    pub(crate) fn lost(&self, why: impl Display) -> Refusal {
        let text = format!(
            "lost the connection to the daemon at {}: {why}",
            self.current()
        );
        Refusal::new(StatusCode::BAD_GATEWAY, text)
    }

    fn take_idle(&self) -> Option<Sender> {
        let mut idle = lock(&self.idle);
        idle.retain(Sender::is_ready);
        idle.pop()
    }

    /// Keeps the connection once its response has been read to the end.
    fn keep(&self, mut sender: Sender) {
        let idle = Arc::clone(&self.idle);
        isolation::plain::spawn(async move {
            if sender.ready().await.is_ok() {
                let mut idle = lock(&idle);
                if idle.len() < MAX_IDLE {
                    idle.push(sender);
                }
            }
        });
    }
}

fn introduce(headers: &mut HeaderMap) {
    let agent = concat!("starling-ui/", env!("CARGO_PKG_VERSION"));
    for (name, value) in [(header::HOST, "starling"), (header::USER_AGENT, agent)] {
        let value = HeaderValue::from_static(value);
        headers.insert(name, value);
    }
}

/// A 401, as for a removed user, becomes 403, so that the page takes only ours for a sign-out.
fn without_401<B>(mut response: Response<B>) -> Response<B> {
    if response.status() == StatusCode::UNAUTHORIZED {
        *response.status_mut() = StatusCode::FORBIDDEN;
    }
    response
}

fn bad_gateway(err: client::Error) -> Refusal {
    Refusal::new(StatusCode::BAD_GATEWAY, err.to_string())
}
