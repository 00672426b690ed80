//! Begins a standby copy from the old copies of its volumes on this host, so that its first round fetches only differences.
//!
//! This is a live round from this host to itself. It only reads the old copies. A live round commits no snapshot, so their data
//! cannot take over before a round from the primary has confirmed it.

use super::step;
use crate::engine::Engine;
use crate::volumes::copies::RETIRED_LABEL;
use crate::volumes::{Transfer, VolumeMark};
use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::os::unix::net::UnixStream;
use volume_copy::mirror::{BUFFER, Basis, Index};
use volume_copy::standby::record::{Description, Record};
use volume_copy::standby::wire::{self, Header, Kind};
use volume_copy::standby::{receive, staging};

fn serve(socket: &UnixStream, volumes: &[String], indexes: &[Index]) -> io::Result<()> {
    let header = Header {
        volumes: volumes
            .iter()
            .map(|name| (name.clone(), Description::default()))
            .collect(),
        term: String::new(),
        taken_after: 0,
        bytes: indexes.iter().map(|index| index.bytes).sum(),
        listing_bytes: indexes.iter().map(|index| index.listing.len() as u64).sum(),
    };
    let (mut input, mut out) = (
        BufReader::with_capacity(BUFFER, socket),
        BufWriter::with_capacity(BUFFER, socket),
    );
    wire::expect(&mut input, Kind::Live as u64)?;
    wire::send(
        Kind::Live,
        &header,
        indexes,
        &mut input,
        &mut out,
        &|| Ok(()),
        &|| Ok(()),
    )
    .map_err(|error| wire::give_up(error, &mut out))
}

impl Engine {
    /// Opens the old copy that was most recently the volume on this host. It may still have the volume's name, if the order to
    /// retire it has not arrived yet.
    pub(super) fn former_volume(&self, name: &str) -> Option<File> {
        if matches!(self.volume_mark(name), Ok(VolumeMark::Marked(_)))
            && let Ok(root) = File::open(self.0.volumes.directory(name).ok()?.join("_data"))
        {
            return Some(root);
        }
        let volumes = self.volumes().into_iter().map(|view| view.volume);
        let retired = volumes.filter(|volume| {
            // The copy must have a mark too, because anyone may set the label, but only the swarm writes a chain.
            volume
                .labels
                .get(RETIRED_LABEL)
                .is_some_and(|of| of == name)
                && matches!(self.as_copy(volume), Ok(Some(copy)) if !copy.mark.is_empty())
        });
        let newest = retired
            .max_by_key(|volume| volume.mountpoint.parent()?.metadata().ok()?.modified().ok())?;
        File::open(newest.mountpoint).ok()
    }

    /// Fills a new standby copy from this host's old copies. Does nothing if the copy has had a round, or this host lacks one
    /// of the volumes. This blocks.
    ///
    /// # Errors
    /// When `transfer` is canceled, or on an I/O error. The first round then fetches whatever is missing.
    pub fn seed_standby(
        &self,
        id: &str,
        volumes: &[String],
        transfer: &Transfer,
    ) -> io::Result<()> {
        let mut volumes = volumes.to_vec();
        volumes.sort_unstable();
        let (volumes, step) = (&volumes[..], || step(transfer));
        self.0.volumes.standbys.change(id, |directory, progress| {
            if super::convert::is_streamed(directory)
                || Record::read_or_recover(directory)?.is_some_and(|record| record.round > 0)
            {
                return Ok(());
            }
            let Some(roots) = volumes
                .iter()
                .map(|name| self.former_volume(name))
                .collect::<Option<Vec<_>>>()
            else {
                return Ok(());
            };
            let indexes = volumes
                .iter()
                .zip(&roots)
                .map(|(name, root)| Index::new(name, root, Basis::None, &step));
            let indexes = indexes.collect::<io::Result<Vec<_>>>()?;
            let bytes = indexes.iter().map(|index| index.bytes).sum();
            disk::create_private_dir(&self.0.paths.standbys())?;
            disk::create_private_dir(directory)?;
            // The room is checked as for a snapshot, because a live round would use the disk's reserve too.
            staging::check_growth(Kind::Snapshot, &File::open(directory)?, bytes)?;
            let (ours, theirs) = UnixStream::pair()?;
            std::thread::scope(move |scope| {
                // The thread's result is not needed: its error arrives in the stream, and it ends when the socket is dropped.
                std::thread::Builder::new()
                    .spawn_scoped(scope, move || serve(&theirs, volumes, &indexes))?;
                let round = receive::Round {
                    kind: Kind::Live,
                    directory,
                    volumes,
                    socket: &ours,
                    transfer,
                    step: &step,
                };
                round.run(progress)
            })?;
            tracing::info!(id, bytes, "began a standby copy from this host's old copy");
            Ok(())
        })
    }
}
