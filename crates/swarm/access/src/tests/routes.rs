//! The host names and secrets of a deployer's routes.

use super::*;
use crate::resolve_routes;
use model::provider::ProviderChange;
use model::route::Route;
use model::routing::RoutingWrite;
use model::site_certificate::CertificateChange;

fn routed(texts: &[&str]) -> Arc<ServiceSpec> {
    let route = |(at, text)| Route::parse(&format!("r{at}"), &format!("{text},port=80")).unwrap();
    web(|spec| spec.routes = texts.iter().enumerate().map(route).collect())
}

/// Whether a deployer with `*.shop.test` and the second stack `blog` may make the write.
fn may(world: &World, write: Write) -> bool {
    let mut actor = deployer();
    actor.grant.hosts.insert("*.shop.test".into());
    actor.grant.stacks.insert("blog".into());
    admit(&world.0, &actor, write).is_ok()
}

/// Writes the service `s` as an admin.
fn write(world: &mut World, mut spec: Arc<ServiceSpec>) {
    let (id, old) = ("s".into(), world.0.service(&"s".into()).map(AsRef::as_ref));
    Arc::make_mut(&mut spec).routes = resolve_routes(&world.0, &Actor::root().grant, old, &spec);
    let change = match old.map(|it| it.meta.version) {
        None => Change::CreateService { id, spec },
        Some(if_version) => Change::UpdateService {
            id,
            if_version,
            spec,
            cause: RevisionCause::Update,
            status: None,
        },
    };
    world.apply(change);
}

fn update(texts: &[&str]) -> Write {
    Write::UpdateService {
        id: "s".into(),
        version: 0,
        spec: routed(texts),
    }
}

#[test]
fn a_deployer_routes_only_its_hosts_with_its_secrets() {
    let world = World::new();
    for (text, is_allowed) in [
        ("https://a.shop.test", true),
        ("https://a.b.shop.test/x", true),
        ("https://*.shop.test", true),
        ("https://shop.test", false),
        ("https://myshop.test", false),
        ("https://*.test", false),
        ("https://bank.test/shop", false),
        ("https://a.shop.test,auth=own", true),
        ("https://a.shop.test,cert=proxy", true),
        ("https://a.shop.test,cert=bank_own", false),
        ("https://a.shop.test,auth=eu_own", false),
        ("https://a.shop.test,auth=plain", false),
        ("https://a.shop.test,auth=missing", false),
    ] {
        assert_eq!(
            may(&world, Write::CreateService(routed(&[text]))),
            is_allowed,
            "{text}"
        );
    }
    let mut spec = routed(&["https://a.shop.test,auth=own"]);
    let secret = Arc::make_mut(&mut spec).routes[0].auth.as_mut().unwrap();
    secret.id = Some("id-bank_own".into());
    let resolved = resolve_routes(&world.0, &deployer().grant, None, &spec);
    assert_eq!(
        resolved[0].auth.as_ref().unwrap().id,
        Some("id-shop_own".into())
    );
}

#[test]
fn an_admins_route_may_stay_but_not_change_or_return() {
    let mut world = World::new();
    let admins = "https://bank.test/shop,cert=plain";
    write(&mut world, routed(&[admins]));
    assert!(may(&world, update(&[admins, "https://a.shop.test"])));
    assert!(may(&world, update(&[])));
    assert!(!may(
        &world,
        update(&["https://bank.test/other,cert=plain"])
    ));
    assert!(!may(&world, update(&["https://a.shop.test,cert=plain"])));
    assert!(!may(
        &world,
        update(&[admins, "https://a.shop.test,cert=plain"])
    ));
    write(&mut world, routed(&[]));
    let (id, version, to) = ("s".into(), 0, None);
    assert!(!may(&world, Write::RollbackService { id, version, to }));
}

#[test]
fn a_later_secret_of_the_stack_does_not_replace_an_admins() {
    let mut world = World::new();
    write(&mut world, routed(&["https://bank.test,auth=plain"]));
    world.apply(Change::CreateSecretOrConfig(Box::new(SecretOrConfig {
        id: "id-later".into(),
        kind: SecretOrConfigKind::Secret,
        meta: Meta::default(),
        spec: secret_spec("shop_plain", of_stack("shop")),
    })));
    write(
        &mut world,
        routed(&[
            "https://bank.test,auth=plain",
            "https://bank.test/x,auth=plain",
        ]),
    );
    let spec = &world.0.service(&"s".into()).unwrap().spec;
    let ids = spec.route_secrets().map(|id| id.as_str());
    assert_eq!(Vec::from_iter(ids), ["id-plain", "id-plain"]);
}

#[test]
fn a_new_name_or_route_gets_only_a_secret_that_its_author_may_use_and_means() {
    let mut world = World::new();
    let admins = "https://bank.test,auth=plain";
    write(&mut world, routed(&[admins]));
    for (actor, texts, id) in [
        (deployer(), vec![admins], Some("id-plain")),
        (deployer(), vec![admins, "https://a.test,auth=plain"], None),
        (
            deployer(),
            vec!["https://a.test,auth=own"],
            Some("id-shop_own"),
        ),
        (deployer(), vec!["https://a.test,auth=bank_own"], None),
        // `shop_eu_own` belongs to the stack `shop_eu`.
        (admin(), vec!["https://a.test,auth=eu_own"], None),
    ] {
        let mut routes = resolve_routes(&world.0, &actor.grant, Some(world.web()), &routed(&texts));
        let secret = routes.pop().unwrap().auth.unwrap();
        assert_eq!(secret.id, id.map(Into::into), "{texts:?}");
    }
}

#[test]
fn addresses_are_for_admins_and_certificates_and_calls_to_providers_for_managers() {
    let world = World::new();
    let is_admitted = |actor: &Actor, write: &RoutingWrite| {
        admit(&world.0, actor, Write::Routing(Box::new(write.clone()))).is_ok()
    };
    let admin = admin();
    let renew = RoutingWrite::Renew("a.shop.test".into());
    assert!(is_admitted(&admin, &renew) && !is_admitted(&deployer(), &renew));
    let (expected, host) = (1, "a.shop.test".into());
    let remove = RoutingWrite::Certificate(CertificateChange::Remove { expected, host });
    let (name, calls) = ("cloud".into(), Vec::new());
    let record = RoutingWrite::Provider(ProviderChange::Record { name, calls });
    for write in [remove, record] {
        assert!(is_admitted(&Actor::root(), &write) && !is_admitted(&admin, &write));
    }
}

#[test]
fn a_deployer_names_only_a_server_for_forward_auth_that_its_stack_may_reach() {
    let mut world = World::new();
    for (stack, name, network) in [
        ("bank", "hidden", "id-bank_own"),
        ("bank", "login", "id-proxy"),
        ("bank_eu", "sso", "id-proxy"),
        ("blog", "users", "id-plain"),
    ] {
        world.apply(Change::CreateService {
            id: name.into(),
            spec: service(stack, name, |it| join(it, network, &[])),
        });
    }
    for (server, is_allowed) in [
        ("later", true),
        ("later@shop", true),
        ("login@bank", true),
        ("hidden@bank", false),
        ("later@bank", false),
        ("eu_sso@bank", false),
        ("users@blog", true),
    ] {
        let spec = routed(&[&format!("https://a.shop.test,forward-auth={server}:80")]);
        assert_eq!(
            may(&world, Write::CreateService(spec)),
            is_allowed,
            "{server}"
        );
    }
}
