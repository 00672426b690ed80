//! The connection of a user: who it belongs to, and its end when the user loses rights.
//!
//! Closing the connection ends everything that it carries, including hijacked streams and gRPC.

use crate::{Api, ApiError, Share};
use http::StatusCode;
use model::control::Query;
use model::user::{Fingerprint, User};
use model::{Actor, Timestamp};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{RwLock, RwLockReadGuard, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard, WaitForCancellationFutureOwned};

/// How often an open connection is confirmed with the leader. A partitioned manager receives no event.
const CONFIRM_EVERY: Duration = Duration::from_secs(5);
/// How long a confirmation may take before the connection is closed: enough for several elections.
const CONFIRM_WITHIN: Duration = Duration::from_secs(10);
/// The time to send the response to the request that ended its own connection.
const LAST_RESPONSE: Duration = Duration::from_secs(1);

/// The state of one user's connection.
pub(crate) struct Login {
    certificate: Fingerprint,
    /// The lowest [`User::reductions`] at which a request was admitted.
    admitted_at: AtomicU64,
    open: RwLock<()>,
}

impl Login {
    /// Wraps a connection so that it ends when its user loses rights, or after `stop`. `changes` announces that a user
    /// may have changed.
    pub(crate) fn start<C, T: Send + Sync + 'static>(
        api: Api,
        (stream, certificate): (C, Fingerprint),
        share: Share,
        changes: watch::Receiver<T>,
        stop: CancellationToken,
    ) -> (Revocable<C>, Arc<Login>) {
        let login = Arc::new(Login {
            certificate,
            admitted_at: AtomicU64::new(u64::MAX),
            open: RwLock::new(()),
        });
        let end = CancellationToken::new();
        let stream = Revocable {
            stream: Some(stream),
            ended: [(); 2].map(|()| Box::pin(end.clone().cancelled_owned())),
            _end: end.clone().drop_guard(),
            _share: share,
        };
        let watched = Arc::clone(&login);
        isolation::plain::spawn(async move {
            let revoked = async {
                stop.run_until_cancelled(watched.revoked(&api, changes))
                    .await;
                let _closing = watched.open.write().await;
                sleep(LAST_RESPONSE).await;
            };
            end.run_until_cancelled(revoked).await;
            end.cancel();
        });
        (stream, login)
    }

    /// The caller of a request. The read is linearizable, so a manager without a quorum admits nobody.
    pub(crate) async fn actor(&self, api: &Api) -> Result<Actor, ApiError> {
        let User {
            name,
            grant,
            reductions,
            ..
        } = self.user(api).await?;
        self.admitted_at.fetch_min(reductions, Ordering::SeqCst);
        Ok(Actor::new(name, grant))
    }

    /// Delays the end of the connection while the guard lives.
    pub(crate) async fn keep_open(&self) -> RwLockReadGuard<'_, ()> {
        self.open.read().await
    }

    async fn user(&self, api: &Api) -> Result<User, ApiError> {
        let cluster = api.swarm.query(Query::Cluster).await?.cluster;
        let now = Timestamp(api.host.now());
        let user = cluster.and_then(|it| it.users.identify(self.certificate, now).cloned());
        user.ok_or_else(|| {
            let text = "this certificate is no longer valid, because its user was removed, or it was renewed or has expired: ask an admin for a new context";
            ApiError::new(StatusCode::UNAUTHORIZED, text)
        })
    }

    /// Completes when the rights at which requests were admitted cannot be confirmed.
    async fn revoked<T>(&self, api: &Api, mut changes: watch::Receiver<T>) {
        changes.mark_unchanged();
        loop {
            tokio::select! {
                Ok(()) = changes.changed() => {}
                () = sleep(CONFIRM_EVERY) => {}
            }
            let confirmed = timeout(CONFIRM_WITHIN, self.user(api)).await;
            let admitted_at = self.admitted_at.load(Ordering::SeqCst);
            match confirmed {
                Ok(Ok(user)) if user.reductions <= admitted_at => {}
                // Nothing was admitted, so a waiting request can still report that there is no leader.
                Err(_) if admitted_at == u64::MAX => {}
                _ => return,
            }
        }
    }
}

/// A connection that is closed when its login ends.
pub(crate) struct Revocable<C> {
    stream: Option<C>,
    /// One for reading and one for writing, because different tasks may wait for them.
    ended: [Pin<Box<WaitForCancellationFutureOwned>>; 2],
    _end: DropGuard,
    _share: Share,
}

const READ: usize = 0;
const WRITE: usize = 1;

impl<C: Unpin> Revocable<C> {
    fn with<T>(
        &mut self,
        side: usize,
        cx: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut C>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.stream.is_some() && self.ended[side].as_mut().poll(cx).is_ready() {
            self.stream = None;
        }
        match &mut self.stream {
            Some(stream) => poll(Pin::new(stream), cx),
            None => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
        }
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Revocable<C> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut()
            .with(READ, cx, |stream, cx| stream.poll_read(cx, buf))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Revocable<C> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut()
            .with(WRITE, cx, |stream, cx| stream.poll_write(cx, buf))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().with(WRITE, cx, C::poll_flush)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().with(WRITE, cx, C::poll_shutdown)
    }
}
