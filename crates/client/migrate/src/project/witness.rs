//! Reads the data while the project still runs, and asks its host for what the archive cannot show.

use super::access::{self, Doubt};
use super::compare::Findings;
use super::estimate::Reading;
use super::holes::{Holes, is_sparse};
use super::layout::{Data, service_of};
use super::{Run, Step};
use crate::copy::stream::{Reader, Relay, blocking};
use crate::decide::archive::Contents;
use crate::report::Level;
use client::{Error, Result};
use std::collections::BTreeSet;
use std::future::ready;
use std::io::{self, Read};
use std::time::{Duration, Instant};

/// The longest that a check reads one volume. Docker tells the size of a directory in no other way.
const MAX_READ: Duration = Duration::from_secs(120);
/// The longest that `find` may take, which is enough for millions of files on a share.
const MAX_FIND: Duration = Duration::from_secs(15 * 60);

/// What the first reading of a volume has shown.
pub(super) struct Seen {
    pub(super) reading: Reading,
    /// The paths of the files with holes.
    sparse: Vec<Vec<u8>>,
    /// The directories that are known to be listed.
    listed: BTreeSet<Vec<u8>>,
}

/// Counts what is read, and ends at a time limit.
struct Metered<R> {
    from: R,
    began: Instant,
    limit: Duration,
    reading: Reading,
}

impl<R: Read> Read for Metered<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.reading.took = self.began.elapsed();
        self.reading.is_complete &= self.reading.took < self.limit;
        if !self.reading.is_complete {
            return Ok(0);
        }
        let length = self.from.read(buffer)?;
        self.reading.bytes += length as u64;
        Ok(length)
    }
}

impl Run<'_> {
    /// Files that are being written may not form a valid archive, so this returns as much as it can parse.
    async fn read(&mut self, data: &Data, below: &str) -> Result<(Contents, Reading)> {
        let began = Instant::now();
        let limit = match self.args.check {
            true => MAX_READ,
            false => Duration::MAX,
        };
        let relay = Relay {
            console: &mut self.session.console,
            title: format!("volume {}: measuring", data.name),
            from: self.old.archive(&data.origin, below).await?,
        };
        let parse = async |reader: Reader| {
            let read = blocking(reader, move |from| {
                let reading = Reading {
                    bytes: 0,
                    took: Duration::ZERO,
                    is_complete: true,
                };
                let (mut contents, mut tar) = (
                    Contents::default(),
                    Metered {
                        from,
                        began,
                        limit,
                        reading,
                    },
                );
                if contents.add(&mut tar).is_err() {
                    io::copy(&mut tar, &mut io::sink())?;
                }
                Ok((contents, tar.reading))
            });
            read.await.map_err(Error::file("cannot read its files"))
        };
        Ok(relay.to(parse, ready(Ok(()))).await?.0)
    }

    /// Reports the files that a copy would lack, or that their service could not read there.
    pub(super) async fn read_ahead(&mut self, steps: &[Step<'_>]) -> Result<()> {
        let (old, mut users) = (self.old, Vec::new());
        for container in &old.project.containers {
            users.push((container, old.users(container).await));
        }
        for (data, ..) in steps {
            let (contents, reading) = self.read(data, ".").await?;
            let mut listed = BTreeSet::new();
            let mut lack = self.first_unlisted(data, &contents, &mut listed).await?;
            if lack.is_none() && old.hides_directories() {
                lack = self.first_hidden(data, &contents).await?;
            }
            // A file that has shrunk ends the archive too, but only once.
            if reading.is_complete
                && let Some(cut) = &contents.cut
                && let Ok(path) = str::from_utf8(cut)
                && let Ok((alone, again)) = self.read(data, path).await
                && alone.cut.is_some()
                && again.is_complete
            {
                lack = Some(self.lacks(data, "cannot read", path));
            }
            if let Some(text) = lack {
                (self.report).add(Level::Error, &format!("volume {}", data.name), text);
            }
            for (container, users) in &users {
                let closed =
                    access::unreadable((container, users), (data, &contents), &mut self.report);
                let mut findings = Findings {
                    report: &mut self.report,
                    service: service_of(container),
                    is_rehearsed: self.is_rehearsed,
                };
                for (target, text) in closed {
                    findings.fails(&target, &text);
                }
            }
            let is_exported = old.is_exported(&data.origin);
            let members = contents.members.into_iter();
            let sparse = members.filter(|(_, member)| !is_exported && is_sparse(member));
            let seen = Seen {
                reading,
                sparse: sparse.map(|it| it.0).collect(),
                listed,
            };
            self.seen.insert(data.name.clone(), seen);
        }
        Ok(())
    }

    /// Describes a directory that `find` has seen, and that no archive has.
    async fn first_hidden(&mut self, data: &Data, contents: &Contents) -> Result<Option<String>> {
        let found = tokio::time::timeout(MAX_FIND, self.old.find_directories(&data.origin)).await;
        let Some(found) = found.unwrap_or(Ok(None))? else {
            let name = format!("{}:directories", data.name);
            self.report.refuse(&format!("volume {}", data.name), &name, &format!(
                "this version of Docker omits directories that root cannot list, and no image has a 'find' that could look for them in time in {}: upgrade Docker to 24 or later",
                data.from
            ));
            return Ok(None);
        };
        let parents = found.iter().filter_map(|it| Some(it.rsplit_once('/')?.0));
        let parents = BTreeSet::from_iter(parents);
        for path in found.iter().filter(|it| !parents.contains(it.as_str())) {
            // It may just be new, or gone by now.
            if !contents.members.contains_key(path.as_bytes())
                && let Ok((alone, _)) = self.read(data, path).await
                && alone.members.is_empty()
            {
                return Ok(Some(self.lacks(data, "cannot list", path)));
            }
        }
        Ok(None)
    }

    fn lacks(&self, data: &Data, what: &str, path: &str) -> String {
        format!(
            "root on {} {what} ./{path} of {}, as on a share with root_squash, so a copy would lack files: let root read it, or pass --skip {name} and fill that volume with 'starling volume import {name}'",
            self.old.info.name,
            data.from,
            name = data.name
        )
    }

    /// Describes a directory that only looks empty, or that may. Adds the others to `listed`.
    async fn first_unlisted(
        &self,
        data: &Data,
        contents: &Contents,
        listed: &mut BTreeSet<Vec<u8>>,
    ) -> Result<Option<String>> {
        // Starling fails in place of omitting files.
        if self.old.daemon.is_starling {
            return Ok(None);
        }
        for Doubt { path, lookup_tells } in access::doubts(contents) {
            let is_unfinished = (contents.cut.iter()).any(|it| it.starts_with(&path));
            if listed.contains(&path) || is_unfinished {
                continue;
            }
            let shown = String::from_utf8_lossy(&path).into_owned();
            if !lookup_tells || shown.as_bytes() != path {
                return Ok(Some(format!(
                    "./{shown} of {} looks empty, but nothing shows that root on {} can list it: run 'chmod o+rx' on it",
                    data.from, self.old.info.name
                )));
            }
            if !self.old.can_look_into(&data.origin, &shown).await? {
                return Ok(Some(self.lacks(data, "cannot list", &shown)));
            }
            listed.insert(path);
        }
        Ok(None)
    }

    /// Fails if the archive of the stopped project may lack files. It asks only about the directories that are new.
    pub(super) async fn confirm_all_listed(
        &mut self,
        data: &Data,
        theirs: &Contents,
    ) -> Result<()> {
        let seen = self.seen.get_mut(&data.name);
        let mut listed = seen.map_or_else(BTreeSet::new, |it| std::mem::take(&mut it.listed));
        match self.first_unlisted(data, theirs, &mut listed).await? {
            Some(text) => Err(Error::Failed(text)),
            None => Ok(()),
        }
    }

    /// The holes that the sparse files have now.
    pub(super) async fn holes(&mut self, data: &Data) -> Holes {
        let (paths, mut holes) = (self.seen.get(&data.name), Holes::new());
        for path in paths.map(|it| it.sparse.clone()).unwrap_or_default() {
            // The file may be gone. Any other obstacle fails the copy too.
            if let Ok(name) = str::from_utf8(&path)
                && let Ok((mut alone, _)) = self.read(data, name).await
                && let Some((_, member)) = alone.members.pop_first()
            {
                holes.insert(path, member.holes);
            }
        }
        holes
    }
}
