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

/// A router that takes longer to answer hangs. A complete update with thousands of keys takes about a second.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection. It cannot be used after an error.
pub(super) struct Link(pub(super) UnixStream);

impl Link {
    pub(super) async fn connect(dir: &Path, name: &str) -> io::Result<Link> {
        let dir = File::open(dir)?;
        UnixStream::connect(short_path(&dir, name)).await.map(Link)
    }

    async fn call(
        &mut self,
        kind: u8,
        content: &[u8],
        descriptors: &[BorrowedFd<'_>],
    ) -> io::Result<Frame> {
        let exchange = async {
            frame::send(&mut self.0, kind, content, descriptors).await?;
            frame::receive(&mut self.0, MAX_ANSWER_BYTES).await
        };
        let Ok(answer) = tokio::time::timeout(ANSWER_TIMEOUT, exchange).await else {
            let text = format!("it has not answered for {} s", ANSWER_TIMEOUT.as_secs());
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        };
        let answer = answer?;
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

    /// Returns once the update is in force, with what the router cannot use.
    pub(super) async fn update(&mut self, update: &RouterUpdate) -> io::Result<Vec<String>> {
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
        for it in &mut counters {
            (it.service, it.route) = (untrusted(&it.service), untrusted(&it.route));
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
            frame::receive(&mut theirs, 1024).await.unwrap();
            frame::send(&mut theirs, kind, content, &[]).await.unwrap();
        };
        let (mut link, update) = (Link(ours), RouterUpdate::default());
        tokio::join!(link.update(&update), router).0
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
