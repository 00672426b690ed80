//! Adds a layer to a chain. The caller's thread produces the tar and writes it to disk while another thread hashes it.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::num::NonZeroU64;
use std::path::Path;

use super::{Chain, ChainError, DRAFT_BLOB, LayerLocation};
use crate::catalog::Images;
use crate::compression::{self, Unsupported};
use crate::error::{FormatError, LayerError, StoreError};
use crate::layers::relay::{self, Feeder, Relayed};
use crate::layers::{self, MAX_LAYERS, StagedLayer};
use crate::store::Temporary;
use crate::unpack::{self, Unpacked};

/// Writeback starts after this many bytes of a tar, so that the build's single sync has less to wait for.
const WRITE_BEHIND: u64 = 32 << 20;

impl Images {
    /// Adds a draft on `parent` from the uncompressed tar that `write` produces, with OCI whiteouts. Blocks.
    pub fn add_layer<E: From<ChainError>>(
        &self,
        parent: &Chain,
        write: impl FnOnce(&mut dyn Write) -> Result<(), E>,
    ) -> Result<Chain, E> {
        let directory = self.begin_draft(parent)?;
        let files = directory.path().join("diff");
        layers::make_root(&files).map_err(ChainError::from)?;
        let unpacked = record(&directory, write, |tar| unpack::unpack(tar, &files))?;
        Ok(self.end_draft(parent, unpacked, directory)?)
    }

    /// Like [`Images::add_layer`], for a tar that may be compressed. Blocks.
    pub fn add_packed(&self, parent: &Chain, blob: impl Read) -> Result<Chain, ChainError> {
        let tar = compression::decompress(blob).map_err(unpack::corrupt)?;
        let tar = tar.map_err(|Unsupported(name)| LayerError::Compression(name))?;
        self.add_layer(parent, |to| {
            Ok(copy_buffered(tar, to).map_err(unpack::corrupt)?)
        })
    }

    /// Stacks the top layer of `top` on another parent. Blocks.
    pub fn restack(&self, top: &Chain, onto: &Chain) -> Result<Chain, ChainError> {
        match top.blob()? {
            None => Ok(onto.clone()),
            Some(_) if top.parent().id() == onto.id() => Ok(top.clone()),
            Some(blob) => self.add_packed(onto, blob),
        }
    }

    /// Adds a draft from `upper`, the writable layer of an unmounted overlay on `parent`. `tar` has the same content
    /// and must read the directory through a descriptor, because the directory is first moved into the store, unless it
    /// is on another file system. Blocks.
    pub fn add_directory(
        &self,
        parent: &Chain,
        upper: &Path,
        tar: impl Read,
    ) -> Result<Chain, ChainError> {
        let write = |to: &mut dyn Write| {
            copy_buffered(tar, to)
                .map_err(|error| ChainError::from(StoreError::new("create a layer", error)))
        };
        let directory = self.begin_draft(parent)?;
        match fs::rename(upper, directory.path().join("diff")) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                return self.add_layer(parent, write);
            }
            moved => moved.map_err(StoreError::at("move", upper))?,
        }
        let measured = record(&directory, write, unpack::measure)?;
        self.end_draft(parent, measured, directory)
    }

    fn begin_draft(&self, parent: &Chain) -> Result<Temporary, ChainError> {
        if parent.depth() >= MAX_LAYERS {
            return Err(FormatError::TooManyLayers(parent.depth() + 1).into());
        }
        Ok(self.inner.store.temporary_dir("draft")?)
    }

    fn end_draft(
        &self,
        parent: &Chain,
        unpacked: Unpacked,
        directory: Temporary,
    ) -> Result<Chain, ChainError> {
        let blob = (unpacked.diff_id.clone(), unpacked.tar_size);
        let staged = layers::stage_above((unpacked, directory), blob, parent.id().cloned())?;
        layers::complete_above(&staged, &parent.lower().directories)?;
        let StagedLayer {
            layer, directory, ..
        } = staged;
        let location = LayerLocation {
            files: directory.path().join("diff"),
            blob: directory.path().join(DRAFT_BLOB),
            pins: 0,
            hold: None,
            draft: Some(directory),
        };
        let equal = self
            .inner
            .stored(&layer.chain_id)
            .filter(|_| parent.is_kept());
        Ok(parent.clone().with(equal.unwrap_or((layer, location))))
    }
}

/// Copies in chunks that are large enough to justify a system call.
fn copy_buffered(mut from: impl Read, to: &mut dyn Write) -> io::Result<()> {
    let mut block = vec![0; relay::BLOCK];
    while block.len() == relay::BLOCK {
        relay::fill(&mut from, &mut block)?;
        to.write_all(&block)?;
    }
    Ok(())
}

/// Writes the output of `write` to the draft's blob, and passes the same bytes to `consume`.
fn record<E: From<ChainError>>(
    directory: &Temporary,
    write: impl FnOnce(&mut dyn Write) -> Result<(), E>,
    consume: impl FnOnce(Relayed) -> Result<Unpacked, LayerError> + Send,
) -> Result<Unpacked, E> {
    let path = directory.path().join(DRAFT_BLOB);
    let file = crate::store::create(&path).map_err(ChainError::from)?;
    let produce = |feeder: &mut Feeder| {
        let both = TeeWriter {
            file,
            feeder,
            written: 0,
            begun: 0,
            failure: None,
        };
        let mut both = BufWriter::with_capacity(relay::BLOCK, both);
        // A flush error is recorded in `failure`.
        let written = write(&mut both).map(|()| drop(both.flush()));
        (written, both.into_parts().0.failure)
    };
    let ((written, failure), consumed) = relay::between(produce, consume)
        .map_err(|error| ChainError::from(StoreError::new("start a thread", error)))?;
    // One failure causes the others, so report the first.
    match failure {
        Some(Failure::Disk(error)) => {
            return Err(ChainError::from(StoreError::new("write a layer", error)).into());
        }
        Some(Failure::Consumer) => {}
        None => written?,
    }
    Ok(consumed.map_err(ChainError::from)?)
}

/// Writes to the blob and to the other thread.
struct TeeWriter<'a> {
    file: File,
    feeder: &'a mut Feeder,
    written: u64,
    /// The number of bytes for which writeback has been requested.
    begun: u64,
    failure: Option<Failure>,
}

enum Failure {
    Disk(io::Error),
    Consumer,
}

impl Write for TeeWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(relay::BLOCK)];
        let passed = match self.feeder.feed(bytes) {
            true => self.file.write_all(bytes).map_err(Failure::Disk),
            false => Err(Failure::Consumer),
        };
        if let Err(failure) = passed {
            self.failure.get_or_insert(failure);
            return Err(io::Error::other("the layer cannot be written"));
        }
        self.written += bytes.len() as u64;
        if self.written - self.begun >= WRITE_BEHIND {
            let length = NonZeroU64::new(self.written - self.begun);
            // Only a hint: Linux starts writeback and does not wait for it.
            let _ =
                rustix::fs::fadvise(&self.file, self.begun, length, rustix::fs::Advice::DontNeed);
            self.begun = self.written;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
