//! The calls, with this test program as their child.

mod bucket;
mod cold;
mod damage;
mod extremes;
mod faults;
mod kept;
mod restic;
mod tracked;
mod whole;

use crate::*;
use images::tarball::{self, Entry, EntryKind};
use model::volume::backup::{Access, Destination, KeyBytes, Location};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[test]
#[ignore = "the other tests start it as their child"]
fn child() {
    isolation::abort_by_default();
    main();
}

/// A volume and its repository.
struct Fixture {
    dir: TempDir,
    volume: PathBuf,
    destination: Destination,
    access: Access,
}

impl Fixture {
    fn new() -> Fixture {
        Fixture::at(|dir| Location {
            destination: dir.display().to_string(),
            s3: None,
        })
    }

    fn at(location: impl FnOnce(&Path) -> Location) -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let volume = dir.path().join("volume");
        fs::create_dir(&volume).unwrap();
        fs::write(dir.path().join(".salt"), [1; 64]).unwrap();
        let destination = Destination {
            location: location(dir.path()),
            salt: vec![1; 64],
            key: KeyBytes(vec![2; 64]),
            ..Destination::default()
        };
        Fixture {
            access: backup::repository_access(&destination, "data"),
            dir,
            volume,
            destination,
        }
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.volume.join(name), content).unwrap();
    }

    async fn back_up(&self) -> Result<Backup> {
        self.back_up_with(None, Duration::ZERO).await
    }

    async fn back_up_with(&self, live: Option<PathBuf>, later: Duration) -> Result<Backup> {
        let source = Source::Directory {
            cold: None,
            partial: None,
            shortcut: None,
            max_shrink: 50,
            snapshot: self.volume.clone(),
            live,
            verify: Box::pin(async { Ok(()) }),
        };
        back_up(self.access.clone(), source, description(later), quiet()).await
    }

    async fn list(&self) -> Result<Vec<Backup>> {
        list(self.access.clone()).await
    }

    async fn check(&self) -> Result<()> {
        check(self.access.clone(), true, quiet()).await
    }

    async fn forget(&self, backups: &[&Backup]) -> Result<()> {
        let ids = backups.iter().map(|it| it.id.clone()).collect();
        forget(self.access.clone(), ids, quiet()).await
    }

    async fn bytes(&self, backup: &Backup) -> Result<Vec<u8>> {
        let (mut bytes, id) = (Vec::new(), backup.id.clone());
        let mut reader = read(self.access.clone(), id).await?;
        let read = reader.read_to_end(&mut bytes).await;
        read.map(|_| bytes).map_err(|it| it.downcast().unwrap())
    }

    /// The members of a backup as `volume import` reads them, with their stored data.
    async fn members(&self, backup: &Backup) -> BTreeMap<Vec<u8>, (Entry, Vec<u8>)> {
        let bytes = self.bytes(backup).await.unwrap();
        let (mut tar, mut members) = (tarball::open(&bytes[..]).unwrap(), BTreeMap::new());
        while let Some(entry) = tar.next_entry().unwrap() {
            let mut data = Vec::new();
            tar.read_to_end(&mut data).unwrap();
            members.insert(entry.name.clone(), (entry, data));
        }
        tar.finish().unwrap();
        members
    }

    async fn content(&self, backup: &Backup, name: &str) -> Vec<u8> {
        let mut members = self.members(backup).await;
        members.remove(format!("./{name}").as_bytes()).unwrap().1
    }

    /// The files of a repository in a directory, below one of its folders.
    fn stored(&self, folder: &str) -> Vec<PathBuf> {
        let root = Path::new(&self.access.location.destination).join("data");
        let (mut pending, mut files) = (vec![root.join(folder)], Vec::new());
        while let Some(path) = pending.pop() {
            match path.read_dir() {
                Ok(entries) => pending.extend(entries.map(|it| it.unwrap().path())),
                Err(_) => {
                    files.extend(path.metadata().is_ok_and(|it| it.is_file()).then_some(path))
                }
            }
        }
        files
    }

    /// Begins the backup of a stream, and returns once it holds its lock.
    async fn begin_stream(
        &self,
    ) -> (
        tokio::task::JoinHandle<Result<Backup>>,
        tokio::io::DuplexStream,
    ) {
        let (mut writer, data) = tokio::io::duplex(1 << 16);
        let source = Source::Stream {
            name: "stream".into(),
            data: Box::new(data),
        };
        let begun = back_up(
            self.access.clone(),
            source,
            description(Duration::ZERO),
            quiet(),
        );
        let running = tokio::spawn(begun);
        // More than the socket holds, so the child has begun to read.
        writer.write_all(&vec![0; 2 << 20]).await.unwrap();
        (running, writer)
    }
}

fn quiet() -> OnProgress {
    Arc::new(drop)
}

fn description(later: Duration) -> Description {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    Description {
        at: Timestamp::default() + now + later,
        host: "host".into(),
        lineage: "mark".into(),
        follows: vec!["earlier".into(), "first".into()],
        swarm: "swarm".into(),
        run: "run".into(),
        taken_with: vec!["uploads".into()],
        idle: Some(("before".into(), 7)),
        labels: [("a".into(), "b,c".into())].into(),
    }
}

/// Bytes that do not compress.
fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

fn kind<T>(result: Result<T>) -> Option<ErrorKind> {
    result.err().map(|error| error.kind)
}

#[tokio::test]
async fn a_backup_is_listed_as_it_was_described_and_stored_privately() {
    use std::os::unix::fs::PermissionsExt;
    let it = Fixture::new();
    assert_eq!(kind(it.list().await), Some(ErrorKind::NoRepository));
    it.write("one", "content");
    let (seen, progress) = std::sync::mpsc::channel();
    let source = Source::Directory {
        cold: None,
        partial: None,
        shortcut: None,
        max_shrink: 50,
        snapshot: it.volume.clone(),
        live: None,
        verify: Box::pin(async { Ok(()) }),
    };
    let (described, report) = (description(Duration::ZERO), move |it| {
        seen.send(it).unwrap()
    });
    let first = back_up(
        it.access.clone(),
        source,
        described.clone(),
        Arc::new(report),
    );
    let first = first.await.unwrap();
    assert_eq!((&first.description, first.bytes), (&described, 7));
    let last = progress.try_iter().last().unwrap();
    assert_eq!((last.bytes, last.total), (7, 7));
    let second = it.back_up().await.unwrap();
    assert_eq!(it.list().await.unwrap(), [first.clone(), second.clone()]);
    for file in it.stored("") {
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&file), mode(file.parent().unwrap())), (0o600, 0o700));
    }
    it.forget(&[&first]).await.unwrap();
    assert_eq!(kind(it.bytes(&first).await), Some(ErrorKind::NoBackup));
    assert_eq!(it.content(&second, "one").await, b"content");
    assert_eq!(it.stored("locks"), [] as [PathBuf; 0]);
}

#[tokio::test]
async fn the_key_of_one_volume_does_not_open_another() {
    let mut it = Fixture::new();
    let made = it.back_up().await.unwrap();
    let before = it.stored("").len();
    it.access = backup::repository_access(&it.destination, "other");
    it.access.name = "data".into();
    assert_eq!(kind(it.list().await), Some(ErrorKind::WrongKey));
    assert_eq!(kind(it.bytes(&made).await), Some(ErrorKind::WrongKey));
    assert_eq!(kind(it.back_up().await), Some(ErrorKind::WrongKey));
    let lifted = hold(it.access.clone(), vec![made.id.clone()], false).await;
    assert_eq!(kind(lifted), Some(ErrorKind::WrongKey));
    let passed = pass_over(it.access.clone(), vec![made.id]).await;
    assert_eq!(kind(passed), Some(ErrorKind::WrongKey));
    assert_eq!(it.stored("").len(), before);
    it.access.name = "../data".into();
    assert_eq!(kind(it.list().await), Some(ErrorKind::Other));
}

#[tokio::test]
async fn a_file_is_skipped_only_if_the_volume_proves_that_it_is_unchanged() {
    let it = Fixture::new();
    let live = it.dir.path().join("live");
    fs::create_dir(&live).unwrap();
    // Size and modification time stay the same throughout.
    let put = |dir: &Path, content: &str| {
        fs::write(dir.join("file"), content).unwrap();
        File::open(dir.join("file"))
            .unwrap()
            .set_modified(UNIX_EPOCH)
            .unwrap();
    };
    let stored = async |later| {
        let made = it.back_up_with(Some(live.clone()), later).await.unwrap();
        String::from_utf8(it.content(&made, "file").await).unwrap()
    };
    put(&live, "a");
    for content in ["a", "b"] {
        // The volume's file has just changed, so a mapping may still be writing to it.
        put(&it.volume, content);
        assert_eq!(stored(Duration::ZERO).await, content);
    }
    let hour = Duration::from_secs(3600);
    put(&it.volume, "c");
    assert_eq!(stored(hour).await, "c");
    put(&it.volume, "d");
    let is_skipped = rooted::has_reliable_times(File::open(&live).unwrap()).unwrap();
    assert_eq!(stored(hour).await, if is_skipped { "c" } else { "d" });
    put(&live, "e");
    put(&it.volume, "e");
    assert_eq!(stored(hour).await, "e");
}

#[tokio::test]
async fn a_stream_comes_back_as_it_was_unless_it_broke_off() {
    let it = Fixture::new();
    let store = |data| {
        let name = "sha256:a/b".into();
        let source = Source::Stream { name, data };
        back_up(
            it.access.clone(),
            source,
            description(Duration::ZERO),
            quiet(),
        )
    };
    let data = noise(1, 700_000);
    let made = store(Box::new(std::io::Cursor::new(data.clone())))
        .await
        .unwrap();
    assert!(it.bytes(&made).await.unwrap() == data);
    let directory = tokio::fs::File::open(&it.volume).await.unwrap();
    let broken = AsyncReadExt::chain(std::io::Cursor::new(data), directory);
    assert_eq!(kind(store(Box::new(broken)).await), Some(ErrorKind::Other));
    assert_eq!(it.list().await.unwrap(), [made]);
}

#[tokio::test]
async fn a_directory_becomes_a_backup_only_once_it_is_verified() {
    let it = Fixture::new();
    it.write("one", "good");
    let good = it.back_up().await.unwrap();
    it.write("one", "changed by another program");
    // Without an answer the call is dropped, which the child cannot tell from the daemon's death.
    for answer in [Some(Err("changed".to_owned())), None] {
        let (asked, is_asked) = tokio::sync::oneshot::channel();
        let (exited, has_exited) = tokio::sync::oneshot::channel::<()>();
        let is_answered = answer.is_some();
        let source = Source::Directory {
            cold: None,
            partial: None,
            shortcut: None,
            max_shrink: 50,
            snapshot: it.volume.clone(),
            live: None,
            verify: Box::pin(async move {
                if let Some(answer) = answer {
                    return answer;
                }
                asked.send(()).unwrap();
                std::future::pending().await
            }),
        };
        let progress = Arc::new(move |_| assert!(!exited.is_closed()));
        let made = back_up(
            it.access.clone(),
            source,
            description(Duration::ZERO),
            progress,
        );
        tokio::select! {
            made = made => assert_eq!(made.unwrap_err().text, "changed"),
            _ = is_asked, if !is_answered => {}
        }
        has_exited.await.unwrap_err();
        assert_eq!(it.list().await.unwrap(), std::slice::from_ref(&good));
        assert_eq!(it.stored("locks"), [] as [PathBuf; 0]);
    }
    it.check().await.unwrap();
}

/// restic needs the blob as both kinds, and rustic_core takes them for duplicates.
#[tokio::test]
async fn a_file_with_the_bytes_of_an_empty_directory_is_restored() {
    let it = Fixture::new();
    let content = "{\"nodes\":[]}\n";
    fs::create_dir(it.volume.join("empty")).unwrap();
    it.write("graph", content);
    let first = it.back_up().await.unwrap();
    it.check().await.unwrap();
    let second = it.back_up().await.unwrap();
    // The second prune meets the copies that the first has made.
    for _ in 0..2 {
        it.forget(&[&first]).await.unwrap();
        it.check().await.unwrap();
    }
    assert_eq!(it.content(&second, "graph").await, content.as_bytes());
}

#[tokio::test]
async fn a_backup_is_read_only_if_its_files_fit_without_their_holes_and_links() {
    const DATA: u64 = 100_000;
    let place = Fixture::new();
    place.write("rows", "x".repeat(DATA as usize));
    fs::hard_link(place.volume.join("rows"), place.volume.join("link")).unwrap();
    let sparse = fs::File::create(place.volume.join("sparse")).unwrap();
    sparse.set_len(64 << 20).unwrap();
    let id = place.back_up().await.unwrap().id;
    let read = |room| read_within(place.access.clone(), id.clone(), room);
    let refusal = read(DATA - 1).await.map(drop).unwrap_err();
    assert!(refusal.text.contains("need 100kB"), "{refusal}");
    read(DATA).await.map(drop).unwrap();
}
