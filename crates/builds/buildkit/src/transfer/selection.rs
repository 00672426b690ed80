//! The selection of files to transfer, encoded in the metadata of a call.

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use std::collections::BTreeSet;

/// A metadata key, and the companion key that marks its values as escaped like a URL query.
type Key = (&'static str, &'static str);
const NAME: Key = ("dir-name", "dir-name-encoded");
const INCLUDE: Key = ("include-patterns", "include-patterns-encoded");
const EXCLUDE: Key = ("exclude-patterns", "exclude-patterns-encoded");
const FOLLOW: Key = ("followpaths", "followpaths-encoded");
/// The limit of values per key. Hyper accepts 24,576 headers and panics beyond that.
const MAX_VALUES: usize = 8000;

/// A subset of a directory. Without `include` and `follow`, it is everything that is not excluded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// The client's name for the directory.
    pub name: String,
    /// Patterns to include.
    pub include: Vec<String>,
    /// Patterns to exclude.
    pub exclude: Vec<String>,
    /// Paths to include, which may have wildcards, together with the targets of any symlinks in them.
    pub follow: Vec<String>,
    /// Paths that the sender leaves out, with all below them. A call does not carry these.
    pub withheld: BTreeSet<Vec<u8>>,
}

impl Selection {
    /// Encodes the selection. With too many patterns, it requests a directory named after the problem, so the call
    /// fails.
    pub fn metadata(&self) -> HeaderMap {
        let lists = [
            (NAME, std::slice::from_ref(&self.name)),
            (INCLUDE, &self.include[..]),
            (EXCLUDE, &self.exclude[..]),
            (FOLLOW, &self.follow[..]),
        ];
        if lists.iter().any(|(_, values)| values.len() > MAX_VALUES) {
            let name = format!("{} with more than {MAX_VALUES} patterns", self.name);
            return Selection {
                name,
                ..Selection::default()
            }
            .metadata();
        }
        let mut metadata = HeaderMap::new();
        for ((key, mark), values) in lists {
            // Old clients do not know the mark, and all accept UTF-8, so escape only values that a header cannot hold.
            let is_plain = |text: &String| text.trim() == text && !text.contains(char::is_control);
            let plain = values.iter().all(is_plain);
            if !plain {
                metadata.insert(mark, HeaderValue::from_static("1"));
            }
            let texts = values
                .iter()
                .map(|text| if plain { text.clone() } else { escape(text) });
            for value in texts.flat_map(HeaderValue::try_from) {
                metadata.append(HeaderName::from_static(key), value);
            }
        }
        metadata
    }

    /// Decodes the selection of a call.
    pub fn of(metadata: &HeaderMap) -> Selection {
        let values = |(key, mark): Key| -> Vec<String> {
            let text = |value: &HeaderValue| {
                let text = String::from_utf8_lossy(value.as_bytes());
                match metadata.contains_key(mark) {
                    true => percent_decode_str(&text.replace('+', " "))
                        .decode_utf8_lossy()
                        .into_owned(),
                    false => text.into_owned(),
                }
            };
            metadata.get_all(key).iter().map(text).collect()
        };
        Selection {
            name: values(NAME).pop().unwrap_or_default(),
            include: values(INCLUDE),
            exclude: values(EXCLUDE),
            follow: values(FOLLOW),
            withheld: BTreeSet::new(),
        }
    }
}

fn escape(text: &str) -> String {
    const ESCAPED: AsciiSet = CONTROLS.add(b' ').add(b'%').add(b'+');
    utf8_percent_encode(text, &ESCAPED).to_string()
}
