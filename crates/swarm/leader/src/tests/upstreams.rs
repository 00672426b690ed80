//! Routes while a service has tasks of several specs.

use super::routing::{current, routed};
use super::*;
use model::Task;
use model::network::{Fact, ServiceFact};
use model::route::Route;
use model::routing::RoutedService;
use model::service::{FailureAction, UpdateConfig, UpdateOrder, UpdateState};

const LONG: Duration = Duration::from_secs(30);
const OLD: &str = "http://shop.test,port=8000";
const NEW: &str = "http://shop.test,port=9000";
const LAN: &str = "http://shop.test,port=9000,allow=192.0.2.0/24";

fn web(route: &str, image: &str, failure_action: FailureAction) -> ServiceSpec {
    ServiceSpec {
        update: Some(UpdateConfig {
            order: Some(UpdateOrder::StartFirst),
            failure_action,
            ..UpdateConfig::default()
        }),
        ..changed(&routed("web", 3, route), |it| {
            it.container.image = image.into();
        })
    }
}

fn started(spec: ServiceSpec) -> (Harness, ServiceId) {
    let mut h = current(&["a"]);
    let id = h.create(spec);
    h.settle();
    (h, id)
}

fn item(h: &Harness, id: &ServiceId) -> Option<RoutedService> {
    match h.agents["a"].items.get(&RoutingKey::Service(id.clone()))? {
        RoutingItem::Service(service) => Some(RoutedService::clone(service)),
        other => panic!("{other:?}"),
    }
}

/// The port on which each running task gets requests, and the ports that they admit.
fn ports(h: &Harness, id: &ServiceId) -> (Vec<u16>, Vec<u16>) {
    let service = item(h, id).unwrap();
    let port = |task: &TaskId| {
        let own = service.upstreams.iter().find(|it| it.tasks.contains(task));
        own.map_or(service.routes[0].port, |it| it.upstreams[0].port)
    };
    let mut used = Vec::from_iter(h.running(id).iter().map(port));
    used.sort_unstable();
    let admitted = h.agents["a"].facts.values().find_map(|fact| match fact {
        Fact::Service(it) => Some(ServiceFact::clone(it).routed_ports),
        _ => None,
    });
    (used, admitted.unwrap())
}

fn state(h: &Harness, id: &ServiceId) -> UpdateState {
    h.service(id).update_status.as_ref().unwrap().state
}

#[test]
fn old_tasks_keep_their_port_while_an_update_fails() {
    let (mut h, id) = started(web(OLD, "image:1", FailureAction::Pause));
    h.agents.get_mut("a").unwrap().missing_image = Some("image:2");
    h.update(&id, web(NEW, "image:2", FailureAction::Pause))
        .unwrap();
    h.advance(LONG);
    assert_eq!(state(&h, &id), UpdateState::Paused);
    assert_eq!(ports(&h, &id), (vec![8000; 3], vec![8000, 9000]));
    h.update(&id, web(NEW, "image:3", FailureAction::Pause))
        .unwrap();
    h.advance(LONG);
    assert_eq!(ports(&h, &id), (vec![9000; 3], vec![9000]));
    assert_eq!(item(&h, &id).unwrap().upstreams, []);

    let (version, to) = (h.service(&id).meta.version, Some(1));
    let rollback = Write::RollbackService {
        id: id.clone(),
        version,
        to,
    };
    h.execute(rollback).unwrap();
    h.advance(LONG);
    assert_eq!(ports(&h, &id), (vec![8000; 3], vec![8000]));
}

#[test]
fn another_port_alone_replaces_the_tasks_once() {
    let (mut h, id) = started(web(OLD, "image:1", FailureAction::Pause));
    let mut tasks = vec![h.running(&id)];
    for route in [NEW, NEW, LAN] {
        h.update(&id, web(route, "image:1", FailureAction::Pause))
            .unwrap();
        h.advance(LONG);
        tasks.push(h.running(&id));
    }
    assert!(tasks[0].is_disjoint(&tasks[1]));
    assert!(tasks[1] == tasks[2] && tasks[2] == tasks[3]);
}

#[test]
fn a_task_that_routers_never_reach_fails_the_update() {
    use FailureAction::{Continue, Pause, Rollback};
    for (action, writes, end) in [
        (Pause, 1, UpdateState::Paused),
        (Continue, 1, UpdateState::Paused),
        (Rollback, 1, UpdateState::RollbackCompleted),
        // The previous spec is then the failing one too.
        (Rollback, 2, UpdateState::RollbackCompleted),
    ] {
        let (mut h, id) = started(web(OLD, "image:1", action));
        let before = h.running(&id);
        for _ in 0..writes {
            let spec = web(&format!("{NEW},ready=/never"), "image:1", action);
            h.write(vec![Change::UpdateService {
                id: id.clone(),
                if_version: h.service(&id).meta.version,
                spec: Arc::new(changed(&spec, |it| it.force_update = 1)),
                cause: model::service::RevisionCause::Update,
                status: None,
            }]);
        }
        h.advance(LONG);
        assert_eq!((state(&h, &id), h.running(&id)), (end, before));
        assert_eq!(ports(&h, &id).0, [8000; 3]);
        let message = &h.service(&id).update_status.as_ref().unwrap().message;
        let names_it = message.ends_with("/never answers 404");
        assert_eq!(names_it, action != Rollback, "{message}");
    }
}

#[test]
fn a_stable_task_is_checked_by_its_own_routes_while_canaries_wait() {
    let spec = |route: &str, image| ServiceSpec {
        update_canary: 1,
        ..web(route, image, FailureAction::Pause)
    };
    let (mut h, id) = started(spec(OLD, "image:1"));
    // After this, no task has the stable spec's version.
    let logged = format!("{OLD},log");
    for spec in [spec(&logged, "image:1"), spec(NEW, "image:2")] {
        h.update(&id, spec).unwrap();
        h.advance(LONG);
    }
    let is_stable = |it: &&Arc<Task>| it.is_wanted() && it.spec.container.image == "image:1";
    let stable = h.store.tasks_of_service(&id).find(is_stable).unwrap();
    let (failed, slot) = (stable.id.clone(), stable.slot);
    let status = TaskStatus::new(TaskState::Failed, h.now, "failed");
    h.write(vec![Change::SetTaskStatus { id: failed, status }]);
    h.advance(LONG);
    let mut tasks = h.store.tasks_of_service(&id).filter(is_stable);
    let next = tasks.find(|it| it.slot == slot).unwrap();
    assert_eq!(next.service_labels["starling.route"], logged);
}

#[test]
fn a_restriction_and_a_removal_apply_while_canaries_wait_and_outlast_them() {
    let spec = |route, image| ServiceSpec {
        update_canary: 1,
        ..web(route, image, FailureAction::Pause)
    };
    let (mut h, id) = started(spec(OLD, "image:1"));
    let restricted = [Route::parse("", &LAN.replace("9000", "8000")).unwrap()];
    for route in [NEW, LAN] {
        h.update(&id, spec(route, "image:2")).unwrap();
        h.advance(LONG);
    }
    assert_eq!(state(&h, &id), UpdateState::AwaitingPromotion);
    assert_eq!(item(&h, &id).unwrap().routes, restricted);
    assert_eq!(ports(&h, &id), (vec![8000, 8000, 9000], vec![8000, 9000]));
    let previous = h.service(&id).previous_spec.clone().unwrap();
    assert_eq!(previous.routes, restricted);
    h.update(&id, spec(LAN, "image:2").with_routes(Vec::new()))
        .unwrap();
    h.settle();
    assert_eq!(item(&h, &id), None);
}
