use crate::admission::Admission;
use crate::balance::{Load, Rotation};
use crate::{client, compress};
use std::net::IpAddr;

fn shares(loads: &[Load], canaries: usize, percent: Option<u32>) -> Vec<usize> {
    let (mut rotation, mut shares) = (Rotation::default(), vec![0; loads.len()]);
    for _ in 0..600 {
        if let Some(index) = rotation.choose(loads.len(), canaries, percent, |it| loads[it]) {
            shares[index] += 1;
        }
    }
    shares
}

const FREE: Load = Load::InFlight(0);

#[test]
fn tasks_take_turns_unless_they_are_busy_or_have_failed() {
    assert_eq!(shares(&[FREE; 3], 0, None), [200; 3]);
    assert_eq!(
        shares(&[FREE, Load::InFlight(5), FREE], 0, None),
        [300, 0, 300]
    );
    assert_eq!(
        shares(&[Load::Avoided, Load::Tried, Load::InFlight(9)], 0, None),
        [0, 0, 600]
    );
    assert_eq!(shares(&[Load::Avoided, Load::Tried], 0, None), [600, 0]);
    assert_eq!(shares(&[Load::Tried; 2], 0, None), [0, 0]);
    assert_eq!(shares(&[], 0, Some(5)), []);
}

#[test]
fn canaries_get_their_percentage_while_both_groups_work() {
    assert_eq!(shares(&[FREE; 3], 1, Some(10)), [60, 270, 270]);
    assert_eq!(shares(&[FREE; 4], 2, Some(50)), [150; 4]);
    assert_eq!(shares(&[FREE; 3], 1, Some(0)), [0, 300, 300]);
    assert_eq!(shares(&[FREE; 3], 1, None), [200; 3]);
    assert_eq!(shares(&[Load::Avoided, FREE], 1, Some(100)), [0, 600]);
    assert_eq!(shares(&[FREE], 1, Some(0)), [600]);
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

#[test]
fn under_pressure_a_client_gets_only_its_share() {
    let mut admission = Admission::new(128);
    let mut admit_all = |peer, is_trusted| {
        (0..200)
            .filter(|_| admission.admit(ip(peer), is_trusted))
            .count()
    };
    assert_eq!(admit_all("2001:db8::1", false), 96);
    assert_eq!(admit_all("2001:db8::2", false), 0);
    assert_eq!(admit_all("192.0.2.1", false), 2);
    assert_eq!(admit_all("192.0.2.2", true), 30);
    assert_eq!(admit_all("192.0.2.3", false), 0);
    admission.release(ip("192.0.2.1"));
    assert!(admission.admit(ip("192.0.2.3"), false));
}

#[test]
fn the_client_is_the_last_address_that_is_not_a_trusted_proxy() {
    let trusted = ["10.0.0.0/8".parse().unwrap()];
    let real = |peer, values: &[&str]| {
        client::real(&trusted, ip(peer), values.iter().map(|it| it.as_bytes()))
    };
    assert_eq!(real("192.0.2.1", &["10.0.0.2"]), Some(ip("192.0.2.1")));
    assert_eq!(real("10.0.0.1", &[]), Some(ip("10.0.0.1")));
    assert_eq!(
        real("10.0.0.1", &["junk, 10.0.0.3", "192.0.2.7:99, 10.0.0.2"]),
        Some(ip("192.0.2.7"))
    );
    assert_eq!(
        real("10.0.0.1", &["::ffff:192.0.2.7"]),
        Some(ip("192.0.2.7"))
    );
    assert_eq!(real("10.0.0.1", &["10.0.0.2, unknown"]), None);
    assert!(!client::is_allowed(&trusted, None) && client::is_allowed(&[], None));
}

#[test]
fn only_text_that_is_not_streamed_or_small_is_compressed() {
    for (value, expected) in [
        ("br, GZIP", true),
        ("gzip;q=0.5", true),
        ("*", true),
        ("*, gzip; q=0.0", false),
        ("br", false),
    ] {
        assert_eq!(
            compress::accepts_gzip(value.as_bytes()),
            expected,
            "{value}"
        );
    }
    for (status, media, length, expected) in [
        (200, "Text/HTML; charset=utf-8", None, true),
        (404, "application/problem+json", Some(1024), true),
        (200, "text/html", Some(1023), false),
        (206, "text/html", None, false),
        (200, "text/event-stream", None, false),
        (200, "application/grpc+json", None, false),
        (200, "image/png", None, false),
    ] {
        assert_eq!(
            compress::is_worthwhile(status, media.as_bytes(), length),
            expected,
            "{status} {media}"
        );
    }
}
