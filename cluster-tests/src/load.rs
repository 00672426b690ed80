//! Writes for benchmarks, on one connection that is kept open.

use anyhow::{Result, bail};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONTENT_TYPE, HOST};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::path::Path;
use tokio::net::UnixStream;

/// A client of one daemon.
pub struct Client {
    sender: SendRequest<Full<Bytes>>,
}

impl Client {
    /// Connects to the daemon's socket.
    pub async fn connect(socket: &Path) -> Result<Client> {
        let stream = UnixStream::connect(socket).await?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // The task exits when the sender is dropped. Errors surface in the response.
        tokio::spawn(connection);
        Ok(Client { sender })
    }

    /// Creates a service from a spec in JSON.
    pub async fn create(&mut self, spec: String) -> Result<()> {
        let request = Request::post("/v1.41/services/create")
            .header(HOST, "load")
            .header(CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(spec)))?;
        self.sender.ready().await?;
        let reply = self.sender.send_request(request).await?;
        let status = reply.status().as_u16();
        let body = reply.into_body().collect().await?.to_bytes();
        match status {
            201 => Ok(()),
            _ => bail!("create: {status} {}", String::from_utf8_lossy(&body)),
        }
    }
}

/// A service without replicas, as Docker's command line would send it.
pub fn service(name: &str) -> Value {
    json!({
        "Name": name,
        "Labels": {},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "busybox:1", "Args": ["sleep", "1"], "Init": false, "DNSConfig": {}},
            "Resources": {"Limits": {}, "Reservations": {}},
            "Placement": {},
            "ForceUpdate": 0
        },
        "Mode": {"Replicated": {"Replicas": 0}},
        "EndpointSpec": {"Mode": "vip"}
    })
}
