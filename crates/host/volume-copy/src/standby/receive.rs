//! The standby's half of a round: it compares the listing with its own, fetches the differences, and commits them.

use super::check::{self, Depth};
use super::record::{self, Committed, Contents, FILES, Moment, Record};
use super::staging::{self, Progress, Staging};
use super::wire::{self, Header, Kind};
use super::{journal, remove};
use crate::mirror::listing::{self, Listed};
use crate::mirror::{BUFFER, Frame, Hash, Step, Transfer, digest, hash, invalid, measure, put};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

/// One round, as its receiver sees it.
pub struct Round<'a> {
    /// What it copies.
    pub kind: Kind,
    /// The copy's directory.
    pub directory: &'a Path,
    /// The names of the volumes, sorted.
    pub volumes: &'a [String],
    /// The connection to the source.
    pub socket: &'a UnixStream,
    /// Counts its progress.
    pub transfer: &'a Transfer,
    /// Ends it, if it fails.
    pub step: Step<'a>,
}

/// For each new file, the position of the old file that it is made from. Inodes differ between primaries, so a renamed file is
/// recognized by its content.
fn pair(old: &[Listed], new: &[Listed]) -> Vec<Option<usize>> {
    let signs: [fn(&Listed) -> Option<Hash>; 5] = [
        |it| Some(hash(&[&it.key, &digest(&it.chunks)])),
        |it| it.chunks.first().map(|_| digest(&it.chunks)),
        |it| Some(it.key),
        |it| it.chunks.first().map(|chunk| chunk.hash),
        |it| it.chunks.last().map(|chunk| chunk.hash),
    ];
    let (mut pairs, mut is_taken) = (vec![None; new.len()], vec![false; old.len()]);
    for sign in signs {
        let left = (0..old.len()).filter(|it| !is_taken[*it]);
        let mut left = BTreeMap::from_iter(left.filter_map(|it| Some((sign(&old[it])?, it))));
        for (file, pair) in new
            .iter()
            .zip(&mut pairs)
            .filter(|(_, pair)| pair.is_none())
        {
            *pair = sign(file)
                .and_then(|sign| left.remove(&sign))
                .inspect(|it| is_taken[*it] = true);
        }
    }
    pairs
}

impl Round<'_> {
    /// Fetches and commits the round. `progress` is what earlier attempts at this round have left.
    pub fn run(&self, progress: &mut Option<Progress>) -> io::Result<()> {
        let (directory, step) = (self.directory, self.step);
        let record = match Record::read_or_recover(directory)? {
            Some(record) => record,
            None => {
                *progress = None;
                self.create()?
            }
        };
        if record.reserved_for.is_some() {
            return Err(io::Error::other(
                "the standby copy is reserved for a takeover, so it takes no round",
            ));
        }
        let (old, damage) = check::copy(directory, &record, Depth::Unknown, step)?;
        if damage.is_some() {
            // The progress of earlier attempts is dropped, because it refers to the files as they were before the damage.
            *progress = None;
        }
        let mut input = BufReader::with_capacity(BUFFER, self.socket);
        let (next, mut contents) =
            self.stage(&record, old, &mut input, progress)
                .or_else(|error| {
                    if matches!(
                        error.kind(),
                        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
                    ) {
                        // The disk is full, so the staged files are deleted: this host's own containers need the space.
                        *progress = None;
                        remove(&record::staged(directory, record.round + 1))?;
                    }
                    Err(error)
                })?;
        self.send(&0_u64.to_be_bytes());
        let Frame::Leave = self.read(&mut input)? else {
            return Err(invalid());
        };
        step()?;
        *progress = None;
        next.write(directory)?;
        journal::finish(directory, next.round, step)?;
        if let Some(damage) = check::files(directory, &mut contents, Depth::Unstamped, step)? {
            let host = if self.kind == Kind::Snapshot {
                "standby"
            } else {
                "new host"
            };
            return Err(io::Error::other(format!(
                "the {host}'s disk did not keep what it received ({damage}): check that disk"
            )));
        }
        self.send(&wire::COMMITTED.to_be_bytes());
        Ok(())
    }

    fn create(&self) -> io::Result<Record> {
        disk::create_private_dir(&self.directory.join(FILES))?;
        let volumes = self
            .volumes
            .iter()
            .map(|name| (name.clone(), Default::default()));
        let record = Record {
            volumes: volumes.collect(),
            ..Record::default()
        };
        record.write(self.directory).map(|()| record)
    }

    fn send(&self, bytes: &[u8]) {
        // A failed write is ignored: if the primary has given up, the next read returns its reason.
        let _ = { self.socket }.write_all(bytes);
    }

    pub(crate) fn read(&self, input: &mut impl Read) -> io::Result<Frame> {
        loop {
            (self.step)()?;
            match Frame::read(input)? {
                Frame::Working => {}
                frame => return Ok(frame),
            }
        }
    }

    /// Refuses a round whose trees do not fit on the disk, before their data is sent. `record` describes the present files.
    fn expect_bytes(&self, record: &Record, bytes: u64) -> io::Result<()> {
        let staged = record::staged(self.directory, record.round + 1);
        disk::create_private_dir(&staged)?;
        // A last round is not checked. It has only the changes, and measuring would keep the service down for longer.
        if self.kind == Kind::Last {
            return Ok(());
        }
        self.transfer.total.store(bytes, Relaxed);
        let held = match &record.snapshot {
            Some(snapshot) => snapshot.bytes,
            None => measure(&File::open(self.directory.join(FILES))?)?,
        };
        staging::check_growth(self.kind, &File::open(staged)?, bytes.saturating_sub(held))
    }

    /// Asks for the round that follows `record`, and returns the new round's record and listing.
    fn begin(&self, record: &Record, input: &mut impl Read) -> io::Result<(Record, Vec<u8>)> {
        let asked_at = Moment::now()?;
        self.send(&(self.kind as u64).to_be_bytes());
        let mut first = self.read(input)?;
        if let (Frame::Estimate(bytes), Kind::Live) = (&first, self.kind) {
            self.expect_bytes(record, *bytes)?;
            first = self.read(input)?;
        }
        let Frame::Header(header) = first else {
            return Err(invalid());
        };
        let header: Header = serde_json::from_slice(&header).map_err(|_| invalid())?;
        let Header {
            volumes,
            term,
            bytes,
            ..
        } = header;
        if !volumes.keys().eq(self.volumes) {
            return Err(io::Error::other(
                "the source host sent other volumes than those of this standby copy",
            ));
        } else if term.len() > wire::MAX_TERM {
            return Err(invalid());
        }
        // The time that the request took to reach the primary is counted as part of the snapshot's age, so the age may be
        // slightly too high.
        let now = Moment::now()?;
        let age = (now.since_boot - asked_at.since_boot).saturating_sub(header.taken_after);
        let snapshot = (self.kind != Kind::Live).then(|| Committed {
            term,
            bytes,
            taken_at: now.minus(age.max(0)),
        });
        self.expect_bytes(record, bytes)?;
        self.kind.limit().check(header.listing_bytes)?;
        let (mut listing, length) = (Vec::new(), header.listing_bytes as usize);
        for start in (0..length).step_by(BUFFER) {
            (self.step)()?;
            listing.resize(length.min(start + BUFFER), 0);
            input.read_exact(&mut listing[start..])?;
        }
        Ok((
            Record {
                volumes,
                round: record.round + 1,
                snapshot,
                reserved_for: None,
                is_streamed: false,
            },
            listing,
        ))
    }

    /// Makes all of the next round durable except its record, which is returned. `old` describes the present files.
    fn stage(
        &self,
        record: &Record,
        old: Contents,
        input: &mut impl Read,
        kept: &mut Option<Progress>,
    ) -> io::Result<(Record, Contents)> {
        let (directory, round) = (self.directory, record.round + 1);
        disk::create_private_dir(&directory.join(FILES))?;
        let (next, mut listing) = self.begin(record, input)?;
        let staged = record::staged(directory, round);
        let (scratch, is_still) = (File::open(&staged)?, self.kind != Kind::Live);
        listing::check(&listing, self.volumes.len(), is_still, &scratch, self.step)?;

        let mut files = listing::files(&listing)?;
        let (mut names, mut changed) = (Vec::new(), Vec::new());
        for (new, pair) in files.iter().zip(pair(&old.files, &files)) {
            // A new file's name is the same in each attempt at this round, and differs from the name of any old file.
            let name = pair.map_or_else(
                || hash(&[&new.key, &round.to_be_bytes()]),
                |it| old.names[it],
            );
            names.push(name);
            let old = pair.map(|it| &old.files[it]);
            if old.is_none_or(|old| old.size != new.size || old.chunks != new.chunks) {
                changed.push(staging::Changed { name, old, new });
            }
        }
        let progress = kept.get_or_insert_with(|| Progress::new(scratch));
        let mut staging = Staging::new(self, &staged, progress);
        for batch in staging.prepare(&changed)?.chunks(wire::MAX_REQUESTS) {
            let (mut bytes, mut offers) = (Vec::new(), Vec::new());
            put(&mut bytes, &[batch.len() as u64], &[])?;
            for wanted in batch {
                let offer = staging.offer(wanted)?;
                offer.request.write(&mut bytes)?;
                offers.push(offer);
            }
            self.send(&bytes);
            for (wanted, offer) in batch.iter().zip(offers) {
                staging.receive(wanted, offer, input)?;
            }
        }
        let amended = std::mem::take(&mut staging.amended);
        staging.write_journal(&changed, listing.len() as u64)?;
        if !amended.is_empty() {
            listing::amend(&mut listing, &amended)?;
            files = listing::files(&listing)?;
        }
        (self.step)()?;
        let contents = Contents {
            listing,
            files,
            names,
        };
        contents.write(directory, round)?;
        (self.step)()?;
        if let Err(error) = rustix::fs::syncfs(&progress.disk) {
            // After a failed sync, the page cache may have data that the disk lacks, so all that was staged is dropped.
            *kept = None;
            return remove(&staged).and(Err(error.into()));
        }
        Ok((next, contents))
    }
}
