//! Collects the changes of the watched files into batches.

use super::rules::Rule;
use platform::{Event, Watcher};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A save or a checkout causes many events. A batch is complete after this long without one.
const QUIET: Duration = Duration::from_millis(100);
/// The longest time that a constantly written file can delay the others.
const LONGEST_BATCH: Duration = Duration::from_secs(2);

pub(super) type Paths = BTreeSet<PathBuf>;

pub(super) struct Changes {
    pub(super) rules: Vec<Rule>,
    watcher: Watcher,
    changed: Paths,
}

impl Changes {
    /// Starts watching, and also returns all existing paths.
    pub(super) fn new(rules: Vec<Rule>) -> io::Result<(Changes, Paths)> {
        let mut changes = Changes {
            rules,
            watcher: Watcher::new()?,
            changed: Paths::new(),
        };
        changes.enter_all()?;
        let there = std::mem::take(&mut changes.changed);
        Ok((changes, there))
    }

    /// Returns the paths that were created, modified or removed since the last call.
    pub(super) async fn next(&mut self) -> io::Result<Paths> {
        while self.changed.is_empty() {
            self.read().await?;
        }
        let begun = Instant::now();
        while begun.elapsed() < LONGEST_BATCH
            && let Ok(read) = tokio::time::timeout(QUIET, self.read()).await
        {
            read?;
        }
        Ok(std::mem::take(&mut self.changed))
    }

    /// Watches each root and its parent, since a root may be replaced or created later.
    fn enter_all(&mut self) -> io::Result<()> {
        let tops = self
            .rules
            .iter()
            .flat_map(|rule| rule.root.ancestors().filter(|it| it.is_dir()).take(2));
        self.enter(tops.map(Path::to_owned).collect())
    }

    /// Watches each directory before reading it, so that no file is missed.
    fn enter(&mut self, mut left: Paths) -> io::Result<()> {
        while let Some(directory) = left.pop_first() {
            if !self.rules.iter().any(|rule| rule.enters(&directory))
                || !self.watcher.add(&directory)?
            {
                continue;
            }
            for entry in std::fs::read_dir(&directory)
                .into_iter()
                .flatten()
                .flatten()
            {
                let is_directory = entry.file_type().is_ok_and(|it| it.is_dir());
                left.extend(is_directory.then(|| entry.path()));
                self.note(entry.path(), is_directory);
            }
        }
        Ok(())
    }

    /// Records a changed path, but never a watched root: its target contains more than the copied files.
    fn note(&mut self, path: PathBuf, is_directory: bool) {
        let is_root = is_directory && self.rules.iter().any(|rule| rule.root == path);
        if !is_root && self.rules.iter().any(|rule| rule.covers(&path)) {
            self.changed.insert(path);
        }
    }

    async fn read(&mut self) -> io::Result<()> {
        for event in self.watcher.read().await? {
            match event {
                Event::File(path) => self.note(path, false),
                Event::Directory(path) => self.note(path, true),
                Event::NewDirectory(path) => {
                    self.enter([path.clone()].into())?;
                    self.note(path, true);
                }
                Event::Overflow => self.enter_all()?,
            }
        }
        Ok(())
    }
}
