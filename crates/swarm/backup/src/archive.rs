//! The plain content of a backup: the line `starling-backup FORMAT`, a line of JSON, the state, and the SHA-256 of all
//! that.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

const MAGIC: &str = "starling-backup ";
/// Raised when an older version would misread an archive.
const FORMAT: u32 = 1;
const CHECKSUM_BYTES: usize = 32;
/// The largest backup that is read into memory: several times the limit of a cluster's state.
pub const MAX_BYTES: usize = 2 << 30;

/// What a backup says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Header {
    /// The cluster's ID.
    #[serde(rename = "ClusterID")]
    pub cluster_id: String,
    /// The log index of the state.
    pub index: u64,
    /// When it was made, in RFC 3339.
    pub created_at: String,
    /// The version of Starling that made it.
    pub version: String,
    /// The log format of the state.
    pub state_format: u32,
    /// Whether it was made without a quorum, so that it may lack acknowledged writes.
    pub stale: bool,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of services.
    pub services: usize,
    /// The number of secrets and configs.
    pub secrets_and_configs: usize,
    /// The number of networks.
    pub networks: usize,
}

/// A backup without its encryption.
pub struct Archive<'a> {
    /// Its description.
    pub header: Header,
    /// The store's snapshot, with every secret of the cluster.
    pub state: &'a [u8],
}

/// Why an archive cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// It does not begin as an archive does.
    #[error("it is not a backup of a swarm")]
    Foreign,
    /// A later version wrote it.
    #[error(
        "it has format {0}, and this version of starling reads format {FORMAT}: upgrade starling first"
    )]
    Newer(u32),
    /// It does not match its checksum.
    #[error(
        "it is incomplete or was changed, because its checksum does not match: use another backup"
    )]
    Damaged,
}

impl<'a> Archive<'a> {
    /// The archive's bytes.
    pub fn encode(&self) -> Vec<u8> {
        let header = serde_json::to_string(&self.header).expect("a header has only plain fields");
        let mut bytes = format!("{MAGIC}{FORMAT}\n{header}\n").into_bytes();
        bytes.reserve_exact(self.state.len() + CHECKSUM_BYTES);
        bytes.extend_from_slice(self.state);
        let checksum = Sha256::digest(&bytes);
        bytes.extend_from_slice(&checksum);
        bytes
    }

    /// Reads and verifies an archive.
    ///
    /// # Errors
    /// See [`ArchiveError`].
    pub fn decode(bytes: &'a [u8]) -> Result<Archive<'a>, ArchiveError> {
        let format = line(bytes).and_then(|(first, _)| {
            let number = str::from_utf8(first).ok()?.strip_prefix(MAGIC)?;
            number.parse::<u32>().ok()
        });
        // A later format may have another checksum, so the format comes first.
        match format.ok_or(ArchiveError::Foreign)? {
            FORMAT => {}
            0 => return Err(ArchiveError::Foreign),
            newer => return Err(ArchiveError::Newer(newer)),
        }
        let verified = || {
            let (content, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
            (Sha256::digest(content)[..] == checksum[..]).then_some(())?;
            let (_, after_format) = line(content)?;
            let (header, state) = line(after_format)?;
            let header = serde_json::from_slice(header).ok()?;
            Some(Archive { header, state })
        };
        verified().ok_or(ArchiveError::Damaged)
    }
}

/// The first line, and what follows it.
fn line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some((&bytes[..end], &bytes[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cut_and_every_changed_byte_is_noticed() {
        let header = Header {
            index: 7,
            ..Header::default()
        };
        let state = b"two\nlines";
        let bytes = Archive { header, state }.encode();
        let read = Archive::decode(&bytes).unwrap();
        assert_eq!((read.header.index, read.state), (7, &state[..]));
        for at in 0..bytes.len() {
            assert!(Archive::decode(&bytes[..at]).is_err(), "cut at {at}");
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(Archive::decode(&changed).is_err(), "changed at {at}");
        }
    }

    #[test]
    fn a_newer_format_is_named() {
        let error = Archive::decode(b"starling-backup 2\nanything").err();
        assert_eq!(error, Some(ArchiveError::Newer(2)));
    }
}
