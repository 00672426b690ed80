//! HTTP requests at a fixed rate from inside a container. Each resolves the service, connects, and is not retried.

use std::fs::File;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, setns};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::lab::wait;

/// 200 requests a second.
const INTERVAL: Duration = Duration::from_millis(5);
/// Shorter than TCP's first retransmission, so that a lost SYN always counts as a failure.
const TIMEOUT: Duration = Duration::from_millis(900);
const CONTAINER_DNS: &str = "127.0.0.11:53";
/// The largest answer of DNS over UDP, and far more than the page with its headers.
const MAX_ANSWER_BYTES: usize = 512;

/// The hostname of the container that answered, or `None` for a failure.
type Answer = Option<String>;

/// Sends requests until it is dropped. One that hangs does not delay the next.
pub(super) struct Requests {
    _runtime: Runtime,
    answers: Arc<Mutex<Vec<Arc<OnceLock<Answer>>>>>,
}

impl Requests {
    pub(super) fn start(namespace: File, service: &'static str) -> Result<Requests> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .on_thread_start(move || setns(&namespace, CloneFlags::CLONE_NEWNET).expect("setns"))
            .enable_all()
            .build()?;
        let answers = Arc::new(Mutex::new(Vec::new()));
        let all = answers.clone();
        runtime.spawn(async move {
            let mut ticks = tokio::time::interval(INTERVAL);
            loop {
                ticks.tick().await;
                let answer = Arc::new(OnceLock::new());
                all.lock().expect("no client panics").push(answer.clone());
                tokio::spawn(async move { answer.set(request(service).await.ok()) });
            }
        });
        Ok(Requests {
            _runtime: runtime,
            answers,
        })
    }

    pub(super) fn sent(&self) -> usize {
        self.answers.lock().expect("no client panics").len()
    }

    /// Waits for the end of the requests that were sent so far, from the one with this number on.
    pub(super) fn answers_from(&self, first: usize) -> Result<Vec<Answer>> {
        let sent = self.answers.lock().expect("no client panics")[first..].to_vec();
        wait("the requests have ended", || {
            let answers = sent.iter().map(|answer| answer.get().cloned());
            answers.collect::<Option<_>>().context("some have not")
        })
    }
}

async fn request(service: &str) -> Result<String> {
    let address = timeout(TIMEOUT, resolve(service)).await??;
    timeout(TIMEOUT, get_hostname(address)).await?
}

/// Returns the last address of the answer, whose order both engines vary.
async fn resolve(name: &str) -> Result<Ipv4Addr> {
    /// ID 1, recursion desired, one question (RFC 1035, 4.1.1).
    const HEADER: [u8; 12] = [0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    /// The end of the name, type A, class IN.
    const OF_ADDRESSES: [u8; 5] = [0, 0, 1, 0, 1];
    let length = [u8::try_from(name.len())?];
    let query = [&HEADER[..], &length, name.as_bytes(), &OF_ADDRESSES].concat();
    let socket = UdpSocket::bind("127.0.0.1:0").await?;
    socket.send_to(&query, CONTAINER_DNS).await?;
    let mut buffer = [0; MAX_ANSWER_BYTES];
    let received = socket.recv(&mut buffer).await?;
    let reply = &buffer[..received];
    // The counts of answers, and of the records that would follow them.
    let counts = reply.get(6..HEADER.len()).context("a short answer")?;
    ensure!(
        counts[..2] != [0, 0] && counts[2..] == [0; 4],
        "{name} does not resolve"
    );
    Ok(Ipv4Addr::from(
        *reply.last_chunk::<4>().context("a short answer")?,
    ))
}

async fn get_hostname(address: Ipv4Addr) -> Result<String> {
    let mut stream = TcpStream::connect((address, 80)).await?;
    stream.write_all(b"GET /hostname HTTP/1.0\r\n\r\n").await?;
    let mut reply = String::new();
    stream
        .take(MAX_ANSWER_BYTES as u64)
        .read_to_string(&mut reply)
        .await?;
    let (head, body) = reply.split_once("\r\n\r\n").context("no body")?;
    ensure!(
        head.split(' ').nth(1) == Some("200") && body.ends_with('\n'),
        "{reply}"
    );
    Ok(body.trim().to_owned())
}
