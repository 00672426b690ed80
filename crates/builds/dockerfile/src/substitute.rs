//! The patterns of `${v#p}`, `${v%p}` and `${v/p/r}`: `*` and `?`, which match `/` too.

use std::ops::Range;

/// The pieces between the stars. `None` in a piece stands for `?`.
pub(crate) struct Glob(Vec<Vec<Option<char>>>);

impl Glob {
    pub(crate) fn new(text: &str) -> Self {
        let (mut pieces, mut piece, mut chars) = (Vec::new(), Vec::new(), text.chars());
        while let Some(c) = chars.next() {
            match c {
                '*' => pieces.push(std::mem::take(&mut piece)),
                '?' => piece.push(None),
                '\\' => piece.push(chars.next().or(Some(c))),
                c => piece.push(Some(c)),
            }
        }
        pieces.push(piece);
        Self(pieces)
    }

    /// The leftmost match.
    fn find(&self, text: &[char], longest: bool) -> Option<Range<usize>> {
        let (mut start, mut end) = (None, 0);
        for (index, piece) in self.0.iter().enumerate() {
            let fits = |at: &usize| {
                piece
                    .iter()
                    .zip(&text[*at..])
                    .all(|(want, c)| want.is_none_or(|want| want == *c))
            };
            let mut positions = end..=text.len().checked_sub(piece.len())?;
            let last = index > 0 && index + 1 == self.0.len();
            let at = if longest && last {
                positions.rfind(fits)
            } else {
                positions.find(fits)
            }?;
            (start, end) = (start.or(Some(at)), at + piece.len());
        }
        Some(start?..end)
    }

    pub(crate) fn trim_start(&self, value: &str, longest: bool) -> String {
        let text: Vec<char> = value.chars().collect();
        let found = self.find(&text, longest).filter(|found| found.start == 0);
        text[found.unwrap_or_default().end..].iter().collect()
    }

    pub(crate) fn trim_end(mut self, value: &str, longest: bool) -> String {
        let reversed = |text: &str| text.chars().rev().collect::<String>();
        self.0.reverse();
        self.0.iter_mut().for_each(|piece| piece.reverse());
        reversed(&self.trim_start(&reversed(value), longest))
    }

    pub(crate) fn replace(&self, value: &str, with: &str, all: bool) -> String {
        let text: Vec<char> = value.chars().collect();
        let (mut rest, mut out) = (&text[..], String::new());
        while let Some(found) = self.find(rest, true) {
            out.extend(&rest[..found.start]);
            out += with;
            rest = &rest[found.end..];
            if !all || found.is_empty() || rest.is_empty() {
                break;
            }
        }
        out.extend(rest);
        out
    }
}
