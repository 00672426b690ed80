//! A copy that leaves out the blocks that a backup already has. Its files have their sizes, and holes instead of those.

use super::{BLOCK, changed};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use volume_fs::Server;
use volume_fs::changes::{self, Baseline, BlockSet, Mark};

/// The blocks of a copy in one block of the server.
const PARTS: u64 = changes::BLOCK / BLOCK;

/// Asks a volume's server what each pass must read.
pub(crate) struct Partial {
    server: Server,
    pub(crate) baseline: Baseline,
    /// When the latest pass began.
    mark: Mark,
    since_baseline: BTreeMap<u64, BlockSet>,
    since_previous_pass: BTreeMap<u64, BlockSet>,
}

impl Partial {
    pub(crate) fn new(server: Server, baseline: Baseline) -> Partial {
        Partial {
            server,
            mark: baseline.mark,
            baseline,
            since_baseline: BTreeMap::new(),
            since_previous_pass: BTreeMap::new(),
        }
    }

    fn ask(&self, since: Mark) -> io::Result<(Mark, BTreeMap<u64, BlockSet>)> {
        let changes = self.server.changes(since)?;
        let lost = || io::Error::other("its server has lost track of the changes: try again");
        Ok((changes.mark, changes.files.ok_or_else(lost)?))
    }

    pub(super) fn begin_pass(&mut self) -> io::Result<()> {
        (self.mark, self.since_previous_pass) = self.ask(self.mark)?;
        self.since_baseline = self.ask(self.baseline.mark)?.1;
        Ok(())
    }

    /// Fails if anything was written since the pass began.
    pub(super) fn check_still(&self) -> io::Result<()> {
        let is_still = self.ask(self.mark)?.1.is_empty();
        is_still.then_some(()).ok_or_else(changed)
    }

    /// The blocks of a file that the copy has after a last pass, in the server's units.
    pub(crate) fn copied(&self, inode: u64) -> BlockSet {
        self.baseline.lacks(inode, &self.since_baseline)
    }

    /// The blocks that this pass reads of a file with an inode and a size. `before` has those of the previous pass.
    pub(super) fn to_read(
        &self,
        (inode, size): (u64, u64),
        before: Option<(u64, u64)>,
    ) -> Vec<Range<u64>> {
        let blocks = match before.is_some_and(|it| it.0 == inode) {
            true => self
                .since_previous_pass
                .get(&inode)
                .cloned()
                .unwrap_or_default(),
            false => self.copied(inode),
        };
        let parts = |it: &Range<u64>| it.start.saturating_mul(PARTS)..it.end.saturating_mul(PARTS);
        // The copy is resized now, even if the server has not reported that yet. The hashes of its end must follow.
        let resized = before.filter(|it| it.1 != size);
        let resized = resized.map(|it| it.1.min(size) / BLOCK..changes::WHOLE.end);
        let all = BlockSet::from_iter(blocks.ranges().iter().map(parts).chain(resized));
        all.ranges().to_vec()
    }
}
