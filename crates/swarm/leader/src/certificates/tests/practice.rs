//! CDNs, changes of the server, account bindings, advice on renewals and short lifetimes.

use super::*;
use model::site_certificate::AccountBinding;

fn use_server(w: &mut World, directory: &str) {
    w.edit_cluster(|it| it.spec.routing.acme_directory = directory.into());
    w.run(MOMENT);
}

fn refusal(w: &World) -> String {
    why_not_renewed(&w.store, &w.site(SHOP), w.now).unwrap_or_default()
}

/// Renews until the weekly limit is reached.
fn use_up(w: &mut World) {
    for _ in 1..MAX_WEEKLY_CERTIFICATES {
        assert_eq!(refusal(w), "");
        w.renew(SHOP);
        w.run(MOMENT);
    }
    assert!(refusal(w).contains("5 certificates"));
}

#[test]
fn the_swarm_s_certificate_stands_in_unless_a_wildcard_covers_the_name() {
    let mut w = shop();
    w.route(&["a.wild.com", "*.wild.com"]);
    w.server
        .unreachable
        .extend([SHOP.into(), "a.wild.com".into()]);
    for _ in 0..20 {
        w.run(WEEK);
        let site = w.site(SHOP);
        let issued = site.issued.unwrap();
        assert!(issued.directory.is_empty() && issued.not_after > w.now + DAY);
        assert!(site.failure.unwrap().count > 20, "a signature ends no wait");
        assert_eq!(w.site("a.wild.com").issued, None);
    }
    w.server.unreachable.clear();
    w.run(DAY);
    assert!(!w.site(SHOP).issued.unwrap().directory.is_empty());
    assert_eq!(w.server.replacements, 0);
}

#[test]
fn routers_know_the_token_of_an_open_order() {
    let mut w = shop();
    w.commit(begun(
        SiteCertificate {
            host: SHOP.into(),
            ..Default::default()
        },
        PRIVATE.into(),
        Default::default(),
        w.now,
    ));
    let attempt = Attempt {
        host: SHOP.into(),
        order: w.site(SHOP).order.unwrap(),
        account: AcmeAccount::default(),
        roots_pem: String::new(),
        uses_dns: false,
        is_requested: false,
        replaces: None,
    };
    assert!(open_tokens(&w.store).is_empty());
    w.commit(
        attempt
            .placed(&w.store, "url".into(), "token".into())
            .unwrap(),
    );
    assert_eq!(open_tokens(&w.store), ["token"]);
}

#[test]
fn each_server_has_limits_of_its_own() {
    let mut w = shop();
    w.run(MOMENT);
    use_up(&mut w);
    use_server(&mut w, PRIVATE);
    assert_eq!(w.site(SHOP).issued.unwrap().directory, PRIVATE);
    use_up(&mut w);
    use_server(&mut w, "");
    assert_eq!(w.server.issued.len(), 2 * MAX_WEEKLY_CERTIFICATES);
    assert!(refusal(&w).contains("5 certificates"));
    w.run(34 * HOUR);
    assert_eq!(
        w.site(SHOP).issued.unwrap().directory,
        model::routing::LETS_ENCRYPT
    );
    assert_eq!(w.server.replacements, 2 * (MAX_WEEKLY_CERTIFICATES - 1));

    let mut w = World::new(EMAIL);
    w.route(&names(MAX_NEW_ORDERS));
    w.run(MOMENT);
    use_server(&mut w, PRIVATE);
    assert_eq!(w.server.issued.len(), 2 * MAX_NEW_ORDERS);
}

#[test]
fn a_history_without_directories_counts_for_the_server_of_the_certificate() {
    let mut w = shop();
    w.run(MOMENT);
    use_up(&mut w);
    let mut site = w.site(SHOP);
    let counted =
        |site: &SiteCertificate| Vec::from_iter(site.counted().map(|(at, by)| (at, by.to_owned())));
    let recorded = counted(&site);
    site.history_directories.clear();
    assert!(!recorded.is_empty());
    assert_eq!(counted(&site), recorded);
}

#[test]
fn a_request_to_renew_is_refused_while_it_would_have_no_effect() {
    let mut w = shop();
    w.server.unreachable.insert(SHOP.into());
    w.run(DAY);
    assert_eq!(refusal(&w), "", "the request shortens the swarm's own wait");
    w.server.refusal = Some(Failure {
        retry_after: Some(DAY),
        ..Failure::new(FailureKind::Transient, "busy")
    });
    w.run(8 * HOUR);
    assert!(refusal(&w).contains("pause (busy); try again after 19"));
    w.edit_cluster(|it| it.routing.suspended = true);
    assert!(refusal(&w).contains("route resume"));

    let mut w = World::new("refused@shop.com");
    w.route(&[SHOP]);
    w.run(5 * MINUTE);
    assert!(refusal(&w).contains("invalid contact"));
    w.edit_cluster(|it| it.spec.routing.acme_email = EMAIL.into());
    assert_eq!(refusal(&w), "");
}

#[test]
fn another_binding_needs_another_account() {
    let mut w = shop();
    for (id, accounts) in [
        (None, 1),
        (Some("a"), 2),
        (None, 2),
        (Some("a"), 2),
        (Some("b"), 3),
    ] {
        let binding = id.map(|id| AccountBinding {
            id: id.into(),
            key: vec![1],
        });
        w.edit_cluster(|it| it.spec.routing.acme_binding = binding);
        w.run(MOMENT);
        assert_eq!(w.server.accounts.len(), accounts, "{id:?}");
    }
}

#[test]
fn a_certificate_is_renewed_in_the_advised_window_and_never_later_than_without() {
    let advise = |w: &mut World, start: Timestamp, retry_after| {
        let window = Some((start, start + DAY));
        w.server.advice = Some((
            w.now,
            Advice {
                window,
                retry_after,
            },
        ));
    };
    let mut w = shop();
    w.run(MOMENT);
    let start = w.now + 10 * DAY;
    advise(&mut w, start, Some(12 * HOUR));
    w.run(5 * DAY);
    assert_eq!(w.server.asked.len(), 11);
    w.elect();
    w.run(10 * DAY);
    let renewed = w.site(SHOP).issued.unwrap().not_before;
    assert!((start..start + DAY).contains(&renewed));
    assert_eq!((w.server.issued.len(), w.server.replacements), (2, 1));

    // The window of a revoked certificate has passed.
    advise(&mut w, start, None);
    w.run(6 * HOUR);
    assert_eq!(w.server.issued.len(), 3);

    let late = w.now + 80 * DAY;
    advise(&mut w, late, None);
    w.run(60 * DAY);
    assert_eq!(w.server.issued.len(), 4);
}

#[test]
fn a_server_that_always_advises_to_renew_and_ask_at_once_is_not_flooded() {
    for (start, most) in [(Timestamp::default(), 5), (Timestamp(i64::MAX), 1)] {
        let mut w = shop();
        w.server.lifetime = Some(DAY);
        let (window, retry_after) = (Some((start, start + MOMENT)), Some(Duration::ZERO));
        w.server.advice = Some((
            Timestamp(i64::MAX),
            Advice {
                window,
                retry_after,
            },
        ));
        w.run(HOUR);
        assert_eq!(w.server.issued.len(), most);
        assert!(w.server.asked.len() <= 66);
    }
}

#[test]
fn a_certificate_outlasts_an_outage_that_ends_shortly_before_it() {
    for lifetime in [150 * MOMENT, DAY, 160 * HOUR, 90 * DAY] {
        for fails_account in [false, true] {
            let mut w = shop();
            w.server.lifetime = Some(lifetime);
            w.run(MOMENT);
            let issued = w.site(SHOP).issued.unwrap();
            w.server.unreachable.insert(SHOP.into());
            w.server.is_down = fails_account;
            w.edit_cluster(|it| it.spec.routing.acme_email = "other@shop.com".into());
            let margin = limits::pace(&issued) + MOMENT;
            w.run((issued.not_after - margin).since(w.now));
            w.server.unreachable.clear();
            w.server.is_down = false;
            w.run(margin);
            assert_eq!(w.server.issued.len(), 2, "{lifetime:?} {fails_account}");
            if lifetime > DAY {
                w.assert_within_the_limits_of_lets_encrypt();
            }
        }
    }
}

#[test]
fn attempts_for_a_name_that_was_given_up_become_rare_again() {
    let mut w = shop();
    w.run(MOMENT);
    w.server.unreachable.insert(SHOP.into());
    w.run(93 * DAY);
    let before = w.server.invalid.len();
    w.run(DAY);
    assert!(w.server.invalid.len() - before <= 4);
    w.assert_within_the_limits_of_lets_encrypt();
}

#[test]
fn a_further_certificate_of_one_server_does_not_displace_those_of_another() {
    let mut w = shop();
    w.run(MOMENT);
    use_up(&mut w);
    use_server(&mut w, PRIVATE);
    use_server(&mut w, "");
    w.run(34 * HOUR);
    let directories = w.site(SHOP).history_directories;
    let count = |server| directories.iter().filter(|by| *by == server).count();
    assert_eq!(
        [PRIVATE, model::routing::LETS_ENCRYPT].map(count),
        [1, MAX_WEEKLY_CERTIFICATES]
    );
}

#[test]
fn in_a_provider_s_zone_the_challenges_take_turns_except_for_a_wildcard() {
    use model::provider::Provider;
    for (host, expected) in [(SHOP, [true, false, true]), ("*.shop.com", [true; 3])] {
        let (mut w, mut provider) = (World::new(EMAIL), Provider::default());
        provider.spec.zones = vec![SHOP.into()];
        w.edit_cluster(|it| it.routing.providers = vec![provider.into()]);
        w.route(&[host]);
        w.server.unreachable.insert(host.into());
        w.run(10 * MINUTE);
        assert_eq!(w.server.by_dns, expected);
        w.renew(host);
        w.run(MOMENT);
        assert_eq!(w.server.by_dns[3..], [true]);
    }
}
