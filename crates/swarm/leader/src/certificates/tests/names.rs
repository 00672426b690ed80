//! Where names lead, and how many a domain gets.

use super::*;
use std::net::{IpAddr, Ipv4Addr};

const OLD_SERVER: Sight = Sight::Elsewhere(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 9)));

#[test]
fn a_name_that_leads_elsewhere_costs_no_validation_and_says_so() {
    let mut w = shop();
    w.point(SHOP, OLD_SERVER, false);
    w.run(14 * MINUTE);
    assert!(w.server.placed.is_empty());
    assert!(
        w.site(SHOP)
            .failure
            .unwrap()
            .reason
            .contains("leads to 192.0.2.9")
    );
    w.run(HOUR);
    let gaps = w.server.placed.windows(2).map(|it| it[1].since(it[0]));
    assert!(gaps.min().unwrap() >= 12 * MINUTE);
}

#[test]
fn a_certificate_follows_its_name_within_a_minute_whenever_that_comes() {
    for before in [OLD_SERVER, Sight::Unknown] {
        for minutes in [0, 1, 3, 20, 46, 90, 600] {
            for has_new_leader in [false, true] {
                let mut w = shop();
                w.point(SHOP, before, false);
                w.run(minutes * MINUTE + MOMENT);
                if has_new_leader && minutes < 60 {
                    w.elect();
                    w.run(MOMENT);
                }
                w.point(SHOP, Sight::Here, true);
                w.run(35 * MOMENT);
                assert_eq!(w.server.issued.len(), 1, "{before:?} {minutes}");
                w.assert_within_the_limits_of_lets_encrypt();
            }
        }
    }
}

#[test]
fn a_name_that_only_the_server_finds_gets_its_certificate_by_time_or_on_request() {
    for (is_requested, wait) in [(false, 16 * MINUTE), (true, MOMENT)] {
        let mut w = shop();
        w.point(SHOP, OLD_SERVER, true);
        w.run(MOMENT);
        if is_requested {
            w.renew(SHOP);
        }
        w.run(wait);
        assert_eq!(w.server.issued.len(), 1);
    }
}

#[test]
fn a_name_that_comes_and_goes_stays_within_the_limits_and_obeys_the_server() {
    for is_refused in [false, true] {
        let mut w = shop();
        w.server.refusal = is_refused.then(|| Failure {
            retry_after: Some(DAY),
            ..Failure::new(FailureKind::Transient, "busy")
        });
        for turn in 0..600 {
            w.point(SHOP, [Sight::Here, Sight::Unknown][turn % 2], false);
            w.run(MINUTE);
            if turn % 7 == 0 {
                w.elect();
            }
        }
        // Let's Encrypt allows five failures at once, and one more in 12 minutes.
        let mut full_at = Timestamp::default();
        for at in &w.server.placed {
            full_at = full_at.max(*at) + 12 * MINUTE;
            assert!(full_at <= *at + HOUR, "{:?}", w.server.placed);
        }
        assert_eq!(w.server.placed.len() == 1, is_refused);
    }
}

#[test]
fn a_domain_gets_fifty_new_names_at_once_but_any_renewal() {
    let hosts = Vec::from_iter((0..55).map(|at| format!("pr{at}.shop.co.uk")));
    let mut w = World::new(EMAIL);
    w.route(&hosts);
    w.route(&["other.co.uk"]);
    w.run(HOUR);
    w.elect();
    w.run(2 * HOUR);
    assert_eq!(w.server.issued.len(), 51);
    w.renew(&w.server.issued[1].0.clone());
    w.run(MOMENT);
    assert_eq!(w.server.issued.len(), 52);
    w.run(HOUR);
    assert_eq!(w.server.issued.len(), 53);
    w.edit_cluster(|it| it.spec.routing.acme_directory = PRIVATE.into());
    w.run(MOMENT);
    assert_eq!(w.server.issued.len(), 53 + 56);
    assert_eq!(
        ["a.b.shop.com", "*.shop.com", "shop.com"].map(domain),
        [SHOP; 3]
    );
}
