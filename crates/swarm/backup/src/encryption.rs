//! Encryption in the format of age, so that the program `age` opens a backup too. All of it blocks.

use age::armor::ArmoredReader;
use age::secrecy::SecretString;
use age::{DecryptError, Decryptor, Encryptor, pq, scrypt, x25519};
use std::io::{BufRead, Read, Write};

/// The work factor of a passphrase, as in the program `age`: about a second and 256 MiB.
const WORK_FACTOR: u8 = 18;
/// The highest work factor that is tried, as in the program `age`: 4 GiB.
const MAX_WORK_FACTOR: u8 = 22;
const PRIVATE_KEY: &str = "AGE-SECRET-KEY-";

/// What a backup is encrypted to.
pub struct Lock {
    recipients: Vec<Box<dyn age::Recipient + Send + Sync>>,
    /// Whether the recipients are post-quantum keys. age refuses to mix those with other keys, which would undo their protection.
    is_post_quantum: bool,
}

/// What opens a backup.
pub struct Key(Vec<Box<dyn age::Identity + Send + Sync>>);

/// Why a key cannot be used or a file cannot be opened. It never quotes a key.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct KeyError(pub(crate) String);

fn refuse<T>(text: impl Into<String>) -> Result<T, KeyError> {
    Err(KeyError(text.into()))
}

/// The keys in the text of a file of recipients or identities: one per line, with comments after `#`.
pub fn recipients_in(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

impl Lock {
    /// Encrypts to public keys, any of whose private keys opens the backup.
    ///
    /// # Errors
    /// If there is none, or one is not a native recipient of age, or their kinds differ.
    pub fn recipients(recipients: &[String]) -> Result<Lock, KeyError> {
        let Some(first) = recipients.first() else {
            return refuse("there is no recipient: give a public key that age-keygen has made");
        };
        let mut lock = Lock {
            recipients: Vec::new(),
            is_post_quantum: first.parse::<pq::Recipient>().is_ok(),
        };
        for (number, text) in (1..).zip(recipients) {
            let why = match (
                text.parse::<x25519::Recipient>(),
                text.parse::<pq::Recipient>(),
            ) {
                (Ok(classic), _) if !lock.is_post_quantum => {
                    lock.recipients.push(Box::new(classic));
                    continue;
                }
                (_, Ok(hybrid)) if lock.is_post_quantum => {
                    lock.recipients.push(Box::new(hybrid));
                    continue;
                }
                (Ok(_), _) | (_, Ok(_)) => {
                    "differs from the first: all or none must be post-quantum keys"
                }
                _ if text.contains(PRIVATE_KEY) => {
                    "is a private key: give its public key, which `age-keygen -y FILE` prints"
                }
                _ => {
                    "is not a public key of age: it must be the text age1... that age-keygen prints"
                }
            };
            return refuse(format!("recipient {number} {why}"));
        }
        Ok(lock)
    }

    /// Encrypts to a passphrase.
    ///
    /// # Errors
    /// If it is empty.
    pub fn passphrase(passphrase: String) -> Result<Lock, KeyError> {
        if passphrase.trim().is_empty() {
            return refuse("the passphrase is empty");
        }
        let mut recipient = scrypt::Recipient::new(SecretString::from(passphrase));
        recipient.set_work_factor(WORK_FACTOR);
        Ok(Lock {
            recipients: vec![Box::new(recipient)],
            is_post_quantum: false,
        })
    }

    /// Adds a recipient whose key exists only in memory, with which a writer can open what it reads back.
    pub(crate) fn add_temporary_key(&mut self) -> Key {
        if self.is_post_quantum {
            let identity = pq::Identity::generate();
            self.recipients.push(Box::new(identity.to_public()));
            return Key(vec![Box::new(identity)]);
        }
        let identity = x25519::Identity::generate();
        self.recipients.push(Box::new(identity.to_public()));
        Key(vec![Box::new(identity)])
    }

    /// Encrypts an archive, and returns the content of the backup's file.
    pub fn encrypt(&self, archive: &[u8]) -> Vec<u8> {
        let recipients = self
            .recipients
            .iter()
            .map(|it| &**it as &dyn age::Recipient);
        let encryptor = Encryptor::with_recipients(recipients);
        let encryptor = encryptor.expect("a lock has public keys or one passphrase");
        let written = encryptor.wrap_output(Vec::new()).and_then(|mut writer| {
            writer.write_all(archive)?;
            writer.finish()
        });
        written.expect("writing to memory succeeds")
    }
}

impl Key {
    /// The private keys in the text of a file that `age-keygen` wrote.
    ///
    /// # Errors
    /// If there is none, or a line is something else.
    pub fn identities(text: &str) -> Result<Key, KeyError> {
        let mut key = Key(Vec::new());
        for line in recipients_in(text) {
            if let Ok(identity) = line.parse::<pq::Identity>() {
                key.0.push(Box::new(identity));
                continue;
            }
            match line.parse::<x25519::Identity>() {
                Ok(identity) => key.0.push(Box::new(identity)),
                Err(_) if line.starts_with("age1") => {
                    return refuse("it has a public key: give the file that age-keygen wrote");
                }
                Err(_) => {
                    return refuse(format!(
                        "it has a line that is not a private key of age ({PRIVATE_KEY}1...)"
                    ));
                }
            }
        }
        match key.0.is_empty() {
            true => refuse("it has no private key"),
            false => Ok(key),
        }
    }

    /// A passphrase.
    pub fn passphrase(passphrase: String) -> Key {
        let mut identity = scrypt::Identity::new(SecretString::from(passphrase));
        identity.set_max_work_factor(MAX_WORK_FACTOR);
        Key(vec![Box::new(identity)])
    }

    /// Decrypts the content of a backup's file, and returns the archive.
    ///
    /// # Errors
    /// If the key is wrong, or the file is not complete and unchanged.
    pub fn decrypt(&self, file: &[u8]) -> Result<Vec<u8>, KeyError> {
        let identities = self.0.iter().map(|it| &**it as &dyn age::Identity);
        let mut reader = open(file)?.decrypt(identities).map_err(explain)?;
        let mut archive = Vec::with_capacity(file.len());
        match reader.read_to_end(&mut archive) {
            Ok(_) => Ok(archive),
            Err(error) => Err(explain(DecryptError::Io(error))),
        }
    }
}

/// Whether a passphrase opens the file, rather than a private key.
///
/// # Errors
/// If the file does not begin with a complete header of age.
pub fn needs_passphrase(file: &[u8]) -> Result<bool, KeyError> {
    Ok(open(file)?.is_scrypt())
}

/// Opens either form of age: binary, or the text of `age --armor`.
fn open(file: &[u8]) -> Result<Decryptor<impl BufRead>, KeyError> {
    let starts = ["age-encryption.org/", "-----BEGIN AGE ENCRYPTED FILE-----"];
    if !starts.iter().any(|it| file.starts_with(it.as_bytes())) {
        return refuse("it is not a backup of a swarm, because it is not encrypted with age");
    }
    Decryptor::new_buffered(ArmoredReader::new(file)).map_err(explain)
}

fn explain(error: DecryptError) -> KeyError {
    let text = match error {
        DecryptError::NoMatchingKeys => "it was not encrypted to this key",
        DecryptError::DecryptionFailed | DecryptError::KeyDecryptionFailed => {
            "the passphrase is wrong"
        }
        DecryptError::ExcessiveWork { .. } => "its passphrase would take too long to check",
        DecryptError::UnknownFormat => "it has a newer format of age: upgrade starling first",
        _ => "it is incomplete or was changed: use another backup",
    };
    KeyError(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use age::secrecy::ExposeSecret;

    fn pair() -> (String, String) {
        let identity = x25519::Identity::generate();
        let private = identity.to_string().expose_secret().to_owned();
        (identity.to_public().to_string(), private)
    }

    #[test]
    fn only_a_recipient_opens_a_complete_file() {
        let ((first, _), (second, private), (_, other)) = (pair(), pair(), pair());
        let file = Lock::recipients(&[first, second])
            .unwrap()
            .encrypt(b"state");
        let key = Key::identities(&format!("# created: today\r\n\r\n{private}\r\n")).unwrap();
        assert_eq!(key.decrypt(&file).unwrap(), b"state");
        assert_eq!(needs_passphrase(&file), Ok(false));
        let wrong = Key::identities(&other).unwrap().decrypt(&file);
        assert_eq!(wrong, refuse("it was not encrypted to this key"));
        for at in (0..file.len()).step_by(7) {
            assert!(key.decrypt(&file[..at]).is_err(), "cut at {at}");
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(key.decrypt(&changed).is_err(), "changed at {at}");
        }
    }

    #[test]
    fn an_armored_file_opens() {
        let (public, private) = pair();
        let recipient: x25519::Recipient = public.parse().unwrap();
        let text = age::encrypt_and_armor(&recipient, b"state").unwrap();
        let key = Key::identities(&private).unwrap();
        for text in [text.clone(), text.replace('\n', "\r\n")] {
            assert_eq!(needs_passphrase(text.as_bytes()), Ok(false));
            assert_eq!(key.decrypt(text.as_bytes()).unwrap(), b"state");
        }
        assert!(key.decrypt(&text.as_bytes()[..text.len() - 50]).is_err());
    }

    #[test]
    fn post_quantum_keys_work_but_not_beside_others() {
        let identity = pq::Identity::generate();
        let public = identity.to_public().to_string();
        let mut lock = Lock::recipients(std::slice::from_ref(&public)).unwrap();
        let own = Key::identities(identity.to_string().expose_secret()).unwrap();
        for key in [own, lock.add_temporary_key()] {
            assert_eq!(key.decrypt(&lock.encrypt(b"state")).unwrap(), b"state");
        }
        assert!(Lock::recipients(&[public, pair().0]).is_err());
    }

    #[test]
    fn swapped_keys_are_explained_and_not_quoted() {
        let (public, private) = pair();
        let text = Lock::recipients(std::slice::from_ref(&private))
            .err()
            .unwrap()
            .0;
        assert!(text.contains("is a private key") && !text.contains(&private));
        let text = Key::identities(&public).err().unwrap().0;
        assert!(text.contains("has a public key"), "{text}");
    }
}
