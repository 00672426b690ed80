//! This host's key, and the addresses derived from keys.

use boringtun::x25519::{PublicKey, StaticSecret};
use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv6Addr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// The key file. It is on volatile storage, so the key survives a daemon restart but not a reboot.
const FILE: &str = "key";
/// The prefix of all addresses inside the tunnels: a randomly chosen unique local prefix.
const PREFIX: [u8; 6] = [0xfd, 0x7c, 0x3a, 0x1e, 0x90, 0xb2];
pub(super) const PREFIX_LENGTH: u8 = 48;

/// A key pair.
#[derive(Clone)]
pub(super) struct Key {
    pub(super) secret: StaticSecret,
    pub(super) public: PublicKey,
}

impl Key {
    /// Loads the key, or generates one. If a new key cannot be saved, it lasts only as long as this daemon.
    pub(super) fn in_directory(directory: &Path) -> io::Result<Key> {
        let path = directory.join(FILE);
        let mut bytes = [0; 32];
        let there = File::open(&path).and_then(|mut file| file.read_exact(&mut bytes));
        if there.is_err() {
            File::open("/dev/urandom")?.read_exact(&mut bytes)?;
            let mut options = OpenOptions::new();
            let options = options.write(true).create(true).truncate(true).mode(0o600);
            let written = options
                .open(&path)
                .and_then(|mut file| file.write_all(&bytes));
            if let Err(error) = written {
                tracing::warn!(%error, path = %path.display(), "cannot save this host's key for encrypted networks");
            }
        }
        let secret = StaticSecret::from(bytes);
        let public = PublicKey::from(&secret);
        Ok(Key { secret, public })
    }

    pub(super) fn public(&self) -> [u8; 32] {
        self.public.to_bytes()
    }
}

/// Removes the key file, if it exists.
pub(super) fn remove(directory: &Path) -> io::Result<()> {
    match std::fs::remove_file(directory.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The address inside the tunnels of the host with this public key. It contains 80 bits of the key.
pub(crate) fn address_of(key: &[u8; 32]) -> IpAddr {
    let mut octets = [0; 16];
    let (prefix, own) = octets.split_at_mut(PREFIX.len());
    prefix.copy_from_slice(&PREFIX);
    own.copy_from_slice(&key[..10]);
    Ipv6Addr::from(octets).into()
}
