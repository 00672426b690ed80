//! Cache keys: two steps with one key make the same files.

use sha2::{Digest, Sha256};

use crate::{Input, Mount, Op, Step};

/// Raised when a step that is written the same begins to mean something else.
const KEY_FORMAT: u32 = 1;

impl Step {
    /// What it reads beside its parent, in order: the `from` of a copy, or of each bind and cache mount.
    pub fn sources(&self) -> Vec<&Input> {
        match &self.op {
            Op::Image(_) | Op::Mkdir(_) => Vec::new(),
            Op::Copy(copy) => vec![&copy.from],
            Op::Run(run) => run
                .mounts
                .iter()
                .filter_map(|mount| match mount {
                    Mount::Bind { from, .. } | Mount::Cache { from, .. } => Some(from),
                    _ => None,
                })
                .collect(),
        }
    }

    /// The key of its layer, as 64 hex digits. `parent` stands for the files below (empty for scratch), and does not count
    /// for `COPY --link`. `contents` stand for what it reads: the hashes of the files copied or mounted, an image's ID.
    pub fn key(&self, parent: &str, contents: &[String]) -> String {
        let linked = matches!(&self.op, Op::Copy(copy) if copy.link);
        let all = (KEY_FORMAT, (!linked).then_some(parent), &self.op, contents);
        let bytes = serde_json::to_vec(&all).expect("a step holds only texts and numbers");
        Sha256::digest(bytes)
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }
}
