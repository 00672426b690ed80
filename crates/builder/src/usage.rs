//! What the builder keeps on disk, as `system df` and `builder prune` see it.

use std::time::{Duration, SystemTime};

/// One thing that is kept for later builds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Letters and digits.
    pub id: String,
    /// What it is.
    pub kind: RecordKind,
    /// The step below a step.
    pub parent: Option<String>,
    /// The instruction, the cache mount's ID, or the context's name.
    pub description: String,
    /// Bytes on disk.
    pub size: u64,
    /// A build has it just now.
    pub in_use: bool,
    /// An image has the same layer: no space is won by removing it.
    pub shared: bool,
    /// When it was made.
    pub created: SystemTime,
    /// When a build had it last.
    pub last_used: SystemTime,
    /// How often builds had it.
    pub uses: u64,
}

/// The kinds of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// The result of an instruction.
    Step,
    /// The directory of `RUN --mount=type=cache`.
    CacheMount,
    /// The copy of a client's directory, or something downloaded.
    Context,
}

impl RecordKind {
    /// Docker's word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Step => "regular",
            Self::CacheMount => "exec.cachemount",
            Self::Context => "source.local",
        }
    }
}

/// What `builder prune` removes. What is in use always stays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prune {
    /// Also steps whose layers an image has.
    pub all: bool,
    /// All must hold: `KEY==VALUE` (or `=`), `KEY!=VALUE`, `KEY~=PATTERN`, or `KEY` alone; several may be joined by commas.
    pub filters: Vec<String>,
    /// Only what no build has had for so long.
    pub unused_for: Duration,
    /// With limits, only as much as they ask for, the oldest first.
    pub space: Space,
}

/// Limits in bytes; 0 is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// So much may always stay.
    pub reserved: u64,
    /// No more may stay.
    pub max_used: u64,
    /// So much of the disk should be free.
    pub min_free: u64,
}

/// Whoever keeps something beside steps under the cache's budget. Both calls may block.
pub(crate) trait Keeper: Send + Sync {
    /// All that is kept. Asked after builds: what has not changed should not be measured again.
    fn records(&self) -> Vec<Record>;

    /// Removes the record unless it is in use, and says whether it did.
    fn remove(&self, id: &str) -> std::io::Result<bool>;
}
