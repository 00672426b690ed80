//! The output of `htpasswd`, with bcrypt or Apache's MD5. The leader and the routers both read it here, so that they agree.

use super::BCRYPT_COSTS;

/// The characters of a bcrypt hash after its cost: the salt and the digest.
const BCRYPT_CHARS: usize = 53;
/// The start of a hash of `htpasswd -m`.
pub const APR1: &str = "$apr1$";
/// The maximum characters of the salt of an [`APR1`] hash, and the characters of its digest.
const APR1_SALT_CHARS: usize = 8;
const APR1_CHARS: usize = 22;

/// One user of a file.
pub struct Entry {
    /// The user's name.
    pub name: String,
    /// The hash of the password.
    pub hash: String,
    /// The cost of a bcrypt hash; 0 for [`APR1`].
    pub cost: u32,
}

/// Reads at least one user. Comments may be in any 8-bit encoding.
///
/// # Errors
/// Fails with a message for the user, which quotes nothing of the file.
pub fn read(data: &[u8]) -> Result<Vec<Entry>, String> {
    const ADVICE: &str = "write it with 'htpasswd -nB USER'";
    if data.contains(&0) {
        return Err("it is in UTF-16 or binary: save the file as UTF-8".into());
    }
    let text = String::from_utf8_lossy(data);
    let mut entries = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let number = index + 1;
        // A byte-order mark begins the next of several joined files, even within a line.
        let parts = line.split('\u{feff}').map(str::trim);
        for part in parts.filter(|it| !it.is_empty() && !it.starts_with('#')) {
            if part.contains(char::REPLACEMENT_CHARACTER) {
                return Err(format!(
                    "line {number} is not UTF-8: save the file as UTF-8"
                ));
            }
            let Some(found) = entry(part) else {
                let (least, most) = BCRYPT_COSTS.into_inner();
                return Err(format!(
                    "line {number} is not USER:HASH with a bcrypt hash of cost {least} to {most}, or one of $apr1$: {ADVICE}"
                ));
            };
            entries.push(found);
        }
    }
    match entries.is_empty() {
        true => Err(format!("it has no user: {ADVICE}")),
        false => Ok(entries),
    }
}

fn entry(line: &str) -> Option<Entry> {
    let (name, hash) = line.split_once(':')?;
    let parts = Vec::from_iter(hash.splitn(4, '$'));
    let is_digit = |b: u8| b.is_ascii_alphanumeric() || b == b'.' || b == b'/';
    let (cost, rest, chars) = match parts[..] {
        ["", "apr1", salt, rest] if (1..=APR1_SALT_CHARS).contains(&salt.len()) => {
            (0, rest, APR1_CHARS)
        }
        ["", "2a" | "2b" | "2y", digits, rest] => (
            BCRYPT_COSTS
                .into_iter()
                .find(|it| digits == format!("{it:02}"))?,
            rest,
            BCRYPT_CHARS,
        ),
        _ => return None,
    };
    let is_valid = !name.is_empty()
        && !name.contains(char::is_control)
        && rest.len() == chars
        && rest.bytes().all(is_digit);
    is_valid.then(|| Entry {
        name: name.to_owned(),
        hash: hash.to_owned(),
        cost,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_files_are_read_and_faults_are_named() {
        let hash = format!(":$2y$05${}", "h".repeat(BCRYPT_CHARS));
        let file = |start: &[u8]| read(&[start, hash.as_bytes()].concat());
        for join in ["\n", "\r\n\u{feff}", "\u{feff}", "\n# end\u{feff}"] {
            let users = file(format!("\u{feff}ann{hash}{join}bob").as_bytes()).unwrap();
            assert!(users.iter().map(|it| it.name.as_str()).eq(["ann", "bob"]));
        }
        assert_eq!(file(b"# caf\xe9\nann").unwrap()[0].cost, 5);
        let why = |start: &[u8]| file(start).err().unwrap();
        assert!(why(b"\xff\xfea\0").contains("UTF-16"));
        assert!(why(b"\nren\xe9").contains("line 2 is not UTF-8"));
        assert!(why(b"a\tb").contains("line 1 is not USER:HASH"));
        assert!(why(b"#").contains("no user"));
    }
}
