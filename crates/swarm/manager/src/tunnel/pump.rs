//! A byte stream over a gRPC call. Each direction closes independently and has backpressure.

use bytes::BytesMut;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::Streaming;
use wire::pb::tunnel::Chunk;

/// The maximum size of a message, large enough that copying files needs few messages.
const CHUNK_BYTES: usize = 64 << 10;
/// The number of queued outgoing messages. One is filled while the other is sent.
pub(super) const QUEUE: usize = 2;
/// How often an idle tunnel checks whether its local end is still open. End of input alone does not show that.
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
        // Ending our stream would also end the other direction.
        let _ = has_received_all.await;
        drop(outgoing);
        std::future::pending().await
    };
    let receiving = async {
        receive(&mut incoming, writer).await;
        drop(received_all);
        // The peer ends its stream once it needs no more data from us.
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
