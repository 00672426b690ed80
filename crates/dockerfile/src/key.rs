//! Cache keys: two steps with the same key produce the same files.

use sha2::{Digest, Sha256};

use crate::{Input, Mount, Op, Step};

/// Incremented when the meaning of an unchanged step changes.
const KEY_FORMAT: u32 = 1;

impl Step {
    /// The step's inputs besides its parent, in order: the `from` of a copy, or of each bind and cache mount.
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

    /// Returns the layer's key as 64 hex digits. `parent` identifies the files below (empty for scratch) and is ignored
    /// for `COPY --link`. `contents` identifies the inputs: the hashes of copied or mounted files, or an image's ID.
    pub fn key(&self, parent: &str, contents: &[String]) -> String {
        let linked = matches!(&self.op, Op::Copy(copy) if copy.link);
        let all = (KEY_FORMAT, (!linked).then_some(parent), &self.op, contents);
        let bytes = serde_json::to_vec(&all).expect("a step holds only strings and numbers");
        Sha256::digest(bytes)
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }
}
