//! Watches the head of an HTTP/1 request as it arrives.
//!
//! hyper hides `Content-Length` if `Transfer-Encoding` is present too, and does not tell when a head has begun. The
//! router needs both. Framing never depends on this: a head that arrives during an earlier request is not seen here,
//! and hyper then reads it as chunked and closes the connection after it.

const LENGTH: &[u8] = b"content-length:";

/// What has arrived of one head.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeadScan {
    /// Whether anything but empty lines has arrived.
    pub begun: bool,
    /// Whether a line begins with `Content-Length:`.
    pub has_length: bool,
    ended: bool,
    /// The bytes at the start of this line that match [`LENGTH`].
    matched: usize,
    /// Whether the rest of this line is of no interest.
    skipping: bool,
}

impl HeadScan {
    /// Takes the next bytes of the connection. Those after the head are ignored.
    pub fn feed(&mut self, mut bytes: &[u8]) {
        while !self.ended {
            if self.skipping {
                let Some(end) = bytes.iter().position(|it| *it == b'\n') else {
                    return;
                };
                bytes = &bytes[end + 1..];
                (self.skipping, self.matched) = (false, 0);
            }
            let Some((byte, rest)) = bytes.split_first() else {
                return;
            };
            bytes = rest;
            match byte {
                b'\r' if self.matched == 0 => {}
                b'\n' if self.matched == 0 => self.ended = self.begun,
                b'\n' => self.matched = 0,
                _ => {
                    self.begun = true;
                    let matches = byte.to_ascii_lowercase() == LENGTH[self.matched];
                    self.matched += usize::from(matches);
                    self.has_length |= self.matched == LENGTH.len();
                    self.skipping = !matches || self.matched == LENGTH.len();
                }
            }
        }
    }
}
