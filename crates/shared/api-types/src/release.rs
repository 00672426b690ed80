//! The releases of Starling that this one's client and daemon work with.

/// The major and minor version of the previous release. Its client and its daemon are the oldest that this one works with.
pub const PREVIOUS: (u32, u32) = (0, 7);

/// Whether a version such as `0.6.1` is from before [`PREVIOUS`]. Returns `None` for a text that is no version.
pub fn is_too_old(version: &str) -> Option<bool> {
    let mut numbers = version.split('.');
    let mut number = || numbers.next()?.parse::<u32>().ok();
    Some((number()?, number()?) < PREVIOUS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        let (major, minor) = PREVIOUS;
        for version in [&format!("{major}.{minor}.0"), "0.100.0-rc1", "100.0.0"] {
            assert_eq!(is_too_old(version), Some(false), "{version}");
        }
        assert_eq!(is_too_old("0.6.9"), Some(true));
        assert_eq!(is_too_old("dev"), None);
    }
}
