//! Accepts connections, and gives them to the threads in turn.

use crate::server::Shared;
use crate::worker::{self, Job, Worker};
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::WeakUnboundedSender;

/// The pause after a failed accept. If the process is out of file descriptors, the next accept would fail at once.
const ERROR_PAUSE: Duration = Duration::from_millis(50);
/// Lets the kernel detect clients that are gone, after about two minutes. The router has no time limit for quiet streams.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(15))
    .with_retries(4);

/// A listening socket. Another router may share it, so it is only ever closed, and never shut down.
pub(crate) struct Listener {
    socket: tokio::net::TcpListener,
    is_tls: bool,
}

/// An admitted connection. It is counted until this is dropped.
pub(crate) struct Admitted {
    pub(crate) peer: IpAddr,
    shared: Arc<Shared>,
}

impl Admitted {
    pub(crate) fn new(worker: &Worker, peer: IpAddr) -> Option<Admitted> {
        let is_admitted =
            isolation::lock(&worker.shared.admission).admit(peer, worker.trusts(peer));
        is_admitted.then(|| Admitted {
            peer,
            shared: worker.shared.clone(),
        })
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut admission = isolation::lock(&self.shared.admission);
        admission.release(self.peer);
        if admission.open() == 0 {
            self.shared.drained.notify_all();
        }
    }
}

impl Listener {
    /// Must run on the thread that is to accept.
    pub(crate) fn new(socket: TcpListener, is_tls: bool) -> io::Result<Listener> {
        socket.set_nonblocking(true)?;
        // Accepted sockets inherit the keepalive settings.
        SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE)?;
        Ok(Listener {
            socket: tokio::net::TcpListener::from_std(socket)?,
            is_tls,
        })
    }

    pub(crate) async fn run(self, worker: Rc<Worker>, threads: Vec<WeakUnboundedSender<Job>>) {
        let mut threads = threads.iter().cycle();
        let mut was_failing = false;
        loop {
            match self
                .socket
                .accept()
                .await
                .and_then(|(stream, peer)| Ok((stream.into_std()?, peer)))
            {
                Ok((stream, peer)) => {
                    was_failing = false;
                    if let Some(job) = self.admit(&worker, stream, peer.ip().to_canonical())
                        && let Some(thread) = threads.next().and_then(WeakUnboundedSender::upgrade)
                    {
                        let _ = thread.send(job);
                    }
                }
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if !std::mem::replace(&mut was_failing, true) {
                        tracing::warn!(%error, "cannot accept connections");
                    }
                    tokio::time::sleep(ERROR_PAUSE).await;
                }
            }
        }
    }

    fn admit(&self, worker: &Worker, stream: TcpStream, peer: IpAddr) -> Option<Job> {
        let (admitted, is_tls) = (Admitted::new(worker, peer)?, self.is_tls);
        Some(Box::new(move |worker| {
            worker::spawn(crate::connection::serve(
                worker.clone(),
                stream,
                admitted,
                is_tls,
            ));
        }))
    }
}
