//! Cache keys: two steps with the same key produce the same files.

use sha2::{Digest, Sha256};

use crate::{Input, Mount, Op, Step};

/// Incremented when the meaning of an unchanged step changes.
const KEY_FORMAT: u32 = 1;
/// Stands for the parent of `COPY --link`. Version 0.2.0 has `null` here, so its layers, which reset the directories
/// above their target, are not found in any cache.
const ANY_PARENT: &str = "any";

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
    /// for `COPY --link`. `contents` identifies the inputs: the hashes of copied or mounted files, an image's ID, and for
    /// `COPY --link` the parent's files at its destination.
    pub fn key(&self, parent: &str, contents: &[String]) -> String {
        let linked = matches!(&self.op, Op::Copy(copy) if copy.link);
        let parent = if linked { ANY_PARENT } else { parent };
        let all = (KEY_FORMAT, parent, &self.op, contents);
        let bytes = serde_json::to_vec(&all).expect("a step holds only strings and numbers");
        notation::text::hex(&Sha256::digest(bytes))
    }
}
