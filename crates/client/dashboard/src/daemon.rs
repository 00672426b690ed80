//! Requests to the daemon, over connections that are reused: each new one may cost a TLS handshake or an SSH login.

use crate::answer::Refusal;
use bytes::Bytes;
use client::Host;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::Full;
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
    idle: Arc<Mutex<Vec<Sender>>>,
}

impl Daemon {
    pub(crate) fn new(host: Host) -> Daemon {
        let idle = Arc::default();
        Daemon { host, idle }
    }

    /// Sends `request`. A 401, as for a removed user, becomes 403, so that the page takes only ours for a sign-out.
    pub(crate) async fn send(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, Refusal> {
        let mut response = self.exchange(request).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            *response.status_mut() = StatusCode::FORBIDDEN;
        }
        Ok(response)
    }

    /// If an idle connection turns out to be closed, only a GET or an unsent request is sent again.
    async fn exchange(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, Refusal> {
        let agent = concat!("starling-ui/", env!("CARGO_PKG_VERSION"));
        for (name, value) in [(header::HOST, "starling"), (header::USER_AGENT, agent)] {
            let value = HeaderValue::from_static(value);
            request.headers_mut().insert(name, value);
        }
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
        let stream = self.host.connect().await;
        let stream =
            stream.map_err(|err| Refusal::new(StatusCode::BAD_GATEWAY, err.to_string()))?;
        let connected = handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = connected.map_err(|err| self.lost(err))?;
        isolation::plain::spawn(connection.with_upgrades());
        let response = sender.send_request(request).await;
        self.keep(sender);
        response.map_err(|err| self.lost(err))
    }

    pub(crate) fn lost(&self, why: impl Display) -> Refusal {
        let text = format!("lost the connection to the daemon at {}: {why}", self.host);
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
