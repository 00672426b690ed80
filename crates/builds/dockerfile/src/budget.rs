//! A single limit on all the ways in which a short file can blow up: `ENV A=$A$A` doubles with each line.

use std::cell::Cell;

/// The bytes that planning may produce or compare. A thousand RUNs with 30 kB of variables each use half of this.
const MAX_WORK: usize = 64 << 20;
/// The overhead in bytes of a string in a list or map.
const ENTRY: usize = 48;

#[derive(Default)]
pub(crate) struct Budget(Cell<usize>);

impl Budget {
    pub(crate) fn spend(&self, bytes: usize) -> Result<(), String> {
        self.0.set(self.0.get().saturating_add(bytes));
        if self.0.get() > MAX_WORK {
            return Err(format!(
                "the Dockerfile grows beyond {} MiB with its variables expanded: keep large values in files",
                MAX_WORK >> 20
            ));
        }
        Ok(())
    }

    pub(crate) fn spend_on<'a>(
        &self,
        texts: impl IntoIterator<Item = &'a String>,
    ) -> Result<(), String> {
        self.spend(texts.into_iter().map(|text| text.len() + ENTRY).sum())
    }
}
