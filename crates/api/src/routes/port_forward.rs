//! `/containers/{id}/forward`.

use crate::body::Body;
use crate::router::Call;
use crate::{ApiError, hijack};
use engine::OutputGate;
use http::Response;
use hyper_util::rt::TokioIo;
use std::num::NonZeroU16;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// The most bytes that wait at a gate together.
const GATED_PIECE: usize = 1 << 20;

/// The port that a request for this route names.
pub(crate) fn port_of(uri: &http::Uri) -> Option<NonZeroU16> {
    let query = crate::query::Query::parse(uri.query()?);
    query.get("port").parse().ok()
}

/// Route `container.forward`: Connects to a TCP port inside the network namespace of a task of this node, and upgrades the
/// connection. Either side may close its half.
/// - Query `port` (`u64`): The port.
/// - Response 200 (`*/*`): The bytes that the port sends, on the upgraded connection.
pub(crate) async fn connect(mut call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let port = call.query.get("port").parse::<NonZeroU16>();
    let port =
        port.map_err(|_| ApiError::bad_request("invalid port: give a number from 1 to 65535"))?;
    let (engine, upgrade) = (call.engine()?, hijack::upgrade(&mut call)?);
    let inside = engine.connect_to_port(id, port.get()).await?;
    // Without it, small requests are only slower.
    let _ = inside.set_nodelay(true);
    let gate = engine.output_gate(id)?;
    isolation::spawn(async move {
        match upgrade.await.map(TokioIo::new) {
            Ok(client) if gate.is_member() => join_through(&gate, client, inside).await,
            Ok(client) => hijack::join(client, inside).await,
            Err(_) => {}
        }
    });
    Ok(hijack::switching_to("tcp"))
}

/// As [`hijack::join`]. The connection uses the loopback device, so its packets bypass the gate, and each piece waits here.
async fn join_through(
    gate: &OutputGate,
    client: impl AsyncRead + AsyncWrite,
    mut inside: TcpStream,
) {
    let ((mut from_client, mut to_client), (mut from_task, mut to_task)) =
        (tokio::io::split(client), inside.split());
    let inward = async {
        tokio::io::copy(&mut from_client, &mut to_task).await?;
        to_task.shutdown().await
    };
    let outward = async {
        let mut piece = Vec::with_capacity(GATED_PIECE);
        while from_task.read_buf(&mut piece).await? > 0 {
            gate.confirm().await?;
            to_client.write_all(&piece).await?;
            to_client.flush().await?;
            piece.clear();
        }
        gate.confirm().await?;
        to_client.shutdown().await
    };
    if tokio::try_join!(inward, outward).is_err() {
        // A reset tells something too.
        drop(gate.confirm().await);
    }
}
