//! The numbers of TCP sockets in a network namespace. Reading them takes microseconds, while a list of its sockets visits a
//! table of the whole host.

use std::fs::File;
use std::io::{self, Read, Seek};

/// Each file with the start of its line about TCP.
const FILES: [(&str, &str); 2] = [("sockstat", "TCP: inuse "), ("sockstat6", "TCP6: inuse ")];

/// Stays bound to its namespace.
#[derive(Debug)]
pub(crate) struct SocketCounts([io::Result<File>; 2]);

impl SocketCounts {
    /// For the calling thread's namespace.
    pub(crate) fn here() -> SocketCounts {
        SocketCounts(FILES.map(|(name, _)| File::open(format!("/proc/thread-self/net/{name}"))))
    }

    /// The sockets of IPv4 and IPv6 that listen or are connected, unless either number is unknown.
    pub(crate) fn read(&self) -> Option<[u32; 2]> {
        let count = |family: usize| {
            let (mut file, mut text) = (self.0[family].as_ref().ok()?, String::new());
            file.rewind()
                .and_then(|()| file.read_to_string(&mut text))
                .ok()?;
            let rest = text
                .lines()
                .find_map(|it| it.strip_prefix(FILES[family].1))?;
            rest.split(' ').next()?.parse().ok()
        };
        Some([count(0)?, count(1)?])
    }
}
