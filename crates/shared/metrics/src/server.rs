//! Serves `/metrics`. Clients are not authenticated, so the work and the memory that they can cause are bounded.

use crate::{Page, RECORDED, process};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use prometheus_client::encoding::prometheus_text;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// How long a page also answers later scrapes. However many clients ask, the host is read once in this time.
const REUSE: Duration = Duration::from_secs(1);
/// The maximum number of connections. A further one closes the oldest, so idle clients cannot keep Prometheus out.
const MAX_CONNECTIONS: usize = 128;
/// The time for a request and its response: three times Prometheus's default timeout. With [`REUSE`], it also bounds
/// the number of pages that slow clients keep in memory.
const MAX_CONNECTION_TIME: Duration = Duration::from_secs(30);
/// The maximum size of a request's head, in bytes. Prometheus sends about 300.
const MAX_REQUEST_BYTES: usize = 16 << 10;
/// The pause after a failure to accept, which means that descriptors or memory are lacking.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves `/metrics` until the future is dropped. `collect` adds what is read at a scrape. It may block, and never runs
/// twice at once.
pub async fn serve(listener: TcpListener, collect: impl Fn(&mut Page) + Send + Sync + 'static) {
    let pages = Arc::new(Pages {
        collect: Box::new(collect),
        current: Mutex::default(),
        last_size: AtomicUsize::default(),
    });
    let mut open: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                open.retain(|connection| !connection.is_finished());
                if open.len() >= MAX_CONNECTIONS
                    && let Some(oldest) = open.pop_front()
                {
                    oldest.abort();
                }
                open.push_back(isolation::plain::spawn(connection(
                    stream,
                    Arc::clone(&pages),
                )));
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection for metrics");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn connection(stream: TcpStream, pages: Arc<Pages>) {
    let service = service_fn(move |request| {
        let pages = Arc::clone(&pages);
        let is_metrics = request.uri().path() == "/metrics";
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        async move {
            Ok::<_, Infallible>(if is_metrics && is_read {
                respond(pages.get().await)
            } else {
                refuse(StatusCode::NOT_FOUND, "only GET /metrics is served here\n")
            })
        }
    });
    let served = http1::Builder::new()
        .keep_alive(false)
        // `nc` and similar clients close their side after the request.
        .half_close(true)
        .max_buf_size(MAX_REQUEST_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    // A failure is the client's, and logging it would let anyone fill the log.
    let _ = timeout(MAX_CONNECTION_TIME, served).await;
}

fn respond(page: Option<Bytes>) -> Response<Full<Bytes>> {
    let Some(page) = page else {
        let why = "the metrics could not be collected: see the daemon's log\n";
        return refuse(StatusCode::INTERNAL_SERVER_ERROR, why);
    };
    let mut response = Response::new(Full::new(page));
    // Not OpenMetrics, which forbids Docker's gauges whose names end in `_total`.
    let format = HeaderValue::from_static(prometheus_text::CONTENT_TYPE);
    response.headers_mut().insert(CONTENT_TYPE, format);
    response
}

fn refuse(status: StatusCode, why: &'static str) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(why));
    *response.status_mut() = status;
    response
}

type Pending = watch::Receiver<Option<Bytes>>;

/// Shares one page among all scrapes that arrive while it is collected or reused.
struct Pages {
    collect: Box<dyn Fn(&mut Page) + Send + Sync>,
    current: Mutex<Option<Pending>>,
    /// The length of the last page, so that the next one is allocated once.
    last_size: AtomicUsize,
}

impl Pages {
    fn current(&self) -> MutexGuard<'_, Option<Pending>> {
        isolation::lock(&self.current)
    }

    async fn get(self: Arc<Self>) -> Option<Bytes> {
        let mut pending = self.current().get_or_insert_with(|| self.begin()).clone();
        let page = pending.wait_for(Option::is_some).await.ok()?;
        page.clone()
    }

    /// Collects in a task of its own, so that a client that gives up and retries does not start a second collection.
    fn begin(self: &Arc<Self>) -> Pending {
        let (sender, pending) = watch::channel(None);
        let (pages, reader) = (Arc::clone(self), Arc::clone(self));
        isolation::plain::spawn(async move {
            match isolation::plain::spawn_blocking(move || reader.read()).await {
                Ok(page) => drop(sender.send(Some(page))),
                Err(error) => tracing::error!(%error, "cannot collect the metrics"),
            }
            sleep(REUSE).await;
            *pages.current() = None;
        });
        pending
    }

    fn read(&self) -> Bytes {
        let (began, size) = (Instant::now(), self.last_size.load(Ordering::Relaxed));
        let mut page = Page(String::with_capacity(size + size / 8));
        RECORDED.write(&mut page);
        process::write(&mut page);
        (self.collect)(&mut page);
        self.last_size.store(page.0.len(), Ordering::Relaxed);
        tracing::debug!(bytes = page.0.len(), took = ?began.elapsed(), "collected the metrics");
        page.0.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use test_support::DEADLINE;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    async fn start(collect: impl Fn(&mut Page) + Send + Sync + 'static) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, collect));
        address
    }

    async fn send(address: SocketAddr, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let head = format!("{request} HTTP/1.1\r\nHost: a\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        stream
    }

    async fn response(mut stream: TcpStream) -> String {
        let mut text = String::new();
        let read = timeout(DEADLINE, stream.read_to_string(&mut text));
        read.await.unwrap().unwrap();
        text
    }

    #[tokio::test]
    async fn concurrent_and_abandoned_scrapes_share_one_collection() {
        let (release, held) = std::sync::mpsc::channel::<()>();
        let (held, runs) = (Mutex::new(held), AtomicUsize::new(0));
        let address = start(move |page| {
            let run = runs.fetch_add(1, Ordering::Relaxed) + 1;
            let _ = held.lock().unwrap().recv();
            page.gauge("run", "Run", run);
        })
        .await;
        let mut waiting = Vec::new();
        for _ in 0..20 {
            drop(send(address, "GET /metrics").await);
            waiting.push(send(address, "GET /metrics").await);
        }
        // The server responds although the collection blocks.
        let other = response(send(address, "POST /metrics").await).await;
        assert!(other.starts_with("HTTP/1.1 404"), "{other}");
        drop(release);
        for stream in waiting {
            let text = response(stream).await;
            assert!(text.contains("text/plain; version=0.0.4"), "{text}");
            assert!(text.contains("\nprocess_open_fds "), "{text}");
            assert!(text.ends_with("\nrun 1\n"), "{text}");
        }
        let renewed = async {
            while !response(send(address, "GET /metrics").await)
                .await
                .ends_with("\nrun 2\n")
            {
                sleep(REUSE / 10).await;
            }
        };
        timeout(DEADLINE, renewed).await.unwrap();
    }

    #[tokio::test]
    async fn idle_clients_are_closed_to_admit_a_scrape() {
        let address = start(|_| {}).await;
        let mut idle = Vec::new();
        for _ in 0..MAX_CONNECTIONS {
            idle.push(TcpStream::connect(address).await.unwrap());
        }
        let text = response(send(address, "GET /metrics").await).await;
        assert!(text.starts_with("HTTP/1.1 200"), "{text}");
        let closed = timeout(MAX_CONNECTION_TIME / 2, response(idle.remove(0)));
        assert_eq!(closed.await.unwrap(), "");
    }
}
