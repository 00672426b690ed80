//! This host's audit log: files of JSON lines.
//!
//! Each user has one file for admitted requests, one for refused ones and one for forwarded connections, so no flood of
//! requests displaces other records. Nothing is synced: a record survives the daemon's death, but not always a power loss.

use api_types::audit::AuditRecord;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::mem;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::time::Instant;

/// The size in bytes at which a file replaces its predecessor: about 7,000 records.
const FILE_BYTES: u64 = 1 << 20;
/// The number of files, so that those of removed users do not accumulate. A user has at most six.
const MAX_FILES: usize = 256;
/// How long a request waits for its record. A stalled disk must not keep an operator from repairing the cluster.
const DISK_WAIT: Duration = Duration::from_secs(1);
/// The records that may wait for a stalled disk: about a megabyte.
const MAX_QUEUED: usize = 4096;
/// The action of a connection to a task's port. A browser makes many of them each second.
pub(crate) const FORWARD: &str = "container.forward";
/// For this long, one record in the cluster's log stands for all of a user's connections to a task's port. A forward that
/// is busy all day then takes 24 records.
const FORWARD_PERIOD: Duration = Duration::from_secs(3600);
/// The number of such records that a host remembers. Beyond it, each connection gets a record.
const MAX_FORWARDS: usize = 1024;

/// The audit log of this host. Cheap to clone.
#[derive(Clone)]
pub struct HostAudit {
    dir: Arc<Mutex<PathBuf>>,
    /// Refusals queue here first, so that at most one of them is ahead of an admitted request.
    refusals: Arc<Semaphore>,
    /// The records for the next write. Whoever adds the first one starts that write.
    queue: Arc<std::sync::Mutex<Vec<Queued>>>,
    /// When the cluster's log last got a forwarded connection, by user and object.
    forwards: Arc<std::sync::Mutex<BTreeMap<(String, String), Instant>>>,
}

struct Queued {
    file: String,
    record: AuditRecord,
    /// Dropping it lets the request go on.
    _done: oneshot::Sender<()>,
}

impl HostAudit {
    /// A log in `dir`, which is created with the first record.
    pub fn new(dir: PathBuf) -> HostAudit {
        HostAudit {
            dir: Arc::new(Mutex::new(dir)),
            refusals: Arc::new(Semaphore::new(1)),
            queue: Arc::default(),
            forwards: Arc::default(),
        }
    }

    /// Runs `record`, which adds a forwarded connection to the cluster's log, unless it has succeeded recently.
    pub(crate) async fn record_forward<E>(
        &self,
        (user, object): (&str, &str),
        record: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let key = (user.to_owned(), object.to_owned());
        let is_recent = |at: &Instant| at.elapsed() < FORWARD_PERIOD;
        if isolation::lock(&self.forwards)
            .get(&key)
            .is_some_and(is_recent)
        {
            return Ok(());
        }
        record.await?;
        let mut forwards = isolation::lock(&self.forwards);
        forwards.retain(|_, at| is_recent(at));
        if forwards.len() < MAX_FORWARDS {
            forwards.insert(key, Instant::now());
        }
        Ok(())
    }

    /// Appends a record to the files of `owner`. If that fails, the daemon's log gets the record and the request goes
    /// on, because only requests can free a full disk.
    pub(crate) async fn append(&self, owner: &str, record: &AuditRecord) {
        let _turn = match record.refused {
            true => self.refusals.acquire().await.ok(),
            false => None,
        };
        let (_done, done) = oneshot::channel();
        let queued = Queued {
            file: file_name(owner, record),
            record: record.clone(),
            _done,
        };
        let is_first = {
            let mut queue = isolation::lock(&self.queue);
            if queue.len() >= MAX_QUEUED {
                return lost(&"too many records wait for the disk", record);
            }
            queue.push(queued);
            queue.len() == 1
        };
        if is_first {
            // In a task of its own, so that a record that is late is still written.
            isolation::plain::spawn(self.clone().write_queue());
        }
        drop(tokio::time::timeout(DISK_WAIT, done).await);
    }

    /// Writes the queued records, with one write for each file.
    async fn write_queue(self) {
        // The requests that can run now join this write.
        tokio::task::yield_now().await;
        let queue = Arc::clone(&self.queue);
        let written = self.with_dir(move |dir| {
            let mut all = mem::take(&mut *isolation::lock(&queue));
            all.sort_by(|a, b| a.file.cmp(&b.file));
            for of_file in all.chunk_by(|a, b| a.file == b.file) {
                let records = of_file.iter().map(|queued| &queued.record);
                if let Err(error) = append(dir, &of_file[0].file, records.clone()) {
                    records.for_each(|record| lost(&error, record));
                }
            }
            Ok(all)
        });
        // The requests are woken from here, which costs less than from the blocking thread.
        drop(written.await);
    }

    /// The records that `wanted` selects, oldest first.
    pub(crate) async fn read(
        &self,
        wanted: impl Fn(&AuditRecord) -> bool + Send + 'static,
    ) -> io::Result<Vec<AuditRecord>> {
        // Only reading holds the lock. Parsing takes much longer, and would delay requests.
        let files = self.with_dir(|dir| files(dir)?.iter().map(fs::read).collect());
        let files: Vec<Vec<u8>> = files.await?;
        let parse = move || {
            let lines = files.iter().flat_map(|it| it.split(|byte| *byte == b'\n'));
            let records = lines.filter_map(|line| serde_json::from_slice(line).ok());
            let mut records: Vec<AuditRecord> = records.filter(wanted).collect();
            records.sort_by_key(|record| record.time.unix_nanos());
            records
        };
        Ok(isolation::plain::spawn_blocking(parse).await?)
    }

    async fn with_dir<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let dir = Arc::clone(&self.dir).lock_owned().await;
        isolation::plain::spawn_blocking(move || work(&dir)).await?
    }
}

fn lost(error: &dyn Display, record: &AuditRecord) {
    tracing::warn!(%error, ?record, "cannot write an audit record");
}

fn file_name(owner: &str, record: &AuditRecord) -> String {
    let owner = owner.replace('/', "%");
    let kind = match record.action.as_str() {
        _ if record.refused => "refused",
        FORWARD => "forwarded",
        _ => "admitted",
    };
    format!("{kind}-{owner}.jsonl")
}

fn files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

fn append<'a>(
    dir: &Path,
    name: &str,
    records: impl IntoIterator<Item = &'a AuditRecord>,
) -> io::Result<()> {
    let path = dir.join(name);
    let mut options = File::options();
    options.read(true).append(true).mode(0o600);
    let mut file = match options.open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
            make_room(dir)?;
            options.create(true).open(&path)?
        }
        opened => opened?,
    };
    let size = file.metadata()?.len();
    let mut last = *b"\n";
    if size > 0 {
        file.read_exact_at(&mut last, size - 1)?;
    }
    // A full disk or a power loss may have cut the last line.
    let mut lines = Vec::from_iter((last != *b"\n").then_some(b'\n'));
    for record in records {
        serde_json::to_writer(&mut lines, record)?;
        lines.push(b'\n');
    }
    file.write_all(&lines)?;
    if size >= FILE_BYTES {
        fs::rename(&path, dir.join(format!("{name}.1")))?;
    }
    Ok(())
}

/// Removes the files that were written longest ago, until one more fits.
fn make_room(dir: &Path) -> io::Result<()> {
    let dated = |path: PathBuf| Ok((fs::metadata(&path)?.modified()?, path));
    let files = files(dir)?.into_iter().map(dated);
    let mut files = files.collect::<io::Result<Vec<_>>>()?;
    files.sort();
    let mut surplus = files.iter().rev().skip(MAX_FILES - 1);
    surplus.try_for_each(|(_, path)| fs::remove_file(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::Timestamp;
    use futures_util::{FutureExt, future};

    fn record(user: &str, refused: bool, number: i64) -> AuditRecord {
        AuditRecord {
            time: Timestamp::from_unix_nanos(number),
            user: user.into(),
            action: "container.remove".into(),
            object: "x".repeat(20_000),
            refused,
        }
    }

    #[tokio::test]
    async fn a_flood_of_refusals_is_bounded_and_displaces_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let log = HostAudit::new(dir.path().join("audit"));
        let kept = [record("eve", false, 1), record("ann", true, 2)];
        for record in &kept {
            log.append(&record.user, record).await;
        }
        for number in 3..300 {
            log.append("eve", &record("eve", true, number)).await;
        }
        let all = log.read(|_| true).await.unwrap();
        assert!(all[..2] == kept && all.last() == Some(&record("eve", true, 299)));
        assert!((50..112).contains(&all.len()), "{}", all.len());
    }

    #[tokio::test]
    async fn an_admitted_request_does_not_wait_for_a_flood_of_refusals() {
        let dir = tempfile::tempdir().unwrap();
        let log = HostAudit::new(dir.path().into());
        let (refused, admitted) = (record("eve", true, 1), record("root", false, 2));
        let busy = log.dir.lock().await;
        let mut flood = Vec::from_iter((0..20).map(|_| Box::pin(log.append("eve", &refused))));
        for refusal in &mut flood {
            assert!(refusal.now_or_never().is_none());
        }
        drop(busy);
        let written_by_then = async {
            log.append("root", &admitted).await;
            log.read(|_| true).await.unwrap()
        };
        let (written, _) = tokio::join!(written_by_then, future::join_all(flood));
        assert!(written.contains(&admitted));
        assert!(written.len() < 10, "{}", written.len());
    }

    #[tokio::test]
    async fn records_that_arrive_together_reach_their_own_files() {
        let dir = tempfile::tempdir().unwrap();
        let log = HostAudit::new(dir.path().into());
        let user = |number: i64| if number % 2 == 0 { "ann" } else { "bob" };
        let records = Vec::from_iter((0..6).map(|number| record(user(number), false, number)));
        future::join_all(records.iter().map(|it| log.append(&it.user, it))).await;
        assert!(log.read(|_| true).await.unwrap() == records);
        let of_ann = fs::read_to_string(dir.path().join("admitted-ann.jsonl")).unwrap();
        assert!(of_ann.lines().count() == 3 && !of_ann.contains("bob"));
    }

    #[tokio::test]
    async fn a_busy_forward_displaces_none_of_its_users_other_records() {
        let dir = tempfile::tempdir().unwrap();
        let (log, kept) = (HostAudit::new(dir.path().into()), record("ann", false, 1));
        log.append("ann", &kept).await;
        for number in 2..300 {
            let mut forward = record("ann", false, number);
            forward.action = FORWARD.into();
            log.append("ann", &forward).await;
        }
        assert!(log.read(|_| true).await.unwrap()[0] == kept);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_stored_record_stands_for_later_connections() {
        let log = HostAudit::new(PathBuf::new());
        let needs_record = async |key| log.record_forward(key, future::err(())).await.is_err();
        let key = ("ann", "web.1:80");
        assert!(needs_record(key).await && needs_record(key).await);
        assert_eq!(
            log.record_forward(key, future::ok::<_, ()>(())).await,
            Ok(())
        );
        assert!(!needs_record(key).await);
        assert!(needs_record(("bob", key.1)).await && needs_record((key.0, "web.1:81")).await);
        tokio::time::advance(FORWARD_PERIOD).await;
        assert!(needs_record(key).await);
    }

    #[tokio::test]
    async fn a_cut_line_costs_only_itself() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("admitted-ann.jsonl"), "{\"Time\":\"20").unwrap();
        let log = HostAudit::new(dir.path().into());
        log.append("ann", &record("ann", false, 1)).await;
        assert!(log.read(|_| true).await.unwrap() == [record("ann", false, 1)]);
    }

    #[test]
    fn the_files_of_many_users_are_bounded() {
        let dir = tempfile::tempdir().unwrap();
        for user in 0..MAX_FILES + 3 {
            let name = file_name(&format!("../{user}"), &AuditRecord::default());
            append(dir.path(), &name, [&AuditRecord::default()]).unwrap();
        }
        assert_eq!(files(dir.path()).unwrap().len(), MAX_FILES);
    }
}
