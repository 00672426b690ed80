//! Probes whether a host is alive while its daemon is unreachable.

use leader::{Input, ProbeKind};
use model::NodeId;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The timeout of a probe. The next probe has started by then.
const PROBE_TIMEOUT: Duration = Duration::from_millis(450);

/// Connects to `addr`, closes the connection immediately, and sends the outcome to `answers`. A kernel probe also
/// succeeds if the connection is refused, which happens when nothing listens on the port.
pub(crate) fn probe_host(
    node: NodeId,
    addr: SocketAddr,
    kind: ProbeKind,
    answers: mpsc::Sender<Input>,
) {
    isolation::plain::spawn(async move {
        let there = match timeout(PROBE_TIMEOUT, TcpStream::connect(addr)).await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => {
                kind == ProbeKind::Kernel && error.kind() == ErrorKind::ConnectionRefused
            }
            Err(_) => false,
        };
        let outcome = match there {
            true => Input::HostAnswers { node, kind },
            false => Input::ProbeFailed { node, kind },
        };
        // The manager may be shutting down.
        let _ = answers.send(outcome).await;
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn answers(addr: SocketAddr, kind: ProbeKind) -> bool {
        let (sender, mut outcomes) = mpsc::channel(1);
        probe_host("a".into(), addr, kind, sender);
        matches!(outcomes.recv().await.unwrap(), Input::HostAnswers { .. })
    }

    #[tokio::test]
    async fn only_a_kernel_response_counts_as_a_refusal() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        assert!(answers(addr, ProbeKind::Kernel).await);
        assert!(answers(addr, ProbeKind::Presence(addr.port())).await);
        // Bind without listening, so that no other process can take the port.
        let silent = tokio::net::TcpSocket::new_v4().unwrap();
        silent.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let addr = silent.local_addr().unwrap();
        assert!(answers(addr, ProbeKind::Kernel).await);
        assert!(!answers(addr, ProbeKind::Presence(addr.port())).await);
    }
}
