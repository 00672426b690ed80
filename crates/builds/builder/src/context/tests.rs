//! Tests which files of a client's directory are fetched, and which are kept.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Mutex;

use async_trait::async_trait;
use bytes::Bytes;
use images::tarball::Entry;

use super::*;
use crate::progress::Progress;

/// A fake client: files with their contents and the nanoseconds of their mtimes.
#[derive(Clone, Default)]
struct Client {
    key: &'static str,
    files: BTreeMap<String, (String, u32)>,
    requested: Arc<Mutex<Vec<String>>>,
    pieces: VecDeque<(usize, Bytes)>,
    disconnects: bool,
}

#[async_trait]
impl ClientDirectory for Client {
    fn key(&self) -> String {
        self.key.into()
    }

    async fn open(&self, selection: &Selection) -> io::Result<Box<dyn Transfer>> {
        let mut transfer = self.clone();
        transfer
            .files
            .retain(|name, _| selection.follow.is_empty() || selection.follow.contains(name));
        Ok(Box::new(transfer))
    }
}

#[async_trait]
impl Transfer for Client {
    async fn list(&mut self) -> io::Result<Vec<Offered>> {
        let entries = self.files.iter().map(|(name, (text, time))| Entry {
            size: text.len() as u64,
            mtime: (1, *time),
            ..Node::new(name.as_bytes(), EntryKind::File, 0o644).entry
        });
        Ok(entries.map(|entry| Offered { entry, stamp: 0 }).collect())
    }

    fn request(&mut self, files: Vec<usize>) {
        for at in files {
            let (name, (text, _)) = self.files.iter().nth(at).unwrap();
            self.requested.lock().unwrap().push(name.clone());
            let (first, rest) = text.split_at(1);
            self.pieces.push_front((at, first.to_owned().into()));
            self.pieces
                .extend([(at, rest.to_owned().into()), (at, Bytes::new())]);
        }
        if self.disconnects {
            self.pieces.pop_back();
        }
    }

    async fn next(&mut self) -> io::Result<(usize, Bytes)> {
        Ok(self.pieces.pop_front().ok_or(io::ErrorKind::BrokenPipe)?)
    }

    async fn finish(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Fixture {
    client: Client,
    contexts: Contexts,
    _directory: tempfile::TempDir,
}

impl Fixture {
    fn new(key: &'static str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self {
            client: Client {
                key,
                ..Client::default()
            },
            contexts: Contexts::open(directory.path()).unwrap(),
            _directory: directory,
        }
    }

    fn save(&mut self, name: &str, text: &str, time: u32) {
        self.client.files.insert(name.into(), (text.into(), time));
    }

    async fn load(&self, path: &str) -> Result<Context> {
        let opened = OpenContext::Directory(self.contexts.clone(), Box::new(self.client.clone()));
        let (paths, vertex) = (BTreeSet::from([path.into()]), Progress::new(drop).start(""));
        opened
            .load(&paths, &Patterns::default(), "", false, &vertex)
            .await
    }

    /// Returns the files that a build fetches, and checks that it sees the client's current contents.
    async fn fetched(&self, path: &str) -> String {
        self.client.requested.lock().unwrap().clear();
        let context = self.load(path).await.unwrap();
        let files = self
            .client
            .files
            .iter()
            .filter(|(name, _)| path == "." || *name == path);
        assert_eq!(context.0.nodes().count(), files.clone().count());
        for (name, (text, _)) in files {
            assert!(
                context.text(name).unwrap().unwrap() == text.as_bytes(),
                "{name}"
            );
        }
        self.client.requested.lock().unwrap().join(" ")
    }
}

#[tokio::test]
async fn only_changed_files_are_fetched_regardless_of_builds_in_between() {
    let mut fixture = Fixture::new("starling:a");
    fixture.save("a", "one", 1);
    fixture.save("b", &"large".repeat(60_000), 1);
    assert_eq!(fixture.fetched("a").await, "a");
    assert_eq!(fixture.fetched(".").await, "b");
    assert_eq!(fixture.fetched("a").await, "");
    let running = fixture.load(".").await.unwrap();
    fixture.save("a", "two", 2);
    assert_eq!(fixture.fetched(".").await, "a");
    fixture.client.files.remove("a");
    assert_eq!(fixture.fetched(".").await, "");
    assert_eq!(running.text("a").unwrap().unwrap(), b"one");
}

#[tokio::test]
async fn unreliable_size_and_mtime_are_not_trusted() {
    for (key, time) in [("starling:a", 0), ("app", 1), ("", 1)] {
        let mut fixture = Fixture::new(key);
        for text in ["one", "two"] {
            fixture.save("version", text, time);
            assert_eq!(fixture.fetched(".").await, "version");
        }
    }
}

#[tokio::test]
async fn a_failed_transfer_corrupts_nothing() {
    let mut fixture = Fixture::new("starling:a");
    fixture.save("a", "one", 1);
    fixture.fetched(".").await;
    fixture.save("b", "two", 1);
    fixture.client.disconnects = true;
    assert!(fixture.load(".").await.is_err());
    fixture.client.disconnects = false;
    assert_eq!(fixture.fetched(".").await, "b");
}

#[tokio::test]
async fn outdated_data_is_removed_and_prune_spares_what_is_in_use() {
    let mut fixture = Fixture::new("starling:a");
    fixture.save("a", "one", 1);
    fixture.save("b", &"x".repeat(1000), 1);
    fixture.fetched(".").await;
    assert_eq!(fixture.contexts.records()[0].size, 1003);
    fixture.save("b", "xx", 2);
    let running = fixture.load(".").await.unwrap();
    let record = fixture.contexts.records().remove(0);
    assert_eq!((record.size, record.in_use, record.uses), (5, true, 2));
    assert!(!fixture.contexts.remove(&record.id).unwrap());
    drop(running);
    assert!(fixture.contexts.remove(&record.id).unwrap());
    assert_eq!(fixture.fetched(".").await, "a b");
}

#[tokio::test]
async fn names_at_invalid_locations_are_refused() {
    for name in ["..", "../a", "/a", "a/b", ""] {
        let mut fixture = Fixture::new("");
        fixture.save(name, "one", 1);
        let error = fixture.load(".").await.err().unwrap();
        assert!(
            error.message.ends_with("at an invalid location"),
            "{name}: {error}"
        );
    }
}

#[test]
fn a_text_stream_is_a_dockerfile_and_a_zip_is_refused() {
    let fixture = Fixture::new("");
    let read =
        |bytes: &[u8]| Context::of_stream(bytes, &fixture.contexts.scratch, &Cancel::default());
    for text in [
        &b"FROM a\r\n# \xe4\n"[..],
        b"\xff\xfeF\0R\0",
        b"\xef\xbb\xbfFROM\ta",
    ] {
        assert_eq!(read(text).unwrap().text(DOCKERFILE).unwrap().unwrap(), text);
    }
    assert!(
        read(b"PK\x03\x04")
            .err()
            .unwrap()
            .message
            .contains("it is a zip archive")
    );
}
