//! Asks a host whether it is there while its daemon is not.

use crate::leader::{Input, Witness};
use model::NodeId;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// An answer that takes longer is none: the next question is under way by then.
const PATIENCE: Duration = Duration::from_millis(450);

/// Tells `answers` whether the connection to `addr` is taken; it is closed at once. A kernel also answers by refusing it, as
/// it does where nobody listens.
pub(crate) fn ask_host(
    node: NodeId,
    addr: SocketAddr,
    witness: Witness,
    answers: mpsc::Sender<Input>,
) {
    tokio::spawn(async move {
        let there = match timeout(PATIENCE, TcpStream::connect(addr)).await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => {
                witness == Witness::Kernel && error.kind() == ErrorKind::ConnectionRefused
            }
            Err(_) => false,
        };
        let outcome = match there {
            true => Input::HostAnswers { node, witness },
            false => Input::ProbeFailed { node, witness },
        };
        // The manager may be ending.
        let _ = answers.send(outcome).await;
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn answers(addr: SocketAddr, witness: Witness) -> bool {
        let (sender, mut outcomes) = mpsc::channel(1);
        ask_host("a".into(), addr, witness, sender);
        matches!(outcomes.recv().await.unwrap(), Input::HostAnswers { .. })
    }

    #[tokio::test]
    async fn a_refusal_is_an_answer_of_the_kernel_only() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        assert!(answers(addr, Witness::Kernel).await);
        assert!(answers(addr, Witness::Presence(addr.port())).await);
        // Held by a socket that does not listen, so that nobody else can have taken it.
        let silent = tokio::net::TcpSocket::new_v4().unwrap();
        silent.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let addr = silent.local_addr().unwrap();
        assert!(answers(addr, Witness::Kernel).await);
        assert!(!answers(addr, Witness::Presence(addr.port())).await);
    }
}
