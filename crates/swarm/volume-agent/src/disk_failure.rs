//! Tells a failed disk from other errors.

use nix::errno::Errno;
use std::io;

/// Whether the error comes from a disk or a file system that has failed, rather than from a lack of resources.
pub fn is_disk_failure(error: &io::Error) -> bool {
    use Errno::{EBADMSG, EIO, ENODEV, ENXIO, EROFS, EUCLEAN};
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(
        errno,
        Some(EIO | EROFS | EUCLEAN | EBADMSG | ENODEV | ENXIO)
    )
}
