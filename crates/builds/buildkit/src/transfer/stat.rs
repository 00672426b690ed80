//! Go's file modes.

use rustix::fs::{FileType, RawMode};

use crate::proto::Stat;

const DIRECTORY: u32 = 1 << 31;
const SYMLINK: u32 = 1 << 27;
const DEVICE: u32 = 1 << 26;
const FIFO: u32 = 1 << 25;
const CHARACTERS: u32 = 1 << 21;
/// Set-user-id, set-group-id and sticky: Go's bit and the kernel's.
const SPECIAL: [(u32, u32); 3] = [(1 << 23, 0o4000), (1 << 22, 0o2000), (1 << 20, 0o1000)];

/// The type of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A regular file, the only kind that has data.
    File,
    /// A hard link to the earlier entry `linkname`.
    HardLink,
    /// A directory.
    Directory,
    /// A symbolic link to `linkname`.
    Symlink,
    /// A named pipe.
    Fifo,
    /// A character device.
    CharDevice,
    /// A block device.
    BlockDevice,
}

impl Stat {
    /// The type of the entry.
    pub fn kind(&self) -> Kind {
        match self.mode {
            mode if mode & DIRECTORY != 0 => Kind::Directory,
            mode if mode & SYMLINK != 0 => Kind::Symlink,
            mode if mode & FIFO != 0 => Kind::Fifo,
            mode if mode & CHARACTERS != 0 => Kind::CharDevice,
            mode if mode & DEVICE != 0 => Kind::BlockDevice,
            _ if self.linkname.is_empty() => Kind::File,
            _ => Kind::HardLink,
        }
    }

    /// The twelve bits of `chmod`.
    pub fn permissions(&self) -> u32 {
        let special = SPECIAL.iter().filter(|(go, _)| self.mode & go != 0);
        special.fold(self.mode & 0o777, |all, (_, unix)| all | unix)
    }

    /// Go's mode for an `st_mode`.
    pub(super) fn mode_of(mode: RawMode) -> u32 {
        let kind = match FileType::from_raw_mode(mode) {
            FileType::Directory => DIRECTORY,
            FileType::Symlink => SYMLINK,
            FileType::Fifo => FIFO,
            FileType::CharacterDevice => DEVICE | CHARACTERS,
            FileType::BlockDevice => DEVICE,
            _ => 0,
        };
        #[allow(clippy::useless_conversion, reason = "it has 16 bits on macOS")]
        let mode = u32::from(mode);
        let special = SPECIAL.iter().filter(|(_, unix)| mode & unix != 0);
        special.fold(kind | (mode & 0o777), |all, (go, _)| all | go)
    }
}
