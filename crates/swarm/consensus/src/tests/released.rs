//! Replays the logs and snapshots that released versions have stored, and compares each state with a recorded one.
//!
//! A manager that restarts replays its log. If it applied an old entry by newer rules, its state would differ from that
//! of its peers.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use openraft::EntryPayload;
use store::Store;
use wire::log::{decode_entry, decode_snapshot, encode_snapshot};

use crate::config::SEGMENT_BYTES;

const RECORD: &str = "STARLING_REWRITE=1 scripts/check consensus released";

fn data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../cluster-tests/data")
}

fn versions() -> Vec<String> {
    let list = fs::read_to_string(data().join("releases.txt")).unwrap();
    let versions = list.lines().filter_map(|line| line.split(' ').next());
    versions.map(String::from).collect()
}

/// A hash of the state as a snapshot has it. That encoding outlasts changes of the model.
fn digest(store: &Store) -> String {
    let hash = ring::digest::digest(&ring::digest::SHA256, &encode_snapshot(&store.snapshot()));
    let start = hash.as_ref().first_chunk().unwrap();
    format!("{:016x}", u64::from_be_bytes(*start))
}

/// A line for each entry of the log in this archive: its index, the log's format, the refused proposals, and the state.
async fn replay(archive: &Path, raft: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xf"]).arg(archive);
    let unpacked = tar.arg("-C").arg(dir.path()).arg(raft).status().unwrap();
    assert!(unpacked.success(), "{}", archive.display());
    let raft = dir.path().join(raft);
    let opened = crate::open::open(&raft, 0, None, SEGMENT_BYTES, Arc::new(|_| Ok(()))).unwrap();
    let (purged, last) = opened.wal.ends();
    assert_eq!(purged, None, "the log begins with its first entry");
    let end = last.unwrap().index + 1;
    let entries = opened.wal.read(0, end, usize::MAX).await.unwrap();
    assert_eq!(entries.len() as u64, end);

    let (mut store, mut lines) = (Store::new(), String::new());
    for entry in entries {
        let (index, EntryPayload::Normal(proposal)) = (entry.log_id.index, entry.payload) else {
            continue;
        };
        let applied = store.apply(index, &decode_entry(&proposal.data).unwrap().proposals);
        let refused = applied.outcomes.iter().filter(|it| it.is_err()).count();
        let (format, state) = (store.format(), digest(&store));
        writeln!(lines, "{index} {format} {refused} {state}").unwrap();
    }
    assert!(store.cluster().is_some(), "{}", archive.display());
    lines
}

/// Compares `lines` with their recording. One that exists is never rewritten: it says what its release has computed.
fn compare(name: &str, lines: &str) {
    let path = data().join(format!("states/{name}.txt"));
    if std::env::var_os("STARLING_REWRITE").is_some() && !fs::exists(&path).unwrap() {
        fs::create_dir_all(data().join("states")).unwrap();
        fs::write(&path, lines).unwrap();
    }
    let recorded = fs::read_to_string(&path);
    let recorded = recorded.unwrap_or_else(|error| panic!("{name}: {error}; run {RECORD}"));
    for (now, then) in lines.lines().zip(recorded.lines()) {
        assert_eq!(now, then, "{name}: the first entry with another result");
    }
    assert_eq!(lines.lines().count(), recorded.lines().count(), "{name}");
}

#[tokio::test]
async fn each_released_log_replays_to_the_recorded_states() {
    for version in versions() {
        let plain = data().join(format!("{version}.tar.gz"));
        compare(&version, &replay(&plain, "swarm/raft").await);
        let protected = data().join(format!("{version}.protected-m1.tar.gz"));
        if fs::exists(&protected).unwrap() {
            let lines = replay(&protected, "swarm/raft").await;
            compare(&format!("{version}.protected"), &lines);
        }
        let used = data().join(format!("used/{version}/data.tar.xz"));
        if fs::exists(&used).unwrap() {
            let lines = replay(&used, "data/swarm/raft").await;
            compare(&format!("{version}.used"), &lines);
        }
    }
}

/// No recorded log is long enough for a snapshot of its own, but each backup has one.
#[test]
fn each_released_snapshot_restores_the_recorded_state() {
    let used = |version: &str, file: &str| data().join(format!("used/{version}/{file}"));
    let mut versions = versions();
    versions.retain(|version| fs::exists(used(version, "backup.age")).unwrap());
    assert!(!versions.is_empty());
    for version in versions {
        let passphrase = fs::read_to_string(used(&version, "passphrase")).unwrap();
        let key = backup::Key::passphrase(passphrase.trim_end().to_owned());
        let file = fs::read(used(&version, "backup.age")).unwrap();
        let archive = key.decrypt(&file).unwrap();
        let snapshot = decode_snapshot(backup::Archive::decode(&archive).unwrap().state);
        let store = Store::restore(snapshot.unwrap());
        let line = format!(
            "{} {} 0 {}\n",
            store.index(),
            store.format(),
            digest(&store)
        );
        compare(&format!("{version}.backup"), &line);
    }
}
