//! Sends a router a request, as a client would.

use leader::RouterAnswer;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a check waits for its answer. Three checks in a row fit into the 5 s within which a floating address should move.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The request of a check. It names no host, so the router answers it without a task, and neither counts nor logs it.
const REQUEST: &[u8] = b"HEAD / HTTP/1.0\r\n\r\n";
/// The most bytes of an answer that are read. A router's answer is shorter.
const MAX_ANSWER_BYTES: u64 = 1024;

/// Checks whether the router at this address handles requests.
pub async fn check_router(router: SocketAddr) -> RouterAnswer {
    check(router, true).await
}

/// Like [`check_router`], for the router of another node. The outcome is unknown while this host still has the address itself.
pub async fn check_other_router(router: SocketAddr) -> RouterAnswer {
    check(router, false).await
}

async fn check(router: SocketAddr, may_be_own: bool) -> RouterAnswer {
    let exchange = async {
        let mut stream = TcpStream::connect(router).await?;
        if !may_be_own && stream.local_addr()?.ip() == router.ip() {
            return Err(ErrorKind::AddrInUse.into());
        }
        stream.write_all(REQUEST).await?;
        let mut answer = stream.take(MAX_ANSWER_BYTES);
        answer.read_to_end(&mut Vec::new()).await?;
        io::Result::Ok(())
    };
    match timeout(CHECK_TIMEOUT, exchange).await {
        Err(_) => RouterAnswer::Missing,
        Ok(Ok(())) => RouterAnswer::Given,
        Ok(Err(error)) => match error.kind() {
            // A closed connection counts as an answer. A router at its limit of connections closes new ones, and moving the
            // address would only bring the next holder's router to its limit.
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => RouterAnswer::Given,
            ErrorKind::ConnectionRefused => RouterAnswer::Refused,
            ErrorKind::HostUnreachable | ErrorKind::TimedOut => RouterAnswer::Missing,
            _ => RouterAnswer::Unknown,
        },
    }
}
