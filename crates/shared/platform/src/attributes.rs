//! Reads a file's extended attributes through either variant's calls.

use rustix::io::Result;

/// Linux's limit, in bytes, for an extended attribute.
const MAX_ATTRIBUTE: usize = 64 << 10;

/// Names and values of extended attributes.
pub type Attributes = Vec<(String, Vec<u8>)>;

/// `length` is that of the list of names. Attributes that cannot be read are omitted.
pub(crate) fn read(
    length: Result<usize>,
    list: impl FnOnce(&mut [u8]) -> Result<usize>,
    get: impl Fn(&str, &mut [u8]) -> Result<usize>,
    is_wanted: fn(&str) -> bool,
) -> Attributes {
    let Ok(length @ 1..) = length else {
        return Vec::new();
    };
    let mut keys = vec![0; length];
    let length = list(&mut keys).unwrap_or(0);
    keys.truncate(length);
    let read = |key: &str| {
        let mut value = vec![0; MAX_ATTRIBUTE];
        let length = get(key, &mut value).ok()?;
        Some((key.to_owned(), value.get(..length)?.to_vec()))
    };
    let keys = keys.split(|byte| *byte == 0).flat_map(str::from_utf8);
    keys.filter(|key| is_wanted(key)).filter_map(read).collect()
}
