//! One-off tasks get what their service has, leave its stack alone, and are removed without their clients.

use super::super::routing::{elect, newest};
use super::*;
use model::one_off::{ONE_OFF_LABEL, OneOff};

fn run(h: &mut Harness, name: &str, with_data: bool) -> Result<ServiceId, ControlError> {
    let asked = OneOff {
        args: vec!["migrate".into()],
        env: vec!["MODE=once".into()],
        with_data,
        ..OneOff::default()
    };
    let id = id(h, name);
    match h.execute(Write::RunOneOff { id, asked })? {
        Written::Service(job) => Ok(job),
        other => panic!("{other:?}"),
    }
}

/// Lets the leader decide, while no agent starts anything.
fn decide(h: &mut Harness) {
    while h.commit() {}
}

fn deploy_and_settle(h: &mut Harness, specs: &[ServiceSpec]) {
    h.execute(deployment(h, specs, &[], None)).unwrap();
    h.advance(LONG);
}

#[test]
fn it_has_the_settings_of_its_service_but_nothing_that_brings_requests() {
    let mut h = newest(&["a"]);
    let secret = h.secret("key", 1);
    let web = publishing(routing(
        mounting(app("web", "v1"), "data"),
        "http://shop.test,port=80",
    ));
    let web = changed(&with_secret(&web, &secret, "key"), |it| {
        it.container.env = vec!["MODE=serve".into(), "DB=db".into()];
        it.container.hostname = "web".into();
        it.container
            .labels
            .insert("traefik.enable".into(), "true".into());
    });
    deploy_and_settle(&mut h, std::slice::from_ref(&web));
    let job = run(&mut h, "web", false).unwrap();
    let spec = &h.service(&job).spec;
    let container = &spec.task.container;
    assert_eq!(
        (&*container.image, &container.secrets),
        ("v1", &web.task.container.secrets)
    );
    assert_eq!(container.env, ["DB=db", "MODE=once"]);
    assert_eq!(container.healthcheck.as_ref().unwrap().test, ["NONE"]);
    assert!(container.hostname.is_empty() && container.mounts.is_empty());
    assert!(spec.routes.is_empty() && !spec.joins_ingress());
    assert_eq!(Vec::from_iter(spec.labels.keys()), [STACK_LABEL]);
    assert_eq!(Vec::from_iter(container.labels.keys()), [ONE_OFF_LABEL]);
}

#[test]
fn it_stays_out_of_the_stack_and_goes_with_its_service() {
    let mut h = newest(&["a"]);
    deploy_and_settle(&mut h, &[app("web", "v1")]);
    let job = run(&mut h, "web", false).unwrap();
    decide(&mut h);
    atomic(&mut h, &[app("web", "v2")], &[]);
    let sizes = Vec::from_iter(shop(&h).revisions.iter().map(|it| it.services.len()));
    assert_eq!(sizes, [1, 1]);
    assert!(h.store.service(&job).is_some());
    h.execute(Write::RemoveService(id(&h, "web"))).unwrap();
    assert_eq!(h.store.services().len(), 0);
}

#[test]
fn it_goes_with_a_service_that_is_pruned() {
    let mut h = newest(&["a"]);
    deploy_and_settle(&mut h, &[app("web", "v1")]);
    let job = run(&mut h, "web", false).unwrap();
    atomic(&mut h, &[app("api", "v1")], &["web"]);
    h.advance(LONG);
    assert!(h.store.service(&job).is_none() && h.store.services().len() == 1);
}

#[test]
fn it_is_removed_however_it_ends_also_by_the_next_leader() {
    let mut h = newest(&["a"]);
    h.agents.get_mut("a").unwrap().missing_image = Some("bad");
    for mut spec in [app("web", "v1"), app("bad", "bad"), pending("nowhere")] {
        spec.mode = Mode::Replicated { replicas: Some(0) };
        h.create(spec);
    }
    let [_, rejected, unplaced] =
        ["web", "bad", "nowhere"].map(|it| run(&mut h, it, false).unwrap());
    h.advance(Duration::from_secs(5));
    for job in [rejected, unplaced] {
        assert_eq!(
            h.store.tasks_of_service(&job).count(),
            1,
            "its client can read why"
        );
    }
    elect(&mut h);
    h.connect(&"a".into());
    h.advance(Duration::from_secs(20));
    assert_eq!((h.store.services().len(), h.store.tasks().len()), (3, 0));
}

#[test]
fn data_is_opened_only_where_it_is_and_never_claimed() {
    let mut h = newest(&["a", "b", "c"]);
    let cluster = h.store.cluster().unwrap();
    let (version, mut spec) = (cluster.meta.version, cluster.spec.clone());
    spec.volume_claims = true;
    let (rotate_worker_token, rotate_manager_token) = (false, false);
    h.execute(Write::UpdateCluster {
        version,
        spec,
        rotate_worker_token,
        rotate_manager_token,
    })
    .unwrap();
    let with_replicas = |name: &str, volume: &str, count| ServiceSpec {
        mode: Mode::Replicated {
            replicas: Some(count),
        },
        ..mounting(app(name, "v1"), volume)
    };
    let specs = [
        with_replicas("db", "{{.Service.Name}}-{{.Task.Slot}}", 1),
        with_replicas("web", "each", 2),
        with_replicas("new", "unused", 0),
    ];
    deploy_and_settle(&mut h, &specs);
    for (name, volume) in [("db", "shop_db-1"), ("web", "each")] {
        let job = run(&mut h, name, true).unwrap();
        decide(&mut h);
        let first = |id: &ServiceId| {
            Arc::clone(
                h.store
                    .tasks_of_service(id)
                    .find(|it| it.slot == 1)
                    .unwrap(),
            )
        };
        let (own, of_service) = (first(&job), first(&id(&h, name)));
        assert_eq!(own.spec.container.mounts[0].source, volume);
        assert!(own.node.is_some() && own.node == of_service.node, "{own:?}");
    }
    assert_eq!(
        Vec::from_iter(h.store.claims().map(|it| &it.volume)),
        ["shop_db-1"]
    );
    let refusal = run(&mut h, "new", true).unwrap_err().to_string();
    assert!(refusal.contains("start the service first"), "{refusal}");
}

#[test]
fn only_the_leader_sets_the_label() {
    let mut h = start();
    let marked = changed(&app("web", "v1"), |it| {
        it.container.labels.insert(ONE_OFF_LABEL.into(), "x".into());
    });
    let refusal = h.execute(Write::CreateService(marked.into())).unwrap_err();
    assert!(refusal.to_string().contains(ONE_OFF_LABEL), "{refusal}");
}
