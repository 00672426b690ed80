//! The floor of clients and daemons.

use api_types::release::{PREVIOUS, is_too_old};

#[test]
fn versions_are_compared_by_their_numbers() {
    let (major, minor) = PREVIOUS;
    for version in [&format!("{major}.{minor}.0"), "0.100.0-rc1", "100.0.0"] {
        assert_eq!(is_too_old(version), Some(false), "{version}");
    }
    assert_eq!(is_too_old("0.6.9"), Some(true));
    assert_eq!(is_too_old("dev"), None);
}
