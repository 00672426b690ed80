//! The keys of restic's repositories, and its key files.
//!
//! scrypt turns the passphrase into the destination's key. That key encrypts each repository's key file, as restic expects,
//! and yields each master key by HMAC. So a master key opens one repository, and the passphrase opens all.
//!
//! A [later passphrase](crate::passphrase) yields a wrapping key instead, and each key file then has the destination's key too.

use aes256ctr_poly1305aes::aead::Aead;
use aes256ctr_poly1305aes::{Aes256CtrPoly1305Aes, Key, Nonce};
use base64::prelude::{BASE64_STANDARD, Engine};
use model::volume::backup::{Access, Destination, KeyBytes};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use serde_json::{Value, json};

/// The bytes of a salt. restic accepts no other length.
pub(crate) const SALT_BYTES: usize = 64;
/// The bytes of a key: 32 for AES, and 32 for Poly1305.
const KEY_BYTES: usize = 64;
/// The bytes of the nonce that precedes encrypted data.
const NONCE_BYTES: usize = 16;
/// scrypt's log2(N), r and p: 32 MiB and a quarter of a second. Other values would yield other keys.
const SCRYPT_LOG_N: u8 = 15;
const SCRYPT_R: u32 = 8;
const SCRYPT_P: u32 = 3;
/// The user's name in our key files, which tells them from those that `restic key add` writes.
const USER: &str = "starling";

/// A key for restic's encryption.
pub struct RepositoryKey(Aes256CtrPoly1305Aes);

impl RepositoryKey {
    /// Returns `None` unless there are 64 bytes.
    pub fn new(bytes: &[u8]) -> Option<RepositoryKey> {
        let key = Key::from_exact_iter(bytes.iter().copied())?;
        Some(RepositoryKey(Aes256CtrPoly1305Aes::new(&key)))
    }

    /// Encrypts with a random nonce. Returns `None` if the kernel gives no random bytes.
    pub fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>> {
        self.encrypt_with(&random::<NONCE_BYTES>()?, plain)
    }

    fn encrypt_with(&self, nonce: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
        let encrypted = self.0.encrypt(Nonce::from_slice(nonce), plain).ok()?;
        Some([nonce, &encrypted].concat())
    }

    /// Returns `None` if the data was changed, or encrypted with another key.
    pub fn decrypt(&self, data: &[u8]) -> Option<Vec<u8>> {
        let (nonce, encrypted) = data.split_at_checked(NONCE_BYTES)?;
        self.0.decrypt(Nonce::from_slice(nonce), encrypted).ok()
    }
}

pub(crate) fn random<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).ok().map(|()| bytes)
}

/// The name under which a repository stores these bytes.
pub fn file_id(content: &[u8]) -> String {
    notation::text::hex(&file_digest(content))
}

/// The bytes of [`file_id`]. Without instructions for SHA, `ring` is twice as fast as `sha2`.
pub fn file_digest(content: &[u8]) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, content).as_ref());
    bytes
}

/// Derives a key from a passphrase with scrypt. This blocks.
pub(crate) fn stretch(passphrase: &str, salt: &[u8]) -> Option<KeyBytes> {
    let (cost, mut key) = (
        scrypt::Params::new(SCRYPT_LOG_N, SCRYPT_R, SCRYPT_P).ok()?,
        [0; KEY_BYTES],
    );
    scrypt::scrypt(passphrase.as_bytes(), salt, &cost, &mut key).ok()?;
    Some(KeyBytes(key.to_vec()))
}

/// Derives what a node needs to open the repository `name`. The result is the same each time, so a repository gets only one
/// key file.
pub fn repository_access(destination: &Destination, name: &str) -> Access {
    let key = hmac::Key::new(hmac::HMAC_SHA512, &destination.key.0);
    let derive = |purpose: &str| hmac::sign(&key, format!("{purpose}\0{name}").as_bytes());
    let (master, nonce) = (derive("master key"), derive("nonce"));
    let (master, nonce) = (master.as_ref(), &nonce.as_ref()[..NONCE_BYTES]);
    let text = |bytes: &[u8]| BASE64_STANDARD.encode(bytes);
    let (encrypt, k, r) = (
        text(&master[..32]),
        text(&master[32..48]),
        text(&master[48..]),
    );
    // The JSON is written by hand, so that the same name always gives the same bytes. The nonce is fixed, and must not
    // encrypt two different texts.
    let plain = format!(r#"{{"mac":{{"k":"{k}","r":"{r}"}},"encrypt":"{encrypt}"}}"#);
    let wrapping = RepositoryKey::new(&destination.wrapping_key.0);
    let root = wrapping.as_ref().and_then(|key| {
        key.encrypt_with(
            &derive("root nonce").as_ref()[..NONCE_BYTES],
            &destination.key.0,
        )
    });
    let root = root
        .map(|root| format!(r#","starling_root":"{}""#, text(&root)))
        .unwrap_or_default();
    let data = wrapping.or_else(|| RepositoryKey::new(&destination.key.0));
    let data = data.and_then(|key| key.encrypt_with(nonce, plain.as_bytes()));
    // Without a valid key there is no key file, and `repository` refuses the access.
    let key_file = data.map(|data| {
        let (n, r, p) = (1_u32 << SCRYPT_LOG_N, SCRYPT_R, SCRYPT_P);
        let (salt, data) = (text(&destination.salt), text(&data));
        format!(
            r#"{{"username":"{USER}","kdf":"scrypt","N":{n},"r":{r},"p":{p},"salt":"{salt}","data":"{data}"{root}}}"#
        )
    });
    Access {
        location: destination.location.clone(),
        name: name.into(),
        master_key: KeyBytes(master.to_vec()),
        key_file: key_file.unwrap_or_default().into_bytes(),
    }
}

/// A key file that [`repository_access`] made.
#[derive(Default)]
pub(crate) struct KeyFile {
    pub(crate) salt: Vec<u8>,
    /// The encrypted master key.
    data: Vec<u8>,
    /// The destination's key, encrypted with the wrapping key. It is present only after the passphrase has been changed.
    root: Option<Vec<u8>>,
}

impl KeyFile {
    pub(crate) fn parse(file: &[u8]) -> Option<KeyFile> {
        let file: Value = serde_json::from_slice(file).ok()?;
        let bytes = |field: &str| BASE64_STANDARD.decode(file[field].as_str()?).ok();
        let salt = bytes("salt").filter(|salt| salt.len() == SALT_BYTES)?;
        (file["username"] == json!(USER)).then_some(KeyFile {
            salt,
            data: bytes("data")?,
            root: bytes("starling_root"),
        })
    }

    /// The destination without its location, if this is the file's passphrase. This blocks.
    pub(crate) fn open(self, passphrase: &str) -> Option<Destination> {
        let stretched = stretch(passphrase, &self.salt)?;
        let cipher = RepositoryKey::new(&stretched.0)?;
        cipher.decrypt(&self.data)?;
        let (key, wrapping_key) = match &self.root {
            Some(root) => (KeyBytes(cipher.decrypt(root)?), stretched),
            None => (stretched, KeyBytes::default()),
        };
        Some(Destination {
            salt: self.salt,
            key,
            wrapping_key,
            ..Destination::default()
        })
    }
}
