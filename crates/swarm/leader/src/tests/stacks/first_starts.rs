//! What a file from Compose does in its first deploy: databases initialize, and some services exit.

use super::*;

fn failure(h: &Harness) -> &model::stack::StackFailure {
    shop(h).returned().unwrap().failure.as_ref().unwrap()
}

/// Whether the one task that should run is spared by its health check.
fn is_spared(h: &Harness, name: &str) -> bool {
    let mut tasks = h.store.tasks_of_service(&id(h, name));
    let task = tasks.find(|it| it.is_wanted()).unwrap();
    h.agents["a"].tasks[&task.id].initializes
}

#[test]
fn only_a_task_with_new_data_is_spared() {
    let mut h = start_current();
    let db = |image| mounting(app("db", image), "data");
    deploy(&mut h, &[db("v1"), app("web", "v1")], &[]);
    assert!(is_spared(&h, "db") && !is_spared(&h, "web"));
    deploy(&mut h, &[db("v2"), mounting(app("web", "v1"), "new")], &[]);
    assert!(!is_spared(&h, "db") && is_spared(&h, "web"));
}

#[test]
fn failures_count_only_after_a_database_has_initialized() {
    let mut h = start_current();
    h.agents.get_mut("a").unwrap().slow_image = Some("slow");
    let specs = [mounting(app("db", "slow"), "data"), app("web", "bad")];
    h.execute(deployment(&h, &specs, &[], Some(LONG * 20)))
        .unwrap();
    h.advance(LONG);
    assert_eq!(history(&h), "deploy running");
    let agent = h.agents.get_mut("a").unwrap();
    (agent.slow_image, agent.missing_image) = (None, None);
    h.advance(LONG * 3);
    assert_eq!(history(&h), "deploy succeeded");
}

#[test]
fn a_return_names_the_initialization_that_it_interrupts() {
    let mut h = start_current();
    h.agents.get_mut("a").unwrap().slow_image = Some("slow");
    atomic(&mut h, &[mounting(app("db", "slow"), "data")], &[]);
    h.advance(LONG * 2);
    let failure = failure(&h);
    assert!(
        failure.task.is_some() && failure.message.contains("may be incomplete"),
        "{failure:?}"
    );
}

#[test]
fn a_service_that_keeps_exiting_with_zero_fails_before_the_deadline() {
    let mut h = start_current();
    h.execute(deployment(
        &h,
        &[app("base", "exits")],
        &[],
        Some(LONG * 20),
    ))
    .unwrap();
    h.advance(LONG);
    let failure = failure(&h);
    assert!(
        failure.message.contains("'restart: on-failure'"),
        "{failure:?}"
    );
}

/// A deploy with the default timeout, whose database is slow with the data that it already has.
fn recovering() -> Harness {
    let mut h = start_current();
    let db = |image| mounting(app("db", image), "data");
    deploy(&mut h, &[db("v1")], &[]);
    h.advance(LONG);
    h.agents.get_mut("a").unwrap().slow_image = Some("slow");
    let timeout = model::stack::DEFAULT_TIMEOUT;
    h.execute(deployment(&h, &[db("slow")], &[], Some(timeout)))
        .unwrap();
    h.advance(timeout + LONG);
    assert!(history(&h).ends_with("deploy running"), "{}", history(&h));
    h
}

#[test]
fn the_default_deadline_waits_for_a_recovery() {
    let mut h = recovering();
    h.agents.get_mut("a").unwrap().slow_image = None;
    h.advance(LONG);
    assert_eq!(history(&h).matches("succeeded").count(), 2);
}

#[test]
fn the_default_deadline_ends_if_a_recovery_does_not() {
    let mut h = recovering();
    h.advance(LONG * 2);
    assert!(failure(&h).message.contains("deadline"));
}
