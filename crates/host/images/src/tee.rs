//! Stores a stream as a blob while it is unpacked.

use std::io::{self, Read};

use crate::error::StoreError;
use crate::store::{BlobWriter, CHUNK};

/// Writes what is read through it to a blob.
pub(crate) struct Tee<R> {
    source: R,
    blob: BlobWriter,
    failure: Option<TeeError>,
}

/// Which side failed. The reader would mistake either failure for a damaged tar.
pub(crate) enum TeeError {
    Source(io::Error),
    Store(StoreError),
}

impl<R: Read> Tee<R> {
    pub(crate) fn new(source: R, blob: BlobWriter) -> Self {
        Self {
            source,
            blob,
            failure: None,
        }
    }

    /// Returns the error of a failed read, if any.
    pub(crate) fn check(&mut self) -> Result<(), TeeError> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// Reads the rest of the source and returns the complete blob.
    pub(crate) fn drain(mut self) -> Result<BlobWriter, TeeError> {
        self.check()?;
        let mut buffer = vec![0; CHUNK];
        while self.pass(&mut buffer)? > 0 {}
        Ok(self.blob)
    }

    fn pass(&mut self, buffer: &mut [u8]) -> Result<usize, TeeError> {
        let count = loop {
            match self.source.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read.map_err(TeeError::Source)?,
            }
        };
        self.blob.write(&buffer[..count]).map_err(TeeError::Store)?;
        Ok(count)
    }
}

impl<R: Read> Read for Tee<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.pass(buffer).map_err(|failure| {
            self.failure.get_or_insert(failure);
            io::Error::other("the transfer failed")
        })
    }
}
