//! Reads PEM as users provide it: joined with `cat`, indented, or saved on Windows.

use std::fmt;

/// The maximum certificates of a route's chain. Real ones have up to four.
pub const MAX_CHAIN: usize = 16;
/// The characters of base64 in a line, as in RFC 7468.
const LINE_CHARS: usize = 64;

/// The blocks of a text in their order, each in the form that strict parsers take. Other kinds of blocks are left out.
#[derive(Default)]
pub struct Blocks {
    /// The certificates.
    pub certificates: Vec<String>,
    /// The distinct private keys without a passphrase.
    pub keys: Vec<String>,
    /// Whether there is a key with a passphrase.
    pub has_encrypted_key: bool,
}

/// Why a text is not PEM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It has NUL bytes.
    Utf16,
    /// A block lacks its first line.
    NoBegin,
    /// A block lacks its last line.
    NoEnd,
    /// The content of a certificate or a key is damaged.
    Base64,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::Utf16 => "it is in UTF-16 or binary, not PEM in UTF-8",
            Fault::NoBegin => "it has a PEM block without its BEGIN line",
            Fault::NoEnd => "it has a PEM block without its END line",
            Fault::Base64 => "it has a PEM block that is not valid base64",
        })
    }
}

/// Finds the blocks, wherever lines begin and end. The text between them may be in any 8-bit encoding.
pub fn read(data: &[u8]) -> Result<Blocks, Fault> {
    if data.contains(&0) {
        return Err(Fault::Utf16);
    }
    let text = String::from_utf8_lossy(data);
    let mut blocks = Blocks::default();
    let mut begun = 0;
    for piece in text.split("-----BEGIN ").skip(1) {
        begun += 1;
        let (label, rest) = piece.split_once("-----").ok_or(Fault::NoEnd)?;
        let end = format!("-----END {label}-----");
        let (body, _) = rest.split_once(end.as_str()).ok_or(Fault::NoEnd)?;
        match label {
            "CERTIFICATE" => blocks.certificates.push(block(label, body)?),
            "ENCRYPTED PRIVATE KEY" => blocks.has_encrypted_key = true,
            _ if body.contains("Proc-Type: 4,ENCRYPTED") => blocks.has_encrypted_key = true,
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => {
                let key = block(label, body)?;
                if !blocks.keys.contains(&key) {
                    blocks.keys.push(key);
                }
            }
            _ => {}
        }
    }
    match text.matches("-----END ").count() > begun {
        true => Err(Fault::NoBegin),
        false => Ok(blocks),
    }
}

fn block(label: &str, body: &str) -> Result<String, Fault> {
    let body: String = body.split_whitespace().collect();
    let digits = body.trim_end_matches('=');
    let is_digit = |b: u8| b.is_ascii_alphanumeric() || b == b'+' || b == b'/';
    let is_whole = !digits.is_empty() && body.len() == digits.len().next_multiple_of(4);
    if !is_whole || digits.len() % 4 == 1 || !digits.bytes().all(is_digit) {
        return Err(Fault::Base64);
    }
    let mut text = format!("-----BEGIN {label}-----\n");
    for line in body.as_bytes().chunks(LINE_CHARS) {
        text.push_str(&String::from_utf8_lossy(line));
        text.push('\n');
    }
    Ok(format!("{text}-----END {label}-----\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CERT: &str = "-----BEGIN CERTIFICATE-----\nAAA=\n-----END CERTIFICATE-----\n";
    const KEY: &str = "-----BEGIN EC PRIVATE KEY-----\nBBBB\n-----END EC PRIVATE KEY-----\n";

    #[test]
    fn joined_and_indented_files_give_clean_blocks() {
        let parts = [CERT, CERT, KEY, KEY];
        for text in [
            parts.map(str::trim_end).concat(),
            parts.join("\u{feff}").replace('\n', "\r\n"),
            parts.concat().replace('\n', "\n \t"),
            parts.concat().replace('\n', " "),
        ] {
            let data = [b"caf\xe9\n".as_slice(), text.as_bytes()].concat();
            let blocks = read(&data).unwrap();
            assert_eq!(blocks.certificates, [CERT, CERT]);
            assert_eq!(blocks.keys, [KEY]);
        }
    }

    #[test]
    fn encrypted_keys_are_told_apart() {
        for text in [
            KEY.replace("EC ", "ENCRYPTED "),
            KEY.replace("BBBB", "Proc-Type: 4,ENCRYPTED\n\nBBBB"),
        ] {
            let blocks = read(text.as_bytes()).unwrap();
            assert!(blocks.has_encrypted_key && blocks.keys.is_empty());
        }
    }

    #[test]
    fn faults_are_named() {
        for (text, fault) in [
            (CERT.replace('-', "-\0"), Fault::Utf16),
            (format!("{}{CERT}", &CERT[..32]), Fault::NoEnd),
            (format!("{CERT}{}", &CERT[28..]), Fault::NoBegin),
            (CERT.replace("AAA=", "AA!="), Fault::Base64),
            (CERT.replace("AAA=", "AAA"), Fault::Base64),
            (CERT.replace("AAA=", ""), Fault::Base64),
        ] {
            assert_eq!(read(text.as_bytes()).err(), Some(fault), "{text}");
        }
    }
}
