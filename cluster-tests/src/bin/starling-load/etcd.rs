//! Three members of etcd on the test hosts, and a gRPC client that puts keys.

use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes};
use cluster_tests::hosts::{Background, Cluster, Host};
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::header::{CONTENT_TYPE, TE};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::net::TcpStream;
use std::path::Path;

/// Where a member serves its clients and its metrics. Like Starling's socket, it is local and has no TLS.
pub(crate) const CLIENT_PORT: u16 = 2379;
/// etcd's own published benchmark spreads 1,000 clients over 100 connections.
const CLIENTS_PER_CONNECTION: usize = 10;
/// About the size of the benchmark's service with its audit record in Starling's log.
const VALUE_BYTES: usize = 256;

/// Starts a member on each host, with default settings and TLS between the members.
pub(crate) fn start(cluster: &Cluster, program: &Path) -> Result<Vec<Background>> {
    let url = |host: &Host| format!("https://{}:2380", host.address());
    let member = |host: &Host| format!("{}={}", host.name(), url(host));
    let members: Vec<String> = cluster.hosts().map(member).collect();
    let start = |host: &Host| {
        let command = [
            program.display().to_string(),
            format!("--name={}", host.name()),
            format!("--data-dir={}", host.dir().join("data/etcd").display()),
            format!("--initial-cluster={}", members.join(",")),
            format!("--listen-peer-urls={}", url(host)),
            format!("--initial-advertise-peer-urls={}", url(host)),
            format!("--listen-client-urls=http://127.0.0.1:{CLIENT_PORT}"),
            format!("--advertise-client-urls=http://127.0.0.1:{CLIENT_PORT}"),
            "--peer-auto-tls".to_owned(),
        ];
        host.run("etcd", &command)
    };
    cluster.hosts().map(start).collect()
}

/// A client of one member.
#[derive(Clone)]
pub(crate) struct Client(SendRequest<Full<Bytes>>);

/// Connects so many clients to the member on `host`.
pub(crate) async fn connect(host: &Host, count: usize) -> Result<Vec<Client>> {
    let mut clients = Vec::new();
    while clients.len() < count {
        let stream = host.in_network(|| Ok(TcpStream::connect(("127.0.0.1", CLIENT_PORT))?))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let stream = TokioIo::new(tokio::net::TcpStream::from_std(stream)?);
        let (sender, connection) = handshake(TokioExecutor::new(), stream).await?;
        tokio::spawn(connection);
        let sharing = count.min(clients.len() + CLIENTS_PER_CONNECTION);
        clients.resize(sharing, Client(sender));
    }
    Ok(clients)
}

impl Client {
    /// `KV.Put`, the cheapest write: it does not check that the key is new.
    pub(crate) async fn put(&mut self, key: &str) -> Result<()> {
        let mut message = Vec::new();
        put_field(&mut message, 1, key.as_bytes());
        put_field(&mut message, 2, &[b'v'; VALUE_BYTES]);
        // gRPC's prefix: not compressed, and the length.
        let mut body = vec![0];
        body.put_u32(u32::try_from(message.len())?);
        body.append(&mut message);
        let request = Request::post("http://etcd/etcdserverpb.KV/Put")
            .header(CONTENT_TYPE, "application/grpc")
            .header(TE, "trailers")
            .body(Full::new(Bytes::from(body)))?;
        self.0.ready().await?;
        let (head, body) = self.0.send_request(request).await?.into_parts();
        let body = body.collect().await?;
        let result = body.trailers().unwrap_or(&head.headers);
        let status = result.get("grpc-status").context("no gRPC status")?;
        ensure!(status == "0", "etcd refused a write: {result:?}");
        Ok(())
    }
}

/// Appends a protobuf field of the type `bytes`.
fn put_field(message: &mut Vec<u8>, number: u8, value: &[u8]) {
    message.push((number << 3) | 2);
    let mut length = value.len();
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend_from_slice(value);
}
