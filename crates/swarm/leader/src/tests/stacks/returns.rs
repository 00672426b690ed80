//! A return undoes only its own deploy, and only what that deploy's user may still do.

use super::*;
use crate::tests::{deployers::ask, users};
use model::service::FailureAction;
use model::user::UserAction;

fn left(h: &Harness) -> String {
    let failure = shop(h).last().unwrap().failure.as_ref();
    failure.map_or(String::new(), |it| {
        format!("{}: {}", it.service, it.message)
    })
}

#[test]
fn a_return_keeps_later_changes_and_names_the_services_that_stay() {
    for mut h in [crate::tests::routing::current(&["a"]), start_current()] {
        let key = h.secret("key", 1);
        let web = |image| {
            routing(
                with_secret(&app("web", image), &key, "key"),
                "http://shop.test,port=8000",
            )
        };
        deploy(
            &mut h,
            &[web("v1"), app("scaled", "v1"), app("restarted", "v1")],
            &[],
        );
        let specs = [
            web("v2"),
            app("scaled", "v2"),
            app("restarted", "v2"),
            app("added", "v2"),
            pending("new"),
        ];
        atomic(&mut h, &specs, &[]);
        let closed = routing(
            app("web", "v2"),
            "http://shop.test,port=8000,allow=192.0.2.0/24",
        );
        let mode = Mode::Replicated { replicas: Some(3) };
        for spec in [
            closed.clone(),
            ServiceSpec {
                mode,
                ..app("scaled", "v2")
            },
            changed(&app("restarted", "v2"), |it| it.force_update = 1),
            app("added", "hand"),
        ] {
            h.update(&id(&h, &spec.name[5..]), spec).unwrap();
        }
        h.advance(LONG * 2);
        assert_eq!(images(&h), "added=hand restarted=v1 scaled=v1 web=v2");
        assert_eq!(*h.service(&id(&h, "web")).spec, closed);
        assert_eq!(h.service(&id(&h, "scaled")).spec.replicas(), 3);
        assert!(history(&h).ends_with("deploy returned, return failed"));
        assert_eq!(
            left(&h),
            "shop_added: it could not be returned: somebody has changed it since the deploy; \
             nor could shop_web: somebody has changed it since the deploy"
        );
    }
}

#[test]
fn an_automatic_rollback_is_not_somebodys_change() {
    let mut h = start_current();
    let web = |image, route| {
        let mut spec = routing(app("web", image), route);
        spec.update.get_or_insert_default().failure_action = FailureAction::Rollback;
        spec.labels.insert("version".into(), image.into());
        ServiceSpec {
            update_canary: 1,
            ..spec
        }
    };
    let first = web("v1", "http://shop.test,port=8000");
    deploy(&mut h, std::slice::from_ref(&first), &[]);
    atomic(
        &mut h,
        &[web("bad", "http://shop.test,port=9000,allow=192.0.2.0/24")],
        &[],
    );
    h.advance(LONG * 2);
    assert_eq!(
        (left(&h).as_str(), &*h.service(&id(&h, "web")).spec),
        ("", &first)
    );
}

#[test]
fn a_pruned_service_that_somebody_removes_does_not_come_back() {
    let mut h = start_current();
    deploy(&mut h, &[app("old", "v1")], &[]);
    atomic(&mut h, &[pending("new")], &["old"]);
    h.execute(Write::RemoveService(id(&h, "old"))).unwrap();
    h.advance(LONG * 2);
    assert_eq!(images(&h), "new=v2");
}

#[test]
fn a_return_has_the_rights_that_its_user_has_now() {
    for (stack, hosts, ports, services, why) in [
        ("shop", true, true, "api=v1 web=v1", ""),
        (
            "shop",
            false,
            true,
            "api=v1 web=v2",
            "a route for shop.test is not allowed",
        ),
        ("shop", true, false, "api=v2 web=v1", "publishing port 8100"),
        (
            "bank",
            true,
            true,
            "api=v2 new=v2 web=v2",
            "user ci may no longer deploy this stack",
        ),
    ] {
        let mut h = start_current();
        h.execute(users::create("ci", users::deployer(&["shop"], &[]), "ca"))
            .unwrap();
        let web = routing(app("web", "v1"), "http://shop.test,port=8000");
        deploy(&mut h, &[web, publishing(app("api", "v1"))], &[]);
        let specs = [app("web", "v2"), app("api", "v2"), pending("new")];
        let write = deployment(&h, &specs, &[], Some(LONG));
        ask(&mut h, write).unwrap();
        let mut grant = users::deployer(&[stack], &[]);
        grant.hosts.extend(hosts.then(|| "shop.test".to_owned()));
        grant.ports.extend(ports.then_some(8100..=8100));
        let version = h
            .store
            .cluster()
            .unwrap()
            .users
            .named("ci")
            .unwrap()
            .version;
        h.execute(users::write("ci", UserAction::Update { version, grant }))
            .unwrap();
        h.advance(LONG * 2);
        assert_eq!(images(&h), services);
        let left = left(&h);
        assert!(
            left.contains(why) && left.is_empty() == why.is_empty(),
            "{left}"
        );
    }
}

#[test]
fn a_deploy_with_a_wrong_port_returns_to_the_tasks_that_still_serve() {
    let mut h = start_current();
    let web = |route| {
        let mut spec = routing(app("web", "v1"), route);
        spec.update.get_or_insert_default().order = Some(model::service::UpdateOrder::StartFirst);
        spec
    };
    deploy(&mut h, &[web("http://shop.test,port=8000")], &[]);
    let serving = h.running(&id(&h, "web"));
    atomic(&mut h, &[web("http://shop.test,port=9,ready=/never")], &[]);
    h.advance(LONG * 2);
    let history = history(&h);
    let expected = "deploy returned, return succeeded";
    assert!(history.ends_with(expected), "{history}");
    assert_eq!(h.running(&id(&h, "web")), serving);
}
