//! Networks.

use crate::network::{MTU, OVERLAY};
use crate::{Driver, NetworkSpec, validate};

#[test]
fn the_mtu_must_be_valid_for_ip() {
    let check = |mtu: &str, ipv6| {
        let spec = NetworkSpec {
            name: "shop".into(),
            driver: Driver {
                name: OVERLAY.into(),
                options: [(MTU.to_owned(), mtu.to_owned())].into(),
            },
            ipv6,
            ..NetworkSpec::default()
        };
        let checked = validate::network(&spec);
        checked.map_or_else(|error| error.0, |()| "fine".into())
    };
    assert_eq!(check("1400", true), "fine");
    assert_eq!(check("68", false), "fine");
    for (mtu, ipv6, expected) in [
        ("67", false, "68 to 65535 bytes"),
        ("1279", true, "1280 to 65535 bytes"),
        ("70000", false, "\"70000\""),
        ("big", false, "\"big\""),
    ] {
        assert!(check(mtu, ipv6).contains(expected), "{mtu}");
    }
}
