//! The releases of Starling that this one's client and daemon work with.

/// The major and minor version of the previous release. Its client and its daemon are the oldest that this one works with.
pub const PREVIOUS: (u32, u32) = (0, 7);

/// Whether a version such as `0.6.1` is from before [`PREVIOUS`]. Returns `None` for a text that is not a version.
pub fn is_too_old(version: &str) -> Option<bool> {
    let mut numbers = version.split('.');
    let mut number = || numbers.next()?.parse::<u32>().ok();
    Some((number()?, number()?) < PREVIOUS)
}
