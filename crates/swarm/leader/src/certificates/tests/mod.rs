//! Tests of the decisions, against a model of an ACME server.

mod names;
mod practice;
mod world;

use super::limits::{DAY, MINUTE};
use super::*;
use model::backup::Recovery;
use std::time::Duration;
use world::World;

const EMAIL: &str = "admin@shop.com";
const SHOP: &str = "shop.com";
const PRIVATE: &str = "https://ca.internal/directory";
const MOMENT: Duration = Duration::from_secs(1);

fn names(count: usize) -> Vec<String> {
    (0..count).map(|at| format!("www.shop{at}.com")).collect()
}

fn shop() -> World {
    let mut world = World::new(EMAIL);
    world.route(&[SHOP]);
    world
}

/// SplitMix64 of both.
fn random(seed: u64, number: u64) -> u64 {
    let mut x = ((seed << 32) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

#[test]
fn the_issuer_follows_the_name_and_the_settings() {
    use WhyInternal::{AcmeOff, Intended, Wildcard};
    let mut w = World::new("");
    w.route(&[
        "a.com",
        "b.com,issuer=internal",
        "*.c.com",
        "d.internal",
        "*.e.internal",
    ]);
    let hosts = ["a.com", "b.com", "*.c.com", "d.internal", "*.e.internal"];
    let expect = |w: &World, public: Source<'_>, private: Source<'_>| {
        let [intended, wildcard] = [Intended, Wildcard].map(Source::Internal);
        let found = hosts.map(|host| sources(&w.store)[host]);
        assert_eq!(found, [public, intended, wildcard, private, intended]);
    };
    expect(&w, Source::Internal(AcmeOff), Source::Internal(Intended));
    w.edit_cluster(|it| it.spec.routing.acme_email = EMAIL.into());
    let settings = w.store.cluster().unwrap().spec.routing.clone();
    expect(
        &w,
        Source::Acme(settings.acme().unwrap()),
        Source::Internal(Intended),
    );
    w.edit_cluster(|it| it.spec.routing.acme_directory = PRIVATE.into());
    expect(&w, Source::Acme(PRIVATE), Source::Acme(PRIVATE));
}

#[test]
fn a_swarm_without_routes_does_nothing_and_other_commits_do_not_matter() {
    let mut w = World::new(EMAIL);
    assert!(!w.route(&[""; 0]).iter().any(matters));
    w.run(DAY);
    assert_eq!(w.actions, 0);
    assert!(w.route(&[SHOP]).iter().any(matters));
    let account = CertificateChange::SetAccount(AcmeAccount::default());
    assert!(w.commit(account.clone()).iter().any(matters));
    assert!(!w.commit(account).iter().any(matters));
}

#[test]
fn a_challenge_waits_only_for_its_route_its_order_and_the_account() {
    let mut w = shop();
    let attempt = Attempt {
        host: SHOP.into(),
        order: Default::default(),
        account: AcmeAccount::default(),
        roots_pem: String::new(),
        uses_dns: false,
        is_requested: false,
        replaces: None,
    };
    assert_eq!(attempt.answered_from(&w.store), w.store.index());
    w.commit(CertificateChange::SetAccount(AcmeAccount::default()));
    let index = w.store.index();
    w.route(&["other.com"]);
    assert_eq!(attempt.answered_from(&w.store), index);
    w.route(&["shop.com/api"]);
    assert_eq!(attempt.answered_from(&w.store), w.store.index());
    w.run(MOMENT);
    assert_eq!(attempt.answered_from(&w.store), w.site(SHOP).meta.changed);
}

#[test]
fn certificates_are_renewed_after_two_thirds_and_on_request() {
    for email in ["", EMAIL] {
        let mut w = World::new(email);
        w.route(&[SHOP]);
        let start = w.now;
        w.run(59 * DAY);
        assert_eq!(w.site(SHOP).issued.unwrap().not_before, start);
        w.run(2 * DAY);
        assert_eq!(w.site(SHOP).issued.unwrap().not_before, start + 60 * DAY);
        w.renew(SHOP);
        w.run(DAY);
        assert_eq!(w.site(SHOP).issued.unwrap().not_before, start + 61 * DAY);
        assert_eq!(w.server.issued.len(), if email.is_empty() { 0 } else { 3 });
    }
}

#[test]
fn the_old_certificate_is_served_until_the_new_issuer_has_one() {
    let mut w = World::new("");
    w.route(&[SHOP]);
    w.run(MOMENT);
    let internal = w.site(SHOP).issued;
    w.server.unreachable.insert(SHOP.into());
    w.edit_cluster(|it| it.spec.routing.acme_email = EMAIL.into());
    w.run(DAY);
    assert!(internal.is_some() && w.site(SHOP).issued == internal);
    w.server.unreachable.clear();
    w.edit_cluster(|it| it.spec.routing.acme_directory = PRIVATE.into());
    w.run(MOMENT);
    assert_eq!(w.site(SHOP).issued.unwrap().directory, PRIVATE, "no wait");
    assert_eq!(w.site(SHOP).failure, None);
}

#[test]
fn one_certificate_results_wherever_the_leader_dies_or_an_answer_is_lost() {
    let mut whole = shop();
    whole.run(MOMENT);
    assert!(whole.actions >= 12);
    for first in 1..=whole.actions {
        for second in first..=2 * whole.actions {
            for is_lost in [false, true] {
                let mut w = shop();
                w.dies = Box::new(move |at| at == second || (at == first && !is_lost));
                w.loses = Box::new(move |at| at == first && is_lost);
                w.run(MINUTE);
                let site = w.site(SHOP);
                assert_eq!(w.server.issued.len(), 1, "{first} {second} {is_lost}");
                assert!(site.issued.is_some() && site.order.is_none() && site.history.len() == 1);
            }
        }
    }
}

#[test]
fn the_back_off_starts_short_and_an_operator_shortens_it_within_the_limits() {
    let mut w = shop();
    w.server.unreachable.insert(SHOP.into());
    w.run(15 * MOMENT);
    assert_eq!(w.server.invalid.len(), 2);
    w.renew(SHOP);
    w.run(MOMENT);
    assert_eq!(w.server.invalid.len(), 3);
    for _ in 0..300 {
        w.renew(SHOP);
        w.run(MINUTE);
    }
    assert!(w.server.invalid.len() > 10);
    w.server.unreachable.clear();
    w.run(DAY);
    for _ in 0..240 {
        w.renew(SHOP);
        w.run(HOUR);
    }
    assert_eq!(w.server.issued.len(), MAX_WEEKLY_CERTIFICATES + 240 / 34);
    w.assert_within_the_limits_of_lets_encrypt();
    assert_ne!(limits::backoff("a.com", 3), limits::backoff("b.com", 3));
}

#[test]
fn retry_after_binds_operators_and_later_leaders() {
    let mut w = shop();
    w.server.refusal = Some(Failure {
        retry_after: Some(2 * DAY),
        ..Failure::new(FailureKind::Transient, "x".repeat(10_000))
    });
    w.run(HOUR);
    assert!(w.site(SHOP).failure.unwrap().reason.len() < 1000);
    w.server.refusal = None;
    w.renew(SHOP);
    w.elect();
    w.run(46 * HOUR);
    assert_eq!(w.server.placed.len(), 1);
    w.run(2 * HOUR);
    assert_eq!(w.server.issued.len(), 1);
}

#[test]
fn the_short_certificates_of_a_private_ca_never_expire() {
    let mut w = shop();
    w.server.lifetime = Some(DAY);
    for _ in 0..200 {
        w.run(HOUR);
        assert!(w.site(SHOP).issued.unwrap().not_after > w.now + 7 * HOUR);
    }
}

#[test]
fn a_refused_contact_is_tried_once_shown_for_each_name_and_corrected_at_once() {
    let mut w = World::new("refused@shop.com");
    w.route(&names(40));
    w.run(MOMENT);
    w.elect();
    w.run(MOMENT);
    assert_eq!(w.server.registrations, 1);
    for name in names(40) {
        assert_eq!(
            failure(&w.site(&name), PRIVATE).unwrap().reason,
            "invalid contact"
        );
    }
    w.run(DAY);
    assert!((20..30).contains(&w.server.registrations));
    for (email, shown) in [(EMAIL, 0), ("refused@a.com", 40), ("other@shop.com", 0)] {
        w.edit_cluster(|it| it.spec.routing.acme_email = email.into());
        w.run(MOMENT);
        let failing = w
            .store
            .site_certificates()
            .filter(|it| it.failure.is_some());
        assert_eq!(failing.count(), shown);
        assert_eq!((w.server.issued.len(), w.server.accounts.len()), (40, 1));
    }
}

#[test]
fn an_account_that_the_server_has_lost_is_replaced_once() {
    let mut w = shop();
    w.run(MOMENT);
    w.server.accounts.clear();
    w.route(&names(20));
    w.run(MINUTE);
    assert_eq!((w.server.issued.len(), w.server.registrations), (21, 2));
}

#[test]
fn a_clone_and_a_recovering_swarm_order_nothing() {
    let pauses: [fn(&mut Cluster, bool); 2] = [
        |it, on| it.routing.suspended = on,
        |it, on| {
            it.backups.recovery = Some(Recovery {
                awaited: on.then(|| "w1".into()).into_iter().collect(),
                ..Recovery::default()
            });
        },
    ];
    for pause in pauses {
        let mut w = shop();
        w.route(&["a.internal"]);
        w.edit_cluster(|it| pause(it, true));
        w.run(DAY);
        assert!(w.server.registrations == 0 && w.site("a.internal").issued.is_some());
        w.edit_cluster(|it| pause(it, false));
        w.run(MOMENT);
        assert_eq!(w.server.issued.len(), 1);
    }
}

#[test]
fn unused_certificates_are_kept_until_they_expire_within_a_count() {
    let mut w = shop();
    w.run(MOMENT);
    w.edit(|it| it.services.clear());
    w.run(30 * DAY);
    w.route(&[SHOP]);
    w.run(DAY);
    assert_eq!(w.server.placed.len(), 1);
    w.edit(|it| it.services.clear());
    for host in names(MAX_UNUSED + 5) {
        let issued = model::site_certificate::Issued {
            not_after: w.now + 90 * DAY,
            ..Default::default()
        };
        let site = SiteCertificate::default();
        w.commit(signed(SiteCertificate { host, ..site }, issued));
    }
    w.run(58 * DAY);
    assert_eq!(w.store.site_certificates().len(), MAX_UNUSED);
    assert!(w.store.site_certificate(SHOP).is_some());
    w.run(2 * DAY);
    assert!(w.store.site_certificate(SHOP).is_none());
    w.run(31 * DAY);
    assert_eq!(w.store.site_certificates().len(), 0);
}

#[test]
fn many_names_take_turns_within_the_limit_of_new_orders_across_leaders() {
    let mut w = World::new(EMAIL);
    let names = names(320);
    w.route(&names);
    w.server.unreachable.extend(names[..100].iter().cloned());
    for _ in 0..4 {
        w.run(50 * MINUTE);
        w.elect();
    }
    assert_eq!(w.server.issued.len(), 220, "failing names do not go first");
    w.assert_within_the_limits_of_lets_encrypt();
}

#[test]
fn the_limits_hold_over_weeks_of_random_failures() {
    for seed in 0..20 {
        let mut w = World::new(EMAIL);
        let names = names(6);
        w.route(&names);
        w.dies = Box::new(move |at| random(seed, at).is_multiple_of(15));
        w.loses = Box::new(move |at| random(seed + 100, at).is_multiple_of(15));
        w.server.unreachable.extend(names[1..].iter().cloned());
        for pass in 0..200 {
            let pick = |what: u64, of: u64| random(seed + 200 * what, pass) % of;
            // Nothing is done to the first name.
            let name = &names[1 + usize::try_from(pick(1, 5)).unwrap()];
            match pick(2, 8) {
                0 => drop(w.server.unreachable.remove(name)),
                1 | 2 => drop(w.server.unreachable.insert(name.clone())),
                3 => w.server.refusal = Some(Failure::new(FailureKind::Transient, "down")),
                4 => w.server.refusal = None,
                _ => w.renew(name),
            }
            w.run(Duration::from_secs(1 << pick(3, 18)));
        }
        w.server.unreachable.clear();
        w.server.refusal = None;
        w.run(2 * WEEK);
        w.assert_within_the_limits_of_lets_encrypt();
        let first = w.server.issued.iter().filter(|it| it.0 == names[0]);
        let times: Vec<Timestamp> = first.map(|it| it.1).collect();
        let is_regular = |pair: &[Timestamp]| pair[1].since(pair[0]) >= 60 * DAY;
        assert!(times.windows(2).all(is_regular), "seed {seed}");
        for name in &names {
            let site = w.site(name);
            let last = w.server.issued.iter().rfind(|it| it.0 == *name).unwrap();
            assert_eq!(site.issued.unwrap().not_before, last.1, "seed {seed}");
            assert_eq!((site.failure, site.renew), (None, false), "seed {seed}");
        }
    }
}

#[test]
fn a_clock_that_was_ahead_delays_neither_a_signature_nor_an_order() {
    let mut w = shop();
    w.route(&["db.internal"]);
    let now = w.now;
    w.now = now + 365 * DAY;
    w.server.unreachable.insert(SHOP.into());
    w.run(MOMENT);
    assert!(w.site(SHOP).failure.is_some());
    w.server.unreachable.clear();
    w.now = now;
    w.run(MOMENT);
    for host in [SHOP, "db.internal"] {
        assert_eq!(w.site(host).issued.unwrap().not_before, now, "{host}");
    }
}
