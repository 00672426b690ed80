//! The index on disk: JSON lines, where a later line replaces an earlier one.
//!
//! Lines are appended without a sync, and only for layers that are on disk. If a line is torn or its layer is missing,
//! the step runs again.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use images::{Digest, ImageId, Images};
use serde::{Deserialize, Serialize};

use super::{Cached, Entry, Index, LastBuild, Made, Notes, layers};

/// The number is the format version. A newer format uses a different file, which is left alone.
const FILE: &str = "steps-1.jsonl";

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Line {
    Step {
        made: Made,
        chain: Digest,
        depth: usize,
        notes: Notes,
    },
    LastBuild(String, LastBuild),
    Foreign(String, ImageId),
}

impl Line {
    pub(super) fn of(entry: &Entry) -> Option<Self> {
        let Cached { made, snapshot } = &*entry.cached;
        Some(Self::Step {
            made: made.clone(),
            chain: snapshot.id()?.clone(),
            depth: snapshot.depth(),
            notes: entry.notes.clone(),
        })
    }
}

pub(super) struct Journal {
    pub(super) directory: PathBuf,
}

impl Journal {
    pub(super) fn open(directory: &Path) -> (Self, Vec<Line>) {
        let bytes = fs::read(directory.join(FILE)).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "the index of the build cache cannot be read: starting with an empty index");
            }
            Vec::new()
        });
        let lines = bytes
            .split(|byte| *byte == b'\n')
            .filter_map(|line| serde_json::from_slice(line).ok());
        (
            Self {
                directory: directory.to_owned(),
            },
            lines.collect(),
        )
    }

    pub(super) fn append(&self, lines: &[Line]) -> io::Result<()> {
        let mut file = File::options()
            .append(true)
            .create(true)
            .open(self.directory.join(FILE))?;
        file.write_all(&text(lines)?)
    }

    pub(super) fn replace(&self, lines: &[Line]) -> io::Result<()> {
        disk::replace(&self.directory.join(FILE), disk::PUBLIC).write(text(lines)?)
    }
}

/// Each line starts with a newline, because the previous line may be torn.
fn text(lines: &[Line]) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    for line in lines {
        text.push(b'\n');
        serde_json::to_writer(&mut text, line)?;
    }
    Ok(text)
}

impl Index {
    pub(super) fn lines(&self) -> Vec<Line> {
        let steps = self
            .entries
            .values()
            .filter(|entry| entry.cached.snapshot.is_kept());
        let builds = self
            .last_builds
            .clone()
            .into_iter()
            .map(|(name, build)| Line::LastBuild(name, build));
        let foreign = self
            .foreign
            .clone()
            .into_iter()
            .map(|(name, image)| Line::Foreign(name, image));
        steps
            .filter_map(Line::of)
            .chain(builds)
            .chain(foreign)
            .collect()
    }

    pub(super) fn restore(lines: Vec<Line>, images: &Images) -> Self {
        let (mut index, mut steps, mut chains) = (Self::default(), BTreeMap::new(), Vec::new());
        for line in lines {
            match line {
                Line::Step {
                    made,
                    chain,
                    depth,
                    notes,
                } => {
                    chains.push((depth, chain.clone()));
                    steps.insert(made.slot(), (made, chain, notes));
                }
                Line::LastBuild(name, build) => {
                    index.last_builds.insert(name, build);
                }
                Line::Foreign(name, image) => {
                    index.foreign.insert(name, image);
                }
            }
        }
        index
            .foreign
            .retain(|_, image| images.inspect(image.as_str()).is_ok());
        // Load the longest chains first: they contain the shorter ones.
        chains.sort();
        let mut held = BTreeMap::new();
        for (_, id) in chains.iter().rev() {
            if !held.contains_key(id)
                && let Ok(top) = images.chain(id)
            {
                held.extend(layers(&top).filter_map(|layer| Some((layer.id()?.clone(), layer))));
            }
        }
        // A recipe maps to the step that used it last.
        let mut steps: Vec<_> = steps.into_values().collect();
        steps.sort_by_key(|(_, _, notes)| notes.last_used);
        for (made, chain, notes) in steps {
            if let Some(snapshot) = held.get(&chain).cloned() {
                index.insert(Arc::new(Cached { made, snapshot }), notes);
            }
        }
        index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_line_does_not_affect_other_lines() {
        let line = |name: &str| Line::Foreign(name.into(), ImageId(Digest::of(b"")));
        let directory = tempfile::tempdir().unwrap();
        let whole = text(&[line("a"), line("b")]).unwrap();
        for length in whole.len() / 2..whole.len() {
            fs::write(directory.path().join(FILE), &whole[..length]).unwrap();
            Journal::open(directory.path())
                .0
                .append(&[line("c")])
                .unwrap();
            assert_eq!(Journal::open(directory.path()).1, [line("a"), line("c")]);
        }
    }
}
