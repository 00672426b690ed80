//! Deploys that do not end with the new version running.

use super::*;
use model::stack::{StackCause, StackChange, StackOutcome, StackStep};

fn step(after: u64, step: StackStep) -> Change {
    Change::Stack(Box::new(StackChange {
        name: "shop".into(),
        after,
        step,
    }))
}

fn record(after: u64, cause: StackCause) -> Change {
    step(
        after,
        StackStep::Record {
            may_return: false,
            source: Default::default(),
            cause,
            restores: 0,
            timeout: None,
        },
    )
}

/// A stack of `db` and `web`, whose first deploy has this outcome.
fn deployed(outcome: StackOutcome) -> Store {
    let (mut store, (_, like)) = (swarm(), with_service(Mode::default()));
    let create = |name: &str| Change::CreateService {
        id: name.into(),
        spec: Arc::new(ServiceSpec {
            name: name.into(),
            ..ServiceSpec::clone(&like.spec)
        }),
    };
    apply(
        &mut store,
        vec![create("db"), create("web"), record(0, StackCause::Deploy)],
    );
    let failure = None;
    apply(
        &mut store,
        vec![step(1, StackStep::Judge { outcome, failure })],
    );
    store
}

fn of_stacks(store: &Store) -> String {
    ids(stacks::of_swarm(store, model::Timestamp::default())
        .filter(|it| it.stack == "shop")
        .collect())
}

#[test]
fn a_return_is_a_problem_until_the_next_deploy() {
    let mut store = deployed(StackOutcome::Returned);
    apply(&mut store, vec![record(1, StackCause::Return)]);
    assert_eq!(of_stacks(&store), "stack-returned/shop");
    apply(&mut store, vec![record(2, StackCause::Deploy)]);
    assert_eq!(of_stacks(&store), "");
}

#[test]
fn a_stack_is_mixed_while_only_some_services_are_behind() {
    let mut store = deployed(StackOutcome::Failed);
    assert_eq!(of_stacks(&store), "");
    for (name, expected) in [("web", "stack-mixed/shop"), ("db", "")] {
        let pause = Change::SetUpdateStatus {
            id: name.into(),
            if_spec_version: store.service_by_name(name).unwrap().spec_version,
            status: Some(update_status(UpdateState::Paused)),
        };
        apply(&mut store, vec![pause]);
        assert_eq!(of_stacks(&store), expected);
    }
}

#[test]
fn a_global_service_without_a_task_is_a_problem_after_a_while() {
    let (mut store, service) = with_service(Mode::Global);
    let found = |store: &Store, after| ids(list(store, &Facts::default(), after));
    assert_eq!(found(&store, GRACE), "");
    assert_eq!(found(&store, HOUR), "service-without-node/db");
    assign(&mut store, &service, "a");
    apply(&mut store, vec![set_task("a", TaskState::Running, "")]);
    assert_eq!(found(&store, HOUR), "");
}

#[test]
fn a_route_may_lack_a_task_until_its_first_deploy_ends() {
    let (mut store, _) = with_service(Mode::default());
    let routes = vec![RouteStatus {
        service: "s".into(),
        service_name: "db".into(),
        stack: "shop".into(),
        route: model::route::Route::parse("", "http://a.test,port=80").unwrap(),
        ready: 0,
        certificate: None,
        error: String::new(),
    }];
    let facts = Facts {
        routes,
        ..Facts::default()
    };
    let is_listed = |store: &Store| ids(list(store, &facts, GRACE)).contains("route-without-tasks");
    apply(&mut store, vec![record(0, StackCause::Deploy)]);
    assert!(!is_listed(&store));
    let (outcome, failure) = (StackOutcome::Failed, None);
    apply(
        &mut store,
        vec![step(1, StackStep::Judge { outcome, failure })],
    );
    assert!(is_listed(&store));
}

#[test]
fn a_task_that_its_health_check_spares_is_a_problem_also_beside_its_predecessor() {
    let (mut store, service) = with_service(Mode::default());
    let found = |store: &Store, after| ids(list(store, &Facts::default(), after));
    assign(&mut store, &service, "new");
    let mut status = TaskStatus::new(TaskState::Starting, Timestamp(0), "");
    (status.container, status.error) = (Some(Default::default()), "not healthy yet".into());
    let id = "new".into();
    apply(&mut store, vec![Change::SetTaskStatus { id, status }]);
    assert_eq!(found(&store, Duration::ZERO), "service-replicas/db");
    assign(&mut store, &service, "old");
    let updating = Change::SetUpdateStatus {
        id: service.id.clone(),
        if_spec_version: service.spec_version,
        status: Some(update_status(UpdateState::Updating)),
    };
    let runs = set_task("old", TaskState::Running, "");
    apply(&mut store, vec![runs, updating]);
    assert_eq!(found(&store, Duration::ZERO), "");
    assert_eq!(found(&store, GRACE), "update-stuck/db");
}
