//! Encryption at rest: entries and snapshots hold the cluster's keys and its users' secrets.
//!
//! AES-256-GCM (NIST SP 800-38D) with one key per member, stored next to the log ([`key_file`]). Each sealed part names
//! its key, so the key can be replaced while the member runs. Nonces are random: the mode's limit of 2^32 entries is far
//! beyond a member's lifetime.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, RwLock};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};

use crate::StartError;
use crate::key_file::{self, KeyBytes, WrappingKey};

const TAG_LEN: usize = 16;
/// The block size of sealed snapshots. Blocks allow reading part of a snapshot without the rest.
pub(crate) const BLOCK: usize = 64 << 10;
/// The size of a sealed block.
const SEALED_BLOCK: usize = BLOCK + TAG_LEN;
/// Random bytes of a snapshot's nonces; the rest counts its blocks.
const PREFIX_LEN: usize = NONCE_LEN - 4;

/// Why sealed data could not be decrypted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    #[error(
        "it is sealed with the key {found:08x}, but the file `key` beside it holds {ours:08x}; put the right key file back"
    )]
    OtherKey { found: u32, ours: u32 },
    #[error("a sealed part is damaged or was changed")]
    Damaged,
}

/// The keys of one member.
pub(crate) struct Seal {
    /// The newest first. Retired keys stay here, because a replaced snapshot may still be read through its open file.
    keys: RwLock<Vec<Arc<Key>>>,
    /// Held while the key file is written. Sealing does not wait for it.
    file: Mutex<KeyFile>,
    /// Authenticated with all sealed data, so that another member's data is rejected.
    owner: [u8; 8],
    random: SystemRandom,
}

struct Key {
    id: u32,
    cipher: LessSafeKey,
}

/// What the key file holds.
struct KeyFile {
    keys: Vec<KeyBytes>,
    wrapping: Option<WrappingKey>,
}

impl Key {
    fn new(key: &KeyBytes) -> Arc<Key> {
        let digest = ring::digest::digest(&ring::digest::SHA256, key);
        let id: [u8; 4] = digest.as_ref()[..4].try_into().expect("a digest is longer");
        let unbound = UnboundKey::new(&AES_256_GCM, key).expect("the key has the cipher's length");
        Arc::new(Key {
            id: u32::from_be_bytes(id),
            cipher: LessSafeKey::new(unbound),
        })
    }
}

impl std::fmt::Debug for Seal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Seal({:08x})", self.id())
    }
}

impl Seal {
    /// Loads the keys from `dir`, or generates one if none exists. With `wrapping`, the file is wrapped when this
    /// returns. Blocking.
    pub(crate) fn open(
        dir: &Path,
        raft_id: u64,
        wrapping: Option<&WrappingKey>,
    ) -> Result<Seal, StartError> {
        let Some(found) = key_file::read(dir, wrapping)? else {
            let seal = Seal::new(&[], raft_id);
            seal.add_key(dir, &mut seal.file(), wrapping)?;
            return Ok(seal);
        };
        let seal = Seal::new(&found.keys, raft_id);
        seal.file().wrapping = wrapping.filter(|_| found.is_wrapped).cloned();
        seal.wrap(dir, wrapping)?;
        Ok(seal)
    }

    /// Wraps or unwraps the key file. A key that was on the disk unwrapped seals nothing from then on. Blocking.
    pub(crate) fn wrap(
        &self,
        dir: &Path,
        wrapping: Option<&WrappingKey>,
    ) -> Result<(), StartError> {
        let mut file = self.file();
        if file.wrapping.as_ref() == wrapping {
            return Ok(());
        }
        if wrapping.is_some() {
            return self.add_key(dir, &mut file, wrapping);
        }
        key_file::write(dir, &file.keys, None)?;
        file.wrapping = None;
        Ok(())
    }

    /// Generates a key, which is durable before anything is sealed with it.
    fn add_key(
        &self,
        dir: &Path,
        file: &mut KeyFile,
        wrapping: Option<&WrappingKey>,
    ) -> Result<(), StartError> {
        let key: KeyBytes = self.random();
        let keys = [&[key][..], &file.keys].concat();
        key_file::write(dir, &keys, wrapping)?;
        (file.keys, file.wrapping) = (keys, wrapping.cloned());
        let mut keys = isolation::write_lock(&self.keys);
        keys.insert(0, Key::new(&key));
        Ok(())
    }

    /// The ID of the newest key, if the key file also has earlier ones.
    pub(crate) fn replacing(&self) -> Option<u32> {
        (self.file().keys.len() > 1).then(|| self.id())
    }

    /// Removes the earlier keys from the key file, unless `id` has been replaced as well. Blocking.
    pub(crate) fn retire_all_but(&self, dir: &Path, id: u32) -> Result<(), StartError> {
        let mut file = self.file();
        if self.id() == id {
            key_file::write(dir, &file.keys[..1], file.wrapping.as_ref())?;
            file.keys.truncate(1);
        }
        Ok(())
    }

    /// The ID of the key that seals new data.
    pub(crate) fn id(&self) -> u32 {
        self.newest().id
    }

    fn newest(&self) -> Arc<Key> {
        Arc::clone(&isolation::read_lock(&self.keys)[0])
    }

    fn file(&self) -> MutexGuard<'_, KeyFile> {
        isolation::lock(&self.file)
    }

    /// A fixed key.
    #[cfg(test)]
    pub(crate) fn for_tests(raft_id: u64) -> Seal {
        Seal::with_key(7, raft_id)
    }

    /// Another fixed key.
    #[cfg(test)]
    pub(crate) fn with_key(byte: u8, raft_id: u64) -> Seal {
        Seal::new(&[[byte; key_file::KEY_LEN]], raft_id)
    }

    pub(crate) fn new(keys: &[KeyBytes], raft_id: u64) -> Seal {
        Seal {
            keys: RwLock::new(keys.iter().map(Key::new).collect()),
            file: Mutex::new(KeyFile {
                keys: keys.to_vec(),
                wrapping: None,
            }),
            owner: raft_id.to_le_bytes(),
            random: SystemRandom::new(),
        }
    }

    /// Seals the bytes of `out` from `start` on, in place: `key id | nonce | ciphertext | tag`.
    pub(crate) fn entry(&self, out: &mut Vec<u8>, start: usize) {
        let nonce: [u8; NONCE_LEN] = self.random();
        let key = self.newest();
        let tag = key
            .cipher
            .seal_in_place_separate_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(self.owner),
                &mut out[start..],
            )
            .expect("entries are bounded far below the limit of the cipher");
        let head = key.id.to_le_bytes().into_iter().chain(nonce);
        out.splice(start..start, head);
        out.extend_from_slice(tag.as_ref());
    }

    /// Decrypts the output of [`Seal::entry`].
    pub(crate) fn open_entry(&self, sealed: &[u8]) -> Result<Vec<u8>, OpenError> {
        let (id, rest) = sealed.split_first_chunk().ok_or(OpenError::Damaged)?;
        let key = self.key(u32::from_le_bytes(*id))?;
        let (nonce, rest) = rest.split_first_chunk().ok_or(OpenError::Damaged)?;
        self.open_with(&key, *nonce, rest)
    }

    /// Starts sealing a snapshot.
    pub(crate) fn blocks(&self) -> SealedBlocks {
        SealedBlocks {
            key: self.id(),
            prefix: self.random(),
        }
    }

    /// Seals block `number` of a snapshot.
    pub(crate) fn block(&self, blocks: &SealedBlocks, number: u32, plain: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(plain.len() + TAG_LEN);
        out.extend_from_slice(plain);
        let nonce = Nonce::assume_unique_for_key(blocks.nonce(number));
        let key = self.key(blocks.key).expect("keys stay in memory");
        key.cipher
            .seal_in_place_append_tag(nonce, Aad::from(self.owner), &mut out)
            .expect("a block is far below the limit of the cipher");
        out
    }

    /// Decrypts the output of [`Seal::block`].
    pub(crate) fn open_block(
        &self,
        blocks: &SealedBlocks,
        number: u32,
        sealed: &[u8],
    ) -> Result<Vec<u8>, OpenError> {
        let key = self.key(blocks.key)?;
        self.open_with(&key, blocks.nonce(number), sealed)
    }

    fn key(&self, found: u32) -> Result<Arc<Key>, OpenError> {
        let keys = isolation::read_lock(&self.keys);
        let key = keys.iter().find(|key| key.id == found).cloned();
        let ours = keys[0].id;
        key.ok_or(OpenError::OtherKey { found, ours })
    }

    fn open_with(
        &self,
        key: &Key,
        nonce: [u8; NONCE_LEN],
        sealed: &[u8],
    ) -> Result<Vec<u8>, OpenError> {
        let mut bytes = sealed.to_vec();
        let nonce = Nonce::assume_unique_for_key(nonce);
        let plain = key
            .cipher
            .open_in_place(nonce, Aad::from(self.owner), &mut bytes)
            .map_err(|_| OpenError::Damaged)?
            .len();
        bytes.truncate(plain);
        Ok(bytes)
    }

    fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.random
            .fill(&mut bytes)
            .expect("the kernel gives random bytes once it has booted");
        bytes
    }
}

/// The key ID and nonce prefix of a sealed snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SealedBlocks {
    pub(crate) key: u32,
    prefix: [u8; PREFIX_LEN],
}

impl SealedBlocks {
    /// Creates the value from the fields of a snapshot's header.
    pub(crate) fn from_header(key: u32, prefix: &[u8]) -> Option<SealedBlocks> {
        let prefix = prefix.try_into().ok()?;
        Some(SealedBlocks { key, prefix })
    }

    pub(crate) fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    fn nonce(&self, number: u32) -> [u8; NONCE_LEN] {
        let mut nonce = [0; NONCE_LEN];
        nonce[..PREFIX_LEN].copy_from_slice(&self.prefix);
        nonce[PREFIX_LEN..].copy_from_slice(&number.to_le_bytes());
        nonce
    }
}

/// Bytes that `plain` bytes of a snapshot occupy when they are sealed.
pub(crate) fn sealed_size(plain: u64) -> u64 {
    plain + plain.div_ceil(BLOCK as u64) * TAG_LEN as u64
}

/// The offset and length of block `number` in the sealed form of `plain` bytes.
pub(crate) fn sealed_range(plain: u64, number: u32) -> (u64, usize) {
    let before = u64::from(number) * BLOCK as u64;
    let len = plain.saturating_sub(before).min(BLOCK as u64);
    let len = usize::try_from(len).expect("a block fits in memory");
    (u64::from(number) * SEALED_BLOCK as u64, len + TAG_LEN)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seal() -> Seal {
        Seal::for_tests(1)
    }

    #[test]
    fn an_entry_round_trips_and_every_changed_byte_is_detected() {
        let mut bytes = b"head".to_vec();
        bytes.extend_from_slice(b"a secret");
        seal().entry(&mut bytes, 4);
        assert!(!bytes.windows(8).any(|part| part == b"a secret"));
        assert_eq!(seal().open_entry(&bytes[4..]).expect("opens"), b"a secret");
        for at in 4..bytes.len() {
            bytes[at] ^= 1;
            assert!(seal().open_entry(&bytes[4..]).is_err(), "byte {at}");
            bytes[at] ^= 1;
        }
    }

    #[test]
    fn a_wrong_key_is_reported_and_a_wrong_member_is_refused() {
        let mut bytes = b"x".to_vec();
        seal().entry(&mut bytes, 0);
        let error = Seal::with_key(8, 1).open_entry(&bytes);
        assert!(
            matches!(error, Err(OpenError::OtherKey { .. })),
            "{error:?}"
        );
        let error = Seal::for_tests(2).open_entry(&bytes);
        assert!(matches!(error, Err(OpenError::Damaged)), "{error:?}");
    }

    #[test]
    fn blocks_are_bound_to_their_position() {
        let seal = seal();
        let blocks = seal.blocks();
        let first = seal.block(&blocks, 0, b"one");
        assert_eq!(seal.open_block(&blocks, 0, &first).expect("opens"), b"one");
        assert!(seal.open_block(&blocks, 1, &first).is_err());
        assert!(seal.open_block(&seal.blocks(), 0, &first).is_err());
    }

    #[test]
    fn block_ranges_follow_block_sizes() {
        let block = BLOCK as u64;
        assert_eq!(sealed_size(0), 0);
        assert_eq!(sealed_size(block), block + 16);
        assert_eq!(sealed_size(block + 1), block + 1 + 32);
        assert_eq!(sealed_range(block + 1, 1), (block + 16, 17));
    }

    #[test]
    fn the_key_file_is_created_once_and_is_private() {
        use std::os::unix::fs::MetadataExt;
        let dir = tempfile::tempdir().expect("a directory");
        let first = Seal::open(dir.path(), 1, None).expect("made");
        let again = Seal::open(dir.path(), 1, None).expect("read");
        assert_eq!(first.id(), again.id());
        let mode = std::fs::metadata(dir.path().join(key_file::NAME))
            .expect("it is there")
            .mode();
        assert_eq!(mode & 0o777, 0o600);
        std::fs::write(dir.path().join(key_file::NAME), "starling-raft-key-3 zz").expect("written");
        let error = Seal::open(dir.path(), 1, None).expect_err("of a later version");
        assert!(matches!(error, StartError::Newer { .. }), "{error}");
        std::fs::write(dir.path().join(key_file::NAME), "starling-raft-key-1 zz").expect("written");
        let error = Seal::open(dir.path(), 1, None).expect_err("no key");
        assert!(error.to_string().contains("key"), "{error}");
        assert!(!error.to_string().contains("zz"), "{error}");
    }
}
