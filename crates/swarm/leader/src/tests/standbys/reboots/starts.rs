//! Reboots of hosts whose services may not run elsewhere, and the number of moves.

use super::super::starts::{MISSING, binding, in_doubt, without_file, without_image};
use super::*;
use model::start::Registry;
use model::volume::storage::{DISPOSABLE_MOUNTS_LABEL, SHARED_MOUNTS_LABEL};

#[test]
fn a_volume_stays_if_its_service_cannot_start_on_the_standby() {
    let mut site = Site::new();
    site.s.h.answer("b c", "db", &without_file());
    site.refuses(
        "a",
        &format!("service db cannot start on host-b: {MISSING}"),
    );
    assert_eq!(
        (site.s.nodes().as_str(), &site.s.claim().moved),
        ("ab", &None)
    );
}

#[test]
fn a_bind_with_data_rules_it_out_whatever_else_the_service_mounts() {
    let mut site = Site::new();
    let mut spec = binding(&labelled(db(1), AUTO), "/srv/uploads", false);
    site.s.deploy(spec.clone());
    site.pass(10);
    site.refuses(
        "a",
        "service db would leave its files in /srv/uploads behind",
    );
    for label in [SHARED_MOUNTS_LABEL, DISPOSABLE_MOUNTS_LABEL] {
        spec.labels
            .edit(|all| all.retain(|key, _| key == STANDBY_LABEL));
        spec.labels.insert(label.into(), "/1".into());
        site.s.deploy(spec.clone());
        assert!(site.forecasts(&["a"], false)[0].obstacles.is_empty());
    }
    for spec in [
        binding(&replicated("each", 3), "/srv/each", false),
        mounting(&replicated("each", 3), "split", false),
    ] {
        let mut site = Site::new();
        site.s.h.start(spec);
        site.refuses("b", "service each would leave its files in");
    }
}

#[test]
fn data_counts_also_if_its_task_does_not_run_or_comes_after_the_check() {
    let files = binding(&replicated("files", 1), "/srv/db", false);
    let why = "service files would leave its files in /srv/db";
    let mut site = Site::new();
    let id = site.s.h.start_on(files.clone(), "c");
    site.s.h.agents.get_mut("c").unwrap().is_unhealthy = true;
    crash(&mut site, &id);
    site.pass(10);
    assert!(site.forecasts(&["c"], false)[0].obstacles[0].contains(why));

    let mut site = Site::new();
    site.begin("c", OPTIONS);
    site.reach(Step::Moving);
    site.s.h.start_on(files, "c");
    site.fails(why);
}

/// Ends the service's running task with an error, and keeps its successor on that node.
fn crash(site: &mut Site, service: &ServiceId) {
    let h = &mut site.s.h;
    let mut tasks = h.store.tasks_of_service(service);
    let task = tasks
        .find(|it| it.status.state == TaskState::Running)
        .unwrap()
        .clone();
    drop(tasks);
    let node = task.placed_on().unwrap();
    let others = NODES.into_iter().filter(|it| *it != node.as_str());
    others
        .clone()
        .for_each(|it| h.set_availability(it, Availability::Pause));
    let agent = h.agents.get_mut(node).unwrap();
    agent.states.insert(task.id.clone(), TaskState::Failed);
    let status = TaskStatus::new(TaskState::Failed, h.now, "failed");
    agent.sequence += 1;
    let input = Input::Report {
        node: node.clone(),
        session: agent.session.unwrap(),
        sequence: agent.sequence,
        updates: vec![(task.id.clone(), status)],
    };
    h.step(input);
    h.settle();
    h.advance(SECOND * 10);
    others.for_each(|it| h.set_availability(it, Availability::Active));
}

#[test]
fn a_task_that_has_run_for_long_gets_a_new_limit_after_a_crash() {
    let mut site = Site::new();
    let (id, since) = (site.web.clone(), site.s.h.now);
    site.pass(120);
    for agent in site.s.h.agents.values_mut() {
        agent.is_unhealthy = true;
    }
    crash(&mut site, &id);
    let (view, now) = (&site.s.h.store, site.s.h.now);
    let task = view
        .tasks_of_service(&id)
        .find(|it| crate::starts::watch::is_awaited(it))
        .unwrap();
    let failure = |now| crate::starts::watch::failure_since_run(view, task, since, now);
    assert_eq!(failure(now), None);
    assert!(failure(now + SECOND * 60).is_some());
}

#[test]
fn no_task_stops_for_a_host_without_its_image() {
    let mut site = Site::new();
    let mut spec = binding(&replicated("cached", 1), "/srv/cache", false);
    spec.labels
        .insert(DISPOSABLE_MOUNTS_LABEL.into(), "/0".into());
    let id = site.s.h.start_on(
        changed(&spec, |task| task.container.image = "local".into()),
        "c",
    );
    let tasks = site.s.h.running(&id);
    // The hosts' answers do not foresee this.
    site.begin("c", OPTIONS);
    for node in ["a", "b"] {
        site.s.h.agents.get_mut(node).unwrap().missing_image = Some("local");
    }
    site.fails("on another node, service cached does not start");
    assert_eq!(site.s.h.running(&id), tasks);
    site.pass(120);
    site.s
        .h
        .answer("a b", "cached", &without_image(Registry::Refuses));
    let obstacles = site.forecasts(&["c"], false).remove(0).obstacles;
    assert!(
        obstacles[0].contains("it lacks image local"),
        "{obstacles:?}"
    );
}

#[test]
fn a_run_waits_for_an_answer() {
    let mut site = Site::new();
    site.s.h.answer("a c", "web", &in_doubt());
    site.begin("b", OPTIONS);
    site.waits(
        Step::Checking,
        "it is unknown whether service web can start on host-c: a share hangs",
    );
}

#[test]
fn a_volume_moves_back_if_its_service_does_not_start_on_the_standby() {
    for is_slow in [false, true] {
        let mut site = Site::new();
        site.s
            .h
            .execute(Write::RemoveService(site.web.clone()))
            .unwrap();
        site.begin("a", OPTIONS);
        site.reach(Step::Moving);
        let standby = site.s.h.agents.get_mut("b").unwrap();
        // A task that never becomes healthy is left to the run's time limit.
        (standby.is_unhealthy, standby.missing_image) =
            (is_slow, Some("image:1").filter(|_| !is_slow));
        site.fails("volume data is back on host-a, because on host-b, service db does not");
        assert_eq!(
            (
                site.s.h.placements(&site.s.db).as_str(),
                site.ordered.as_str()
            ),
            ("a:1", "")
        );
    }
}

/// Another service may run with the volume, after which the standby on the source supersedes its retired copy.
#[test]
fn a_volume_moves_back_after_its_retired_copy_is_deleted() {
    let mut site = Site::new();
    let removal = Write::RemoveService(site.web.clone());
    site.s.h.execute(removal).unwrap();
    site.begin("a", OPTIONS);
    site.reach(Step::Moving);
    site.s.h.agents.get_mut("b").unwrap().is_unhealthy = true;
    site.pass(10);
    site.s.h.tell("a", "data", News::Gone);
    assert_eq!(site.s.claim().retired, []);
    site.fails("volume data is back on host-a, because on host-b, service db does not");
    assert_eq!(site.s.h.placements(&site.s.db), "a:1");
}

#[test]
fn a_service_that_crashes_on_the_other_hosts_ends_the_drain() {
    let mut site = Site::new();
    let mut spec = binding(&replicated("cached", 1), "/srv/cache", false);
    spec.labels
        .insert(DISPOSABLE_MOUNTS_LABEL.into(), "/0".into());
    site.s
        .h
        .execute(Write::RemoveService(site.web.clone()))
        .unwrap();
    let id = site.s.h.start_on(spec, "c");
    site.begin(
        "c",
        Options {
            timeout: SECOND * 900,
            ..OPTIONS
        },
    );
    site.reach(Step::Moving);
    site.s.h.agents.get_mut("b").unwrap().fails = true;
    site.s.h.set_availability("a", Availability::Pause);
    site.fails("on another node, service cached does not start");
    site.pass(60);
    assert_eq!(
        (site.s.h.placements(&id).as_str(), site.ordered.as_str()),
        ("c:1", "")
    );
}

#[test]
fn a_volume_moves_once_and_to_a_host_that_is_done() {
    let mut site = Site::new();
    site.own = "a";
    site.begin("c a b", OPTIONS);
    let mut primaries = vec![site.s.claim().node.clone()];
    for _ in 0..300 {
        site.pass(1);
        primaries.push(site.s.claim().node.clone());
    }
    primaries.dedup();
    assert_eq!(
        (site.run().step, primaries),
        (Step::Done, vec!["a".into(), "c".into()])
    );
}

#[test]
fn a_primary_comes_after_its_standby_and_the_plan_names_each_move_and_pause() {
    let mut site = Site::new();
    for (name, node) in [("second", "b"), ("third", "c")] {
        site.s.h.start_on(
            labelled(mounting(&replicated(name, 1), name, false), AUTO),
            node,
        );
    }
    site.pass(10);
    let plans = site.forecasts(&[], false);
    let count = |text: &str| {
        plans
            .iter()
            .flat_map(|it| &it.actions)
            .filter(|it| it.contains(text))
            .count()
    };
    // Only the first host's volume has no host that is done.
    assert_eq!(
        (
            count(" moves to "),
            count("moves again"),
            count("pauses while")
        ),
        (3, 1, 4),
        "{plans:?}"
    );
}
