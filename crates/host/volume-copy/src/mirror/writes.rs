//! Asks a volume's server which blocks were written between two passes, so that the second pass reads only those.

use super::changed;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::time::{SystemTime, UNIX_EPOCH};
use volume_fs::Server;
use volume_fs::changes::{BlockSet, Mark, due_blocks};

/// For a file with fewer bytes than this, reading it takes no longer than another call to the server.
const WORTH_A_CALL: u64 = 4 << 20;

/// The writes that a pass must read. By default they are unknown.
#[derive(Default)]
pub struct Writes {
    /// The server, and when the latest pass began.
    began: Option<(Server, Mark)>,
    /// The blocks that were written since the previous pass began, by inode. `None` if they are unknown.
    files: Option<BTreeMap<u64, BlockSet>>,
    touched: BTreeSet<u64>,
    /// The span of time, in seconds since 1970, whose [`due_blocks`] the latest pass compares although they were not written.
    due: Range<u64>,
    /// Whether that comparison has found a change that the server has not seen.
    pub has_untracked: bool,
}

impl Writes {
    /// Asks the server for the writes since the previous pass. Without a server that has seen all of them, the pass relies on
    /// the files' times. With `is_brief`, the pass compares no unwritten blocks.
    pub fn begin_pass(&mut self, server: Option<Server>, is_brief: bool) {
        let since = self.began.take().map(|(_, mark)| mark);
        let since = since.filter(|_| !std::mem::take(&mut self.has_untracked));
        let changes = server.as_ref().and_then(|it| it.changes(since).ok());
        self.began = server.zip(changes.as_ref().map(|it| it.mark));
        (self.files, self.touched) = changes.map(|it| (it.files, it.touched)).unwrap_or_default();
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.map_or(0, |it| it.as_secs());
        self.due = match self.files {
            None => now..now,
            Some(_) if is_brief => self.due.end..self.due.end,
            Some(_) => self.due.end..now,
        };
    }

    /// Whether the next pass is likely to know the writes.
    pub fn is_tracked(&self) -> bool {
        self.began.is_some()
    }

    /// See [`volume_fs::changes::Changes::touched`].
    pub(super) fn touched(&self) -> Option<&BTreeSet<u64>> {
        self.files.as_ref().map(|_| &self.touched)
    }

    /// What was written since the latest pass began.
    fn meanwhile(&self) -> Option<BTreeMap<u64, BlockSet>> {
        let (server, mark) = self.began.as_ref()?;
        server.changes(Some(*mark)).ok()?.files
    }

    /// The blocks in which a file may differ from what the previous pass has found. Returns `None` if the writes are unknown,
    /// or if the file's times show a change for which the server has seen no write.
    pub(super) fn of(&self, stat: &Metadata, has_same_times: bool) -> Option<BlockSet> {
        let written = self.files.as_ref()?.get(&stat.ino()).cloned();
        let is_being_written = || {
            stat.len() >= WORTH_A_CALL
                && (self.meanwhile()).is_some_and(|it| it.contains_key(&stat.ino()))
        };
        written.or_else(|| (has_same_times || is_being_written()).then(BlockSet::default))
    }

    /// The blocks of a file that this pass compares, whether or not they were written.
    pub(super) fn due(&self, stat: &Metadata) -> BlockSet {
        due_blocks(stat.ino(), stat.len(), &self.due)
    }

    /// Examines blocks that differ although they were not written before this pass. Unless they were written during the pass,
    /// it sets `has_untracked`.
    pub(super) fn judge(&mut self, file: &File, blocks: &[u64]) -> io::Result<()> {
        if let Some(mut files) = (!blocks.is_empty()).then(|| self.meanwhile()).flatten() {
            let stat = file.metadata()?;
            let written = files.remove(&stat.ino()).unwrap_or_default();
            // The server does not track a file that has been deleted.
            self.has_untracked |=
                stat.nlink() > 0 && !blocks.iter().all(|it| written.contains(*it));
        }
        Ok(())
    }

    /// Fails if this pass has skipped blocks, and anything may have been written since it began.
    pub fn check_still(&self) -> io::Result<()> {
        let is_still = self.files.is_none() || self.meanwhile().is_some_and(|it| it.is_empty());
        is_still.then_some(()).ok_or_else(changed)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::mirror::Sender;
    use serde_json::{Value, json};
    use std::io::{BufRead, BufReader, Write};
    use std::os::unix::fs::FileExt;
    use std::os::unix::net::UnixListener;
    use std::path::Path;
    use std::sync::{Arc, Mutex};
    use volume_fs::changes::BLOCK;

    /// A server in this directory that reports the returned value as the changes since any mark.
    pub(crate) fn mock_server(directory: &Path) -> (Server, Arc<Mutex<Value>>) {
        let listener = UnixListener::bind(directory.join("socket")).unwrap();
        let changes = Arc::new(Mutex::new(json!({"files": null, "touched": []})));
        let answered = Arc::clone(&changes);
        std::thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let mut call = String::new();
                BufReader::new(&socket).read_line(&mut call).unwrap();
                let mut answer = answered.lock().unwrap().clone();
                answer["mark"] = json!({"server": 1, "generation": 1});
                if !call.contains("server") {
                    answer["files"] = Value::Null;
                }
                writeln!(socket, "{answer}").unwrap();
            }
        });
        (Server(directory.into()), changes)
    }

    #[test]
    fn a_pass_skips_only_directories_without_changes_and_hard_links() {
        let directory = tempfile::tempdir().unwrap();
        let (server, changes) = mock_server(directory.path());
        let path = |name: &str| directory.path().join("volume").join(name);
        let files = ["a/b/first", "c/d/second", "e/f/third"];
        for name in files {
            std::fs::create_dir_all(path(name).parent().unwrap()).unwrap();
            File::create(path(name)).unwrap();
        }
        std::fs::hard_link(path("e/f/third"), path("link")).unwrap();
        let mut sender = Sender::default();
        sender.may_skip = true;
        // Returns the files that the pass has visited.
        let mut pass = |written: Value, touched: &[&str]| {
            let touched = touched.iter().map(|it| path(it).metadata().unwrap().ino());
            *changes.lock().unwrap() =
                json!({"files": written, "touched": Vec::from_iter(touched)});
            sender.writes.begin_pass(Some(server.clone()), true);
            let (root, mut sent) = (File::open(path("")).unwrap(), Vec::new());
            sender.pass(&root, None, false, &mut sent).unwrap();
            assert_eq!(sender.inodes().count(), files.len(), "a file is forgotten");
            let sent = String::from_utf8_lossy(&sent).into_owned();
            let names = files.map(|it| &it[4..]).into_iter();
            Vec::from_iter(names.filter(|it| sent.contains(it))).join(" ")
        };
        assert_eq!(pass(json!({}), &[]), "first second third");
        assert_eq!(pass(json!({}), &[]), "third");
        assert_eq!(pass(json!({}), &["a", "a/b", "c"]), "first third");
        assert_eq!(pass(Value::Null, &[]), "first second third");
        // A directory that is only moved is not touched itself.
        for (old, new) in [("a/b", "moved"), ("c/d", "a/b"), ("moved", "c/d")] {
            std::fs::rename(path(old), path(new)).unwrap();
        }
        assert_eq!(pass(json!({}), &["a", "c"]), "first second third");
    }

    #[test]
    fn a_pass_skips_only_what_the_server_vouches_for() {
        let directory = tempfile::tempdir().unwrap();
        let (server, changes) = mock_server(directory.path());
        let volume = directory.path().join("volume");
        std::fs::create_dir(&volume).unwrap();
        let file = File::create(volume.join("file")).unwrap();
        file.write_all_at(&[1; 4 * BLOCK as usize], 0).unwrap();
        let first_block =
            json!({file.metadata().unwrap().ino().to_string(): [{"start": 0, "end": 1}]});
        let mut sender = Sender::default();
        // Writes to these blocks. Returns how many the pass has sent, and whether it has found an untracked write.
        let mut pass = |blocks: &[u64], byte: u8, reported: &Value, due: Range<u64>| {
            for block in blocks {
                file.write_all_at(&[byte; BLOCK as usize], block * BLOCK)
                    .unwrap();
            }
            changes.lock().unwrap()["files"].clone_from(reported);
            sender.writes.begin_pass(Some(server.clone()), false);
            sender.writes.due = due;
            let mut sent = Vec::new();
            sender
                .pass(&File::open(&volume).unwrap(), None, false, &mut sent)
                .unwrap();
            (sent.len() as u64 / BLOCK, sender.writes.has_untracked)
        };
        assert_eq!(pass(&[], 0, &Value::Null, 0..0), (4, false));
        assert_eq!(pass(&[0], 2, &first_block, 0..86_400), (1, false));
        assert_eq!(pass(&[0, 2], 3, &first_block, 0..0), (1, false));
        assert_eq!(pass(&[], 0, &first_block, 0..86_400), (1, true));
        assert_eq!(
            pass(&[0, 3], 4, &first_block, 0..0),
            (2, false),
            "after a difference"
        );
        assert_eq!(
            pass(&[1], 5, &Value::Null, 0..0),
            (1, false),
            "after a restart"
        );
        // The clock of change times may not have advanced.
        std::thread::sleep(std::time::Duration::from_millis(20));
        assert_eq!(
            pass(&[1], 6, &json!({}), 0..0),
            (1, false),
            "with another time"
        );
        assert!(sender.writes.check_still().is_ok());
        changes.lock().unwrap()["files"] = first_block;
        assert!(sender.writes.check_still().is_err(), "during the pass");
    }

    #[test]
    fn a_brief_pass_leaves_the_due_blocks_to_the_next_one() {
        let directory = tempfile::tempdir().unwrap();
        let (server, changes) = mock_server(directory.path());
        changes.lock().unwrap()["files"] = json!({});
        let mut writes = Writes::default();
        writes.begin_pass(None, false);
        assert!(!writes.is_tracked());
        writes.begin_pass(Some(server.clone()), false);
        assert!(writes.is_tracked());
        writes.due = 5..10;
        writes.begin_pass(Some(server.clone()), true);
        assert_eq!(writes.due, 10..10);
        writes.begin_pass(Some(server), false);
        assert!(writes.due.start == 10 && !writes.due.is_empty());
    }

    /// A file, and a pass before which nothing was written. Meanwhile the file's first block is, if `is_written`.
    fn pass_with_file(directory: &Path, is_written: bool) -> (Writes, File) {
        let (server, changes) = mock_server(directory);
        let file = File::create(directory.join("file")).unwrap();
        changes.lock().unwrap()["files"] = json!({});
        let mut writes = Writes::default();
        writes.begin_pass(Some(server.clone()), true);
        writes.begin_pass(Some(server), true);
        let inode = file.metadata().unwrap().ino() + u64::from(!is_written);
        changes.lock().unwrap()["files"] = json!({inode.to_string(): [{"start": 0, "end": 1}]});
        (writes, file)
    }

    #[test]
    fn a_file_with_other_times_is_read_whole_unless_it_is_large_and_a_write_explains_them() {
        for (has_same_times, size, is_written, is_skipped) in [
            (true, 1, false, true),
            (false, WORTH_A_CALL, true, true),
            (false, WORTH_A_CALL, false, false),
            (false, 1, true, false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let (writes, file) = pass_with_file(directory.path(), is_written);
            file.set_len(size).unwrap();
            assert_eq!(
                writes.of(&file.metadata().unwrap(), has_same_times),
                is_skipped.then(BlockSet::default),
                "{has_same_times} {size} {is_written}"
            );
        }
    }

    #[test]
    fn a_difference_is_untracked_unless_it_was_written_during_the_pass_or_its_file_is_deleted() {
        for (blocks, is_deleted, is_untracked) in [
            (&[0][..], false, false),
            (&[0, 1], false, true),
            (&[0, 1], true, false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let (mut writes, file) = pass_with_file(directory.path(), true);
            if is_deleted {
                std::fs::remove_file(directory.path().join("file")).unwrap();
            }
            writes.judge(&file, blocks).unwrap();
            assert_eq!(
                writes.has_untracked, is_untracked,
                "{blocks:?} {is_deleted}"
            );
        }
    }
}
