//! The job of an address runs for its present holder.

use super::*;

/// Checks that a new run has begun since `run`, and consists of one task for this node.
fn has_run_on(h: &mut Harness, job: &ServiceId, run: &mut Option<u64>, node: &str) {
    h.settle();
    let present = h.service(job).job.map(|it| it.iteration);
    assert_ne!(std::mem::replace(run, present), present);
    let tasks = h.store.tasks_of_service(job);
    let tasks = Vec::from_iter(tasks.filter(|it| it.job_iteration == present));
    let [task] = &tasks[..] else {
        panic!("{tasks:?}");
    };
    assert_eq!(
        (task.node.clone(), task.status.state),
        (Some(node.into()), TaskState::Complete)
    );
    let named = format!("STARLING_NODE=host-{node}");
    assert_eq!(
        task.spec.container.env,
        ["STARLING_ADDRESS=192.0.2.10", &named]
    );
}

fn is_users_own(spec: &ServiceSpec) -> bool {
    let mut placement = spec.task.placement.iter();
    spec.task.container.env.is_empty() && placement.all(|it| it.constraints.is_empty())
}

#[test]
fn deploys_and_rollbacks_run_it_for_the_holder_and_moves_leave_its_spec_alone() {
    let once = Mode::ReplicatedJob {
        max_concurrent: Some(1),
        total_completions: Some(1),
    };
    for mode in [once, Mode::GlobalJob] {
        let (mut h, mut run) = (current(&["a", "b", "c"]), None);
        let own = spec("claim", mode);
        // Managers of 0.4.0 wrote the holder into the spec.
        h.replay_as(Release::V0_4);
        let job = h.create(own.clone());
        add(&mut h, ADDRESS, |it| it.on_move = "claim".into());
        let holder = h.store.node(&"a".into()).map(AsRef::as_ref);
        let task = Arc::new(address(&h).job_on(&own.task, holder));
        let marked = ServiceSpec {
            task,
            ..own.clone()
        };
        h.update(&job, marked.clone()).unwrap();
        has_run_on(&mut h, &job, &mut run, "a");
        assert!(!is_users_own(&h.service(&job).spec));
        h.raise_to_floor();
        move_to(&mut h, "b");
        has_run_on(&mut h, &job, &mut run, "b");
        let cleaned = h.service(&job).clone();
        assert!(is_users_own(&cleaned.spec));
        assert!(cleaned.history.iter().all(|it| is_users_own(&it.spec)));

        move_to(&mut h, "c");
        assert_eq!(told(&h), ["b", "c"], "until the job has run");
        has_run_on(&mut h, &job, &mut run, "c");
        h.advance(SECOND);
        assert_eq!(told(&h), ["c"]);
        let moved = h.service(&job);
        assert_eq!(
            (&moved.spec, moved.meta.version),
            (&cleaned.spec, cleaned.meta.version)
        );

        for spec in [own, marked] {
            h.update(&job, spec).unwrap();
            has_run_on(&mut h, &job, &mut run, "c");
        }
        let (id, version, to) = (job.clone(), h.service(&job).meta.version, None);
        h.execute(Write::RollbackService { id, version, to })
            .unwrap();
        has_run_on(&mut h, &job, &mut run, "c");
        assert!(is_users_own(&h.service(&job).spec));
    }
}
