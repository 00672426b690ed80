//! Paths, and the other ways in which a task may read them.
//!
//! The router forwards a path unchanged. A task may then decode escapes (even repeatedly), read `\` as `/`, merge `//`,
//! drop `;parameters` and resolve `..`, in any order. Trying each order would be slow, so [`Readings`] describes all results
//! at once. It includes a few that no task produces, which can only cause a refusal.
//!
//! A server for forward authentication has rules for paths within a route, which the router does not know. So that server
//! and the task both get the [`normal`] form.

use std::fmt::Write;

/// Where an ACME server asks for the answer to a challenge.
const CHALLENGE_PREFIX: &str = "/.well-known/acme-challenge/";
/// The maximum bytes of a challenge's token. Those of Let's Encrypt have 43.
const MAX_TOKEN_BYTES: usize = 256;

/// What follows `prefix` in `path`, if it matches by whole segments. Empty, or with a leading slash.
pub fn below<'a>(prefix: &str, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix(prefix.strip_suffix('/').unwrap_or(prefix))?;
    (rest.is_empty() || rest.starts_with('/')).then_some(rest)
}

/// Whether `path` is below `prefix` for a task that ignores case.
pub(crate) fn is_below_in_any_case(prefix: &str, path: &str) -> bool {
    let start = path.get(..prefix.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(prefix) && below(start, path).is_some())
}

/// The token, if `path` asks for an ACME challenge. Only base64url is echoed, so the answer cannot hold markup.
pub fn challenge_token(path: &str) -> Option<&str> {
    let token = path.strip_prefix(CHALLENGE_PREFIX)?;
    let is_base64url = |it: u8| it.is_ascii_alphanumeric() || it == b'-' || it == b'_';
    let fits = (1..=MAX_TOKEN_BYTES).contains(&token.len());
    (fits && token.bytes().all(is_base64url)).then_some(token)
}

/// Whether a route with the path `prefix` is one for ACME challenges alone.
pub fn is_for_challenges(prefix: &str) -> bool {
    prefix.trim_end_matches('/') == CHALLENGE_PREFIX.trim_end_matches('/')
}

/// Whether `path` certainly has one reading and no dot segment. Most paths do.
pub(crate) fn is_plain(path: &str) -> bool {
    let mut previous = 0;
    path.bytes().all(|byte| {
        let after_slash = std::mem::replace(&mut previous, byte) == b'/';
        !(matches!(byte, b'%' | b'\\' | b';') || (after_slash && matches!(byte, b'/' | b'.')))
    })
}

/// Whether `path` has `.` or `..` as a segment without any escape. Clients resolve those themselves.
pub(crate) fn has_dot_segment(path: &str) -> bool {
    path.split('/').any(|it| matches!(it, "." | ".."))
}

/// The one spelling of `path` that servers cannot take for different paths, or `None` if it has none.
///
/// It has no empty segment, and an escape only where one is needed, in upper case. `+` and `%2B` both stay, because some
/// servers read the former as a space.
pub fn normal(path: &str) -> Option<String> {
    let mut normal = String::with_capacity(path.len());
    for segment in path.split('/').filter(|it| !it.is_empty()) {
        normal.push('/');
        let (mut rest, mut name) = (segment.as_bytes(), Vec::new());
        while let [first, tail @ ..] = rest {
            let is_escape = *first == b'%';
            let byte = if is_escape { escaped(rest)? } else { *first };
            rest = if is_escape { &tail[2..] } else { tail };
            name.push(byte);
            let is_literal = byte.is_ascii_alphanumeric() || b"-._~!$&'()*,=:@".contains(&byte);
            match is_literal || *first == b'+' {
                true => normal.push(char::from(byte)),
                false => write!(normal, "%{byte:02X}").ok()?,
            }
        }
        let may_separate = |it: &u8| it.is_ascii_control() || b"/\\;?#".contains(it);
        // Windows drops the spaces at the end of a name, and lax decoders read overlong UTF-8 as ASCII.
        if name.iter().any(may_separate)
            || matches!(name.trim_ascii_end(), b"." | b"..")
            || name.windows(3).any(|it| escaped(it).is_some())
            || std::str::from_utf8(&name).is_err()
        {
            return None;
        }
    }
    if path.ends_with('/') {
        normal.push('/');
    }
    Some(normal)
}

/// The byte of the escape with which `text` begins.
fn escaped(text: &[u8]) -> Option<u8> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    match text {
        [b'%', high, low, ..] => Some((digit(high)? * 16 + digit(low)?) as u8),
        _ => None,
    }
}

/// Text between two bytes that some task takes for separators.
struct Piece {
    /// Where the piece's name is in [`Readings::decoded`]. The name ends before any `;`.
    name: std::ops::Range<usize>,
    /// Whether a task may drop the piece, because it may be a part of an earlier piece's parameters.
    optional: bool,
}

/// All readings of one path.
pub(crate) struct Readings {
    decoded: Vec<u8>,
    pieces: Vec<Piece>,
    /// The number of segments before the first `..` that every reading has.
    levels: usize,
    /// The number of pieces that are `..`.
    ups: usize,
    /// Whether a piece is `.` or `..`, so that a task may drop any other.
    has_dots: bool,
}

impl Readings {
    pub(crate) fn of(path: &str) -> Readings {
        let (mut decoded, mut pieces) = (Vec::with_capacity(path.len()), Vec::new());
        let (mut levels, mut ups, mut has_dots) = (0, 0, false);
        for segment in path.split('/').filter(|it| !it.is_empty()) {
            let mut is_level = false;
            let mut start = decoded.len();
            decode_onto(&mut decoded, segment);
            let mut in_parameters = false;
            for piece in decoded[start..].split(|it| matches!(it, b'/' | b'\\')) {
                let semicolon = piece.iter().position(|it| *it == b';');
                let length = semicolon.unwrap_or(piece.len());
                // A piece without a name matches no segment of a route, and hides none.
                if length > 0 {
                    match &piece[..length] {
                        b"." => has_dots = true,
                        b".." => (ups, has_dots) = (ups + 1, true),
                        _ => is_level |= ups == 0 && !in_parameters,
                    }
                    pieces.push(Piece {
                        name: start..start + length,
                        optional: in_parameters,
                    });
                }
                in_parameters |= semicolon.is_some();
                start += piece.len() + 1;
            }
            levels += usize::from(is_level);
        }
        Readings {
            decoded,
            pieces,
            levels,
            ups,
            has_dots,
        }
    }

    fn name(&self, piece: &Piece) -> &[u8] {
        &self.decoded[piece.name.clone()]
    }

    /// Whether some reading climbs out of `prefix`, below which the path lies as it is written.
    pub(crate) fn may_leave(&self, prefix: &str) -> bool {
        let depth = prefix.split('/').filter(|it| !it.is_empty()).count();
        self.ups > 0 && self.levels < depth + self.ups
    }

    /// Whether some reading lies below `prefix`, which is a route's path and so has no special characters.
    pub(crate) fn may_be_below(&self, prefix: &str, in_any_case: bool) -> bool {
        // The next segment may match any piece from `first` up to the first required one at or after `last`.
        let (mut first, mut last) = (0, 0);
        for segment in prefix.split('/').filter(|it| !it.is_empty()) {
            let mut matches = None;
            for (at, piece) in self.pieces.iter().enumerate().skip(first) {
                let (name, segment) = (self.name(piece), segment.as_bytes());
                if name == segment || in_any_case && name.eq_ignore_ascii_case(segment) {
                    matches = Some((matches.map_or(at + 1, |(first, _)| first), at + 1));
                }
                if at >= last && !piece.optional && !self.has_dots {
                    break;
                }
            }
            let Some(next) = matches else { return false };
            (first, last) = next;
        }
        true
    }
}

/// Appends `segment` with all escapes decoded, also those that decoding produces.
fn decode_onto(decoded: &mut Vec<u8>, segment: &str) {
    let start = decoded.len();
    for byte in segment.bytes() {
        decoded.push(byte);
        while let Some(byte) = decoded[start..]
            .last_chunk::<3>()
            .and_then(|it| escaped(it))
        {
            decoded.truncate(decoded.len() - 3);
            decoded.push(byte);
        }
    }
}
