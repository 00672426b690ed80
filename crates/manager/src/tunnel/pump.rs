//! A stream of bytes over a call: each direction ends by itself, and waits for its reader.

use bytes::BytesMut;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::Streaming;
use wire::pb::tunnel::Chunk;

/// Most bytes in a message: large enough that copying files costs few of them.
const CHUNK_BYTES: usize = 64 << 10;
/// Messages that wait for the network: one is filled while the other is sent.
pub(super) const QUEUE: usize = 2;
/// How often a silent tunnel looks whether its user is still there: the end of what he sends does not tell.
const PROBE_PAUSE: Duration = Duration::from_secs(2);

/// The two ends of a tunnel's part within this process.
pub(super) fn ends() -> (DuplexStream, DuplexStream) {
    tokio::io::duplex(CHUNK_BYTES)
}

/// Carries bytes between `local` and a call, until both directions have ended or either side is gone.
pub(super) async fn pump(
    local: DuplexStream,
    mut incoming: Streaming<Chunk>,
    outgoing: mpsc::Sender<Chunk>,
) {
    let (reader, writer) = tokio::io::split(local);
    let (received_all, has_received_all) = oneshot::channel::<()>();
    let sending = async {
        send(reader, &outgoing).await;
        // The end of our stream would end the other direction, too.
        let _ = has_received_all.await;
        drop(outgoing);
        std::future::pending().await
    };
    let receiving = async {
        receive(&mut incoming, writer).await;
        drop(received_all);
        // The other side ends its stream when it needs nothing of ours any more.
        while let Ok(Some(_)) = incoming.message().await {}
    };
    tokio::select! {
        () = sending => {}
        () = receiving => {}
    }
}

async fn send(mut reader: ReadHalf<DuplexStream>, outgoing: &mpsc::Sender<Chunk>) {
    loop {
        let mut data = BytesMut::with_capacity(CHUNK_BYTES);
        let is_last = !matches!(reader.read_buf(&mut data).await, Ok(1..));
        let chunk = Chunk {
            data: data.freeze(),
            ..Chunk::default()
        };
        if outgoing.send(chunk).await.is_err() || is_last {
            return;
        }
    }
}

async fn receive(incoming: &mut Streaming<Chunk>, mut writer: WriteHalf<DuplexStream>) {
    loop {
        let written = match timeout(PROBE_PAUSE, incoming.message()).await {
            Ok(Ok(Some(chunk))) if !chunk.data.is_empty() => writer.write_all(&chunk.data).await,
            Ok(_) => break,
            Err(_) => writer.write(&[]).await.map(drop),
        };
        if written.is_err() {
            break;
        }
    }
    // In memory this cannot fail.
    let _ = writer.shutdown().await;
}
