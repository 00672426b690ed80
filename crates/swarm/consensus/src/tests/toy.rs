//! A state machine that records the applied entries and panics if they arrive out of order.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::machine::{Restored, SnapshotEncoder, StateMachine};
use crate::{Connector, Member};

/// Entries with their indexes.
pub(super) type Entries = Vec<(u64, Vec<u8>)>;

/// A snapshot with this entry takes [`RESTORE_DELAY`] to restore.
pub(super) const SLOW: &[u8] = b"slow to restore";
pub(super) const RESTORE_DELAY: Duration = Duration::from_secs(1);

/// Remembers every entry.
#[derive(Default)]
pub(super) struct RecordingMachine {
    entries: Arc<Mutex<Arc<Entries>>>,
    /// A slow snapshot is being restored.
    pub(super) restoring: AtomicBool,
    members: Mutex<Vec<Member>>,
}

impl RecordingMachine {
    pub(super) fn entries(&self) -> Arc<Entries> {
        Arc::clone(&self.entries.lock().expect("lock"))
    }

    pub(super) fn contains(&self, entry: &[u8]) -> bool {
        self.entries().iter().any(|(_, held)| held == entry)
    }

    pub(super) fn members(&self) -> Vec<Member> {
        self.members.lock().expect("lock").clone()
    }
}

impl StateMachine for RecordingMachine {
    /// Replies with the number of entries so far.
    fn apply(&self, index: u64, entry: &[u8]) -> Vec<u8> {
        let mut entries = self.entries.lock().expect("lock");
        assert!(
            entries.last().is_none_or(|(last, _)| *last < index),
            "entry {index} is out of order"
        );
        let entries = Arc::make_mut(&mut entries);
        entries.push((index, entry.to_vec()));
        (entries.len() as u64).to_be_bytes().to_vec()
    }

    fn snapshot(&self) -> SnapshotEncoder {
        let entries = self.entries();
        Box::new(move || {
            let mut out = Vec::new();
            for (index, entry) in entries.iter() {
                out.extend(index.to_be_bytes());
                out.extend((entry.len() as u64).to_be_bytes());
                out.extend(entry);
            }
            Ok(out)
        })
    }

    fn restore(&self, index: u64, mut snapshot: &[u8]) -> io::Result<Restored> {
        let mut entries = Vec::new();
        while let Some((head, rest)) = snapshot.split_at_checked(16) {
            let number = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().expect("eight bytes"));
            let (entry, rest) = rest
                .split_at_checked(number(&head[8..]) as usize)
                .ok_or(io::ErrorKind::UnexpectedEof)?;
            entries.push((number(&head[..8]), entry.to_vec()));
            snapshot = rest;
        }
        assert!(
            entries.last().is_none_or(|(last, _)| *last <= index),
            "the snapshot reaches beyond its index"
        );
        if entries.iter().any(|(_, entry)| entry == SLOW) {
            self.restoring.store(true, Ordering::SeqCst);
            std::thread::sleep(RESTORE_DELAY);
            self.restoring.store(false, Ordering::SeqCst);
        }
        let state = Arc::clone(&self.entries);
        Ok(Box::new(move || {
            *state.lock().expect("lock") = Arc::new(entries);
        }))
    }

    fn members_changed(&self, members: &[Member]) {
        *self.members.lock().expect("lock") = members.to_vec();
    }
}

/// Connects without TLS; through the proxies of [`Links`](super::links::Links) where there are any.
pub(super) struct PlainConnector {
    pub(super) me: u64,
    pub(super) links: Option<Arc<super::links::Links>>,
}

#[async_trait::async_trait]
impl Connector for PlainConnector {
    async fn channel(&self, member: &Member) -> io::Result<tonic::transport::Channel> {
        let addr = match &self.links {
            Some(links) => links.route(self.me, member.raft_id, &member.addr)?,
            None => member.addr.clone(),
        };
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{addr}"))
            .map_err(io::Error::other)?;
        endpoint
            .tcp_nodelay(true)
            .connect()
            .await
            .map_err(io::Error::other)
    }
}
