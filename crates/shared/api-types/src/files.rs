//! A container's files: path metadata, file system changes, and commits.

use crate::macros::go_json;
use crate::time::Timestamp;

/// Header of `HEAD` and `GET /containers/{id}/archive`: a [`PathStat`] as JSON in standard base64.
pub const PATH_STAT_HEADER: &str = "x-docker-container-path-stat";

go_json! {
    /// The metadata of a path in a container.
    pub struct PathStat {
        /// The last component of the path.
        name: String = "name",
        size: i64 = "size",
        /// Go's `FileMode`: see [`PathStat::mode_of`].
        mode: u32 = "mode",
        mtime: Timestamp = "mtime",
        /// For a symlink: the fully resolved absolute path in the container.
        link_target: String = "linkTarget",
    }

    /// An entry of `GET /containers/{id}/changes`, which returns `null` if there are no changes.
    pub struct FileChange {
        /// 0 changed, 1 added, 2 deleted.
        kind: u32 = "Kind",
        path: String = "Path",
    }

    /// The response to `POST /commit`.
    pub struct CommitResponse {
        id: String = "Id",
    }
}

const DIRECTORY: u32 = 1 << 31;
const SYMLINK: u32 = 1 << 27;
const DEVICE: u32 = 1 << 26;
const PIPE: u32 = 1 << 25;
const SOCKET: u32 = 1 << 24;
const CHARACTERS: u32 = 1 << 21;
/// Setuid, setgid and sticky: the kernel's bit and Go's.
const SPECIAL: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];

impl PathStat {
    /// Go's `FileMode` for the kernel's `st_mode`.
    pub fn mode_of(mode: u32) -> u32 {
        let kind = match mode & 0o170_000 {
            0o040_000 => DIRECTORY,
            0o120_000 => SYMLINK,
            0o060_000 => DEVICE,
            0o020_000 => DEVICE | CHARACTERS,
            0o010_000 => PIPE,
            0o140_000 => SOCKET,
            _ => 0,
        };
        let special = SPECIAL.iter().filter(|(bit, _)| mode & bit != 0);
        special.fold(kind | (mode & 0o777), |all, (_, bit)| all | bit)
    }

    /// Whether it is a directory.
    pub fn is_directory(&self) -> bool {
        self.mode & DIRECTORY != 0
    }

    /// Whether it is a symbolic link.
    pub fn is_symlink(&self) -> bool {
        self.mode & SYMLINK != 0
    }

    /// Whether it is a regular file.
    pub fn is_file(&self) -> bool {
        self.mode & (DIRECTORY | SYMLINK | DEVICE | PIPE | SOCKET) == 0
    }
}
