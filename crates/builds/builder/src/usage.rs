//! The builder's disk usage, as seen by `system df` and `builder prune`.

use std::time::{Duration, SystemTime};

/// An item in the build cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// An alphanumeric ID.
    pub id: String,
    /// The record's kind.
    pub kind: RecordKind,
    /// For a step, the ID of its parent step.
    pub parent: Option<String>,
    /// The instruction, the cache mount's ID, or the context's name.
    pub description: String,
    /// Bytes on disk.
    pub size: u64,
    /// Whether a build is using the record.
    pub in_use: bool,
    /// Whether an image has the same layer, so that removing the record frees no space.
    pub shared: bool,
    /// When the record was created.
    pub created: SystemTime,
    /// When a build last used the record.
    pub last_used: SystemTime,
    /// How often builds have used the record.
    pub uses: u64,
}

/// The kinds of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// The result of an instruction.
    Step,
    /// The directory of `RUN --mount=type=cache`.
    CacheMount,
    /// A copy of a client's directory, or a download.
    Context,
}

impl RecordKind {
    /// Docker's name for the kind.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Step => "regular",
            Self::CacheMount => "exec.cachemount",
            Self::Context => "source.local",
        }
    }
}

/// What `builder prune` removes. Records in use are never removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prune {
    /// Also remove steps whose layers belong to an image.
    pub all: bool,
    /// All must hold: `KEY==VALUE` (or `=`), `KEY!=VALUE`, `KEY~=PATTERN`, or `KEY` alone; several may be joined by
    /// commas.
    pub filters: Vec<String>,
    /// Remove only records that no build has used for this long.
    pub unused_for: Duration,
    /// If limits are set, remove only enough to meet them, oldest first.
    pub space: Space,
}

/// Limits in bytes; 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The amount that may always be kept.
    pub reserved: u64,
    /// The maximum size of the cache.
    pub max_used: u64,
    /// The amount of disk space that should stay free.
    pub min_free: u64,
}

/// A store for data other than steps that counts against the cache's budget. Both methods may block.
pub(crate) trait RecordStore: Send + Sync {
    /// Lists all records. Called after builds, so unchanged records should not be measured again.
    fn records(&self) -> Vec<Record>;

    /// Removes the record unless it is in use, and returns whether it was removed.
    fn remove(&self, id: &str) -> std::io::Result<bool>;
}
