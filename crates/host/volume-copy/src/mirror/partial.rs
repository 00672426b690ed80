//! A copy that leaves out the blocks that a backup already has. Its files have their full sizes, with holes in place of those
//! blocks. A directory that the backup has unchanged is left empty.

use super::changed;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use volume_fs::Server;
use volume_fs::changes::{Baseline, BlockSet, Changes, Mark};

/// Asks a volume's server what each pass must read.
pub struct Partial {
    server: Server,
    /// What the previous backup has, which the copy leaves out.
    pub baseline: Baseline,
    /// When the latest pass began.
    mark: Mark,
    since_baseline: BTreeMap<u64, BlockSet>,
    /// The inodes that have changed since then.
    pub touched_since_baseline: BTreeSet<u64>,
    since_previous_pass: BTreeMap<u64, BlockSet>,
    /// The inodes that have changed since the previous pass; see [`volume_fs::changes::Changes::touched`].
    pub(super) touched: BTreeSet<u64>,
}

impl Partial {
    /// Begins at the baseline's mark.
    pub fn new(server: Server, baseline: Baseline) -> Partial {
        Partial {
            server,
            mark: baseline.mark,
            baseline,
            since_baseline: BTreeMap::new(),
            touched_since_baseline: BTreeSet::new(),
            since_previous_pass: BTreeMap::new(),
            touched: BTreeSet::new(),
        }
    }

    fn ask(&self, since: Mark) -> io::Result<(Changes, BTreeMap<u64, BlockSet>)> {
        let mut changes = self.server.changes(Some(since))?;
        let lost = || io::Error::other("its server has lost track of the changes: try again");
        let files = changes.files.take().ok_or_else(lost)?;
        Ok((changes, files))
    }

    pub(super) fn begin_pass(&mut self) -> io::Result<()> {
        let (changes, files) = self.ask(self.mark)?;
        (self.mark, self.touched, self.since_previous_pass) =
            (changes.mark, changes.touched, files);
        let (changes, files) = self.ask(self.baseline.mark)?;
        (self.touched_since_baseline, self.since_baseline) = (changes.touched, files);
        Ok(())
    }

    /// Whether the baseline has a directory as it was when this pass began.
    pub(super) fn has_directory(&self, inode: u64) -> bool {
        self.baseline.directories.contains(&inode) && !self.touched_since_baseline.contains(&inode)
    }

    /// Fails if anything was written since the pass began.
    pub(super) fn check_still(&self) -> io::Result<()> {
        let (_, written) = self.ask(self.mark)?;
        written.is_empty().then_some(()).ok_or_else(changed)
    }

    /// The blocks of a file that the copy has after a last pass, in the server's units.
    pub fn copied(&self, inode: u64) -> BlockSet {
        self.baseline.lacks(inode, &self.since_baseline)
    }

    /// The blocks of a file that this pass reads, in the server's units.
    pub(super) fn to_read(&self, inode: u64, was_in_previous_pass: bool) -> BlockSet {
        match was_in_previous_pass {
            true => (self.since_previous_pass.get(&inode).cloned()).unwrap_or_default(),
            false => self.copied(inode),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mirror::writes::tests::mock_server;
    use serde_json::json;
    use volume_fs::changes::WHOLE;

    #[test]
    fn a_partial_copy_leaves_out_only_what_the_backup_or_the_previous_pass_has_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        let (server, changes) = mock_server(directory.path());
        let baseline = Baseline {
            mark: server.changes(None).unwrap().mark,
            files: [7, 8].into(),
            directories: [1, 2].into(),
            bytes: 0,
        };
        let mut partial = Partial::new(server, baseline);
        assert!(partial.begin_pass().is_err(), "the changes are unknown");
        let ranges = json!([{"start": 0, "end": 1}, {"start": 3, "end": 4}]);
        *changes.lock().unwrap() = json!({"files": {"7": ranges, "9": ranges}, "touched": [2]});
        partial.begin_pass().unwrap();
        let stored = [1, 2, 3].map(|inode| partial.has_directory(inode));
        assert_eq!(stored, [true, false, false]);
        let (written, none) = (BlockSet::from_iter([0..1, 3..4]), BlockSet::default());
        for (inode, was_in_previous_pass, blocks) in [
            (7, false, &written),
            (8, false, &none),
            (9, false, &BlockSet::from_iter([WHOLE])),
            (9, true, &written),
            (10, true, &none),
        ] {
            let read = partial.to_read(inode, was_in_previous_pass);
            assert_eq!(&read, blocks, "{inode} {was_in_previous_pass}");
        }
        assert!(partial.check_still().is_err());
        changes.lock().unwrap()["files"] = json!({});
        partial.check_still().unwrap();
    }
}
