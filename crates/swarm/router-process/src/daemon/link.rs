//! The daemon's connection to one router. A router parses what strangers send, so its answers are not trusted.

use super::untrusted;
use crate::frame::{self, Frame, invalid};
use crate::listeners::{Listeners, PORTS};
use crate::protocol::{self, Hello, MAX_ANSWER_BYTES, Setup, decode, encode, short_path};
use model::routing::{RouteCounters, RouterUpdate};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::Instant;

/// A router counts as hanging if it neither answers nor reports progress for this long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// A request gets one second beyond [`ANSWER_TIMEOUT`] for each such number of bytes, because a router reports no progress
/// while it receives and decodes them.
const BYTES_PER_SECOND: usize = 1 << 20;
/// How long reports of progress can put off an answer. A router that an attacker controls could send them for ever.
const MAX_WORK: Duration = Duration::from_secs(600);

/// A connection. It cannot be used after an error.
pub(super) struct Link {
    pub(super) stream: UnixStream,
    /// Whether the router was asked to report progress.
    has_asked: bool,
}

/// Fails unless `exchange` ends within `limit`.
async fn within(
    limit: Duration,
    exchange: impl Future<Output = io::Result<Frame>>,
) -> io::Result<Frame> {
    tokio::time::timeout(limit, exchange)
        .await
        .unwrap_or_else(|_| {
            let text = format!("it has not answered for {} s", limit.as_secs());
            Err(io::Error::new(io::ErrorKind::TimedOut, text))
        })
}

impl Link {
    fn new(stream: UnixStream) -> Link {
        Link {
            stream,
            has_asked: false,
        }
    }

    pub(super) async fn connect(dir: &Path, name: &str) -> io::Result<Link> {
        let dir = File::open(dir)?;
        UnixStream::connect(short_path(&dir, name))
            .await
            .map(Link::new)
    }

    /// Sends a request, and returns its answer, even if that is a refusal.
    async fn exchange(
        &mut self,
        kind: u8,
        content: &[u8],
        descriptors: &[BorrowedFd<'_>],
    ) -> io::Result<Frame> {
        let (stream, started) = (&mut self.stream, Instant::now());
        let for_size = Duration::from_secs((content.len() / BYTES_PER_SECOND) as u64);
        let first = async {
            frame::send(stream, kind, content, descriptors).await?;
            frame::receive(stream, MAX_ANSWER_BYTES).await
        };
        let mut answer = within(ANSWER_TIMEOUT + for_size, first).await?;
        while answer.kind == protocol::WORKING {
            if started.elapsed() > MAX_WORK {
                let text = format!("it has not finished in {} s", MAX_WORK.as_secs());
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            answer = within(ANSWER_TIMEOUT, frame::receive(stream, MAX_ANSWER_BYTES)).await?;
        }
        Ok(answer)
    }

    async fn call(
        &mut self,
        kind: u8,
        content: &[u8],
        descriptors: &[BorrowedFd<'_>],
    ) -> io::Result<Frame> {
        let answer = self.exchange(kind, content, descriptors).await?;
        match answer.kind {
            protocol::DONE => Ok(answer),
            _ => Err(io::Error::other(untrusted(&String::from_utf8_lossy(
                &answer.content,
            )))),
        }
    }

    pub(super) async fn set_up(
        &mut self,
        listeners: &Listeners,
        log: Option<&[File; 2]>,
        absence_limit: Duration,
    ) -> io::Result<()> {
        let mut descriptors = listeners.descriptors();
        let setup = encode(&Setup {
            listeners: descriptors.len(),
            absence_limit,
        });
        descriptors.extend(log.into_iter().flatten().map(AsFd::as_fd));
        let done = self.call(protocol::SETUP, &setup, &descriptors);
        done.await.map(drop)
    }

    pub(super) async fn hello(&mut self, absence_limit: Duration) -> io::Result<Hello> {
        let limit = encode(&absence_limit);
        decode(&self.call(protocol::HELLO, &limit, &[]).await?.content)
    }

    pub(super) async fn listeners(&mut self) -> io::Result<Listeners> {
        let answer = self.call(protocol::LISTENERS, &[], &[]).await?;
        Listeners::received(answer.descriptors, &PORTS)
    }

    /// Sends an update, and waits until it is in force. Returns the descriptions of the items that the router cannot use.
    pub(super) async fn update(&mut self, update: &RouterUpdate) -> io::Result<Vec<String>> {
        if !std::mem::replace(&mut self.has_asked, true) {
            self.exchange(protocol::REPORT_PROGRESS, &[], &[]).await?;
        }
        let content = wire::routing::encode_update(update);
        let answer = self.call(protocol::UPDATE, &content, &[]).await?;
        let unusable: Vec<String> = decode(&answer.content)?;
        let unusable = unusable.iter().take(crate::MAX_UNUSABLE);
        Ok(unusable.map(|text| untrusted(text)).collect())
    }

    pub(super) async fn counters(&mut self) -> io::Result<Vec<RouteCounters>> {
        let answer = self.call(protocol::COUNTERS, &[], &[]).await?;
        let counters = wire::routing::decode_counters(&answer.content);
        let mut counters = counters.map_err(|_| invalid("its counters are malformed"))?;
        counters.truncate(crate::MAX_COUNTED_ROUTES);
        for counted in &mut counters {
            (counted.service, counted.route) =
                (untrusted(&counted.service), untrusted(&counted.route));
        }
        Ok(counters)
    }

    pub(super) async fn drain(&mut self, limit: Duration) -> io::Result<()> {
        let limit = encode(&limit);
        self.call(protocol::DRAIN, &limit, &[]).await.map(drop)
    }

    pub(super) async fn exit(&mut self) -> io::Result<()> {
        self.call(protocol::EXIT, &[], &[]).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn answered_with(kind: u8, content: &[u8]) -> io::Result<Vec<String>> {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let router = async {
            // As a router of 0.4.0 does.
            frame::receive(&mut theirs, 0).await.unwrap();
            frame::send(&mut theirs, protocol::FAILED, b"unknown", &[])
                .await
                .unwrap();
            frame::receive(&mut theirs, 1024).await.unwrap();
            frame::send(&mut theirs, kind, content, &[]).await.unwrap();
        };
        let (mut link, update) = (Link::new(ours), RouterUpdate::default());
        tokio::join!(link.update(&update), router).0
    }

    /// Waits for a router whose work takes `seconds`, and whose `steps` follow from the seconds so far. With `None` a
    /// thread hangs. Returns whether the router is kept, and after how many seconds that is known.
    async fn wait_for(seconds: u64, steps: fn(u64) -> Option<u64>) -> (bool, u64) {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let (mut link, started) = (Link::new(ours), Instant::now());
        let router = async {
            frame::receive(&mut theirs, 0).await.unwrap();
            let steps = async || match steps(started.elapsed().as_secs()) {
                None => std::future::pending().await,
                steps => steps,
            };
            let work = tokio::time::sleep(Duration::from_secs(seconds));
            crate::child::progress::report(&mut theirs, steps, work).await;
            frame::send(&mut theirs, protocol::DONE, &[], &[])
                .await
                .unwrap();
            std::future::pending().await
        };
        // A paused clock jumps to the next timer while a frame is on its way.
        let clock = async {
            loop {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            answer = link.call(protocol::UPDATE, &[], &[]) => (answer.is_ok(), started.elapsed().as_secs()),
            () = router => unreachable!(),
            () = clock => unreachable!(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_update_may_go_on_while_it_advances_and_the_router_serves() {
        assert_eq!(wait_for(95, Some).await, (true, 95));
        assert_eq!(wait_for(95, |_| None).await, (false, 10));
        let hangs_later = |now| Some(now).filter(|it| *it <= 20);
        assert_eq!(wait_for(95, hangs_later).await, (false, 30));
        assert_eq!(wait_for(95, |now| Some(now.min(20))).await, (false, 30));
        let (is_kept, waited) = wait_for(9999, Some).await;
        assert!(
            !is_kept && waited.abs_diff(MAX_WORK.as_secs()) <= 1,
            "{waited}"
        );
    }

    #[test]
    fn the_counters_of_the_longest_routes_fit_an_answer() {
        let mut longest = RouteCounters {
            service: "s".repeat(63),
            route: "r".repeat(253 + 1024),
            latency_micros: u64::MAX,
            ..RouteCounters::default()
        };
        longest.responses.fill(u64::MAX);
        longest.latency.fill(u64::MAX);
        let all = vec![longest; crate::MAX_COUNTED_ROUTES];
        assert!(wire::routing::encode_counters(&all).len() <= MAX_ANSWER_BYTES);
    }

    #[tokio::test]
    async fn answers_are_limited_and_made_printable() {
        let texts = vec![format!("\x1b\n{}", "é".repeat(2000)); 100];
        let unusable = answered_with(protocol::DONE, &encode(&texts))
            .await
            .unwrap();
        assert_eq!(unusable.len(), crate::MAX_UNUSABLE);
        assert!(unusable[0].starts_with("? é") && unusable[0].len() < texts[0].len());
        let failed = answered_with(protocol::FAILED, b"no\x07")
            .await
            .unwrap_err();
        assert_eq!(failed.to_string(), "no?");
        let malformed = answered_with(protocol::DONE, b"{").await.unwrap_err();
        assert_eq!(malformed.kind(), io::ErrorKind::InvalidData);
    }
}
