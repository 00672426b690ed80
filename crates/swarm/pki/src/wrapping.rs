//! Keys that encrypt other keys on disk, with AES-256-GCM. The unlock key of a swarm is one.

use crate::random;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use model::cluster::UnlockKey;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::digest::{SHA256, digest};
use std::fmt;

/// The start of an unlock key, as in Docker.
pub const UNLOCK_KEY_PREFIX: &str = "SWMKEY-1-";
/// The first word of a wrapped text, which includes the format version.
const MAGIC: &str = "starling-wrapped-1 ";
/// Bytes of a fingerprint. It only tells a cluster's keys apart.
const FINGERPRINT_BYTES: usize = 6;

/// A key that encrypts other keys.
#[derive(Clone, PartialEq, Eq)]
pub struct WrappingKey(pub [u8; 32]);

impl fmt::Debug for WrappingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WrappingKey({})", self.fingerprint())
    }
}

impl WrappingKey {
    /// A new random key.
    pub fn generate() -> WrappingKey {
        WrappingKey(random::bytes())
    }

    /// Reads the text of an unlock key.
    pub fn parse(text: &str) -> Option<WrappingKey> {
        let digits = text.trim().strip_prefix(UNLOCK_KEY_PREFIX)?;
        BASE64.decode(digits).ok()?.try_into().ok().map(WrappingKey)
    }

    /// The key as users see it.
    pub fn unlock_key(&self) -> UnlockKey {
        UnlockKey(format!("{UNLOCK_KEY_PREFIX}{}", BASE64.encode(self.0)))
    }

    /// Identifies the key without revealing it: the start of the SHA-256 digest of its text.
    pub fn fingerprint(&self) -> String {
        let digest = digest(&SHA256, self.unlock_key().0.as_bytes());
        notation::text::hex(&digest.as_ref()[..FINGERPRINT_BYTES])
    }

    /// Encrypts `plain` into one line.
    pub fn wrap(&self, plain: &[u8]) -> String {
        let nonce: [u8; NONCE_LEN] = random::bytes();
        let mut sealed = plain.to_vec();
        let unique = Nonce::assume_unique_for_key(nonce);
        self.cipher()
            .seal_in_place_append_tag(unique, Aad::from(MAGIC), &mut sealed)
            .expect("a key is far below the limit of the cipher");
        format!("{MAGIC}{}\n", BASE64.encode([&nonce[..], &sealed].concat()))
    }

    /// Decrypts the output of [`WrappingKey::wrap`]. Returns `None` if another key wrapped it, or it was changed.
    pub fn open(&self, text: &str) -> Option<Vec<u8>> {
        let mut bytes = BASE64.decode(text.strip_prefix(MAGIC)?.trim()).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let plain = self.cipher().open_in_place(nonce, Aad::from(MAGIC), sealed);
        plain.ok().map(|plain| plain.to_vec())
    }

    fn cipher(&self) -> LessSafeKey {
        let key = UnboundKey::new(&AES_256_GCM, &self.0);
        LessSafeKey::new(key.expect("the key has the cipher's length"))
    }
}

/// The content of a file with this private key.
pub(crate) fn key_file(key_pem: &str, wrapping: Option<&WrappingKey>) -> String {
    wrapping.map_or_else(|| key_pem.to_owned(), |key| key.wrap(key_pem.as_bytes()))
}

/// The private key in a file, which may be wrapped or not.
pub(crate) fn key_pem(file: String, wrapping: Option<&WrappingKey>) -> Option<String> {
    match file.starts_with(MAGIC) {
        true => String::from_utf8(wrapping?.open(&file)?).ok(),
        false => Some(file),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unlock_key_has_the_form_of_dockers() {
        let key = WrappingKey::generate();
        let text = key.unlock_key().0;
        assert_eq!(text.len(), UNLOCK_KEY_PREFIX.len() + 43);
        assert_eq!(WrappingKey::parse(&format!(" {text}\r\n")), Some(key));
        for wrong in ["", "SWMKEY-1-", &text[..text.len() - 1], &text[1..]] {
            assert_eq!(WrappingKey::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn only_the_same_key_opens_an_unchanged_text() {
        let key = WrappingKey::generate();
        let file = key_file("private", Some(&key));
        assert_eq!(key_pem(file.clone(), Some(&key)).unwrap(), "private");
        assert_eq!(key_pem(file.clone(), None), None);
        assert_eq!(WrappingKey::generate().open(&file), None);
        for end in 0..file.trim().len() {
            assert_eq!(key.open(&file[..end]), None, "{end}");
        }
        assert_eq!(key_pem("plain".into(), Some(&key)).unwrap(), "plain");
    }
}
