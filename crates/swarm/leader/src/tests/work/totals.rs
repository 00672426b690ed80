//! The limits of products, and the services that an earlier release has accepted above them.

use super::*;
use crate::volumes::standbys::MAX_GROUP;

fn refusal(h: &mut Harness, spec: ServiceSpec) -> String {
    let answer = h.execute(Write::CreateService(spec.into()));
    assert!(
        matches!(answer, Ok(_) | Err(ControlError::InvalidArgument(_))),
        "{answer:?}"
    );
    answer.err().map(|it| it.to_string()).unwrap_or_default()
}

/// Decides the request, and commits nothing.
fn verdict(h: &Harness, grant: &Grant, spec: ServiceSpec) -> String {
    let mut context = crate::requests::RequestContext {
        proposed_networks: &[],
        now: h.now,
        view: &h.store,
        ids: &mut CountingIds(u64::MAX / 2),
        grant,
        check_key: |_| Ok(()),
    };
    let decided = crate::requests::decide(&mut context, Write::CreateService(spec.into()));
    decided.err().map(|it| it.0.to_string()).unwrap_or_default()
}

fn stored(h: &mut Harness, spec: ServiceSpec) -> ServiceId {
    let (id, spec) = (ServiceId::from(spec.name.as_str()), spec.into());
    h.write(vec![Change::CreateService {
        id: id.clone(),
        spec,
    }]);
    h.settle();
    id
}

#[test]
fn each_product_is_accepted_up_to_its_limit_which_the_refusal_names() {
    let mut h = swarm(2);
    let shape = Shape { lists: 8, ..SMALL };
    let everything = shape.specs(&mut h).remove(0);
    let large = changed(&replicated("web", 0), |it| {
        it.container.env = vec![format!("A={}", "x".repeat(100 << 10))]
    });
    let protected = |spec| labelled(spec, STANDBY_LABEL, "every=1m");
    let tied = mounting(&with_volumes("db", 0, 1, PER_SLOT), "shared", false);
    for (spec, most, words) in [
        (
            with_volumes("db", 0, 512, ""),
            1_953,
            "placement rules in all tasks, and the limit is 1000000",
        ),
        (
            everything,
            1_851,
            "placement rules in all tasks, and the limit is 1000000",
        ),
        (
            large,
            10_485,
            "KiB of specs in all tasks, and the limit is 1048576",
        ),
        (
            protected(with_volumes("db", 0, 100, PER_SLOT)),
            20,
            "backups or standbys, and the limit is 2000",
        ),
        (
            protected(tied.clone()),
            99,
            "together, and the limit is 100",
        ),
        (
            labelled(tied, BACKUP_LABEL, "every=1h"),
            99,
            "together, and the limit is 100",
        ),
    ] {
        let [at, above] = [most, most + 1].map(|replicas| {
            let mode = Mode::Replicated {
                replicas: Some(replicas),
            };
            verdict(
                &h,
                &Grant::of(UserRole::Admin),
                ServiceSpec {
                    mode,
                    ..spec.clone()
                },
            )
        });
        assert!(
            at.is_empty() && above.contains(words),
            "{most}: {at} / {above}"
        );
    }
    assert!(refusal(&mut h, protected(with_volumes("db", 1, 101, ""))).contains("101 volumes"));
}

#[test]
fn the_services_of_a_stack_and_the_stacks_of_a_deployer_share_a_limit() {
    let mut h = swarm(1);
    let of = |stack: &str, name: &str| {
        // A stopped service has no tasks, but may start them all.
        let spec = ServiceSpec {
            stopped: Some(300),
            ..with_volumes(name, 0, 500, PER_SLOT)
        };
        labelled(spec, STACK_LABEL, stack)
    };
    h.create(of("pr-1", "a"));
    let words = "would have 300000 per-task volumes, and the limit is 250000";
    assert!(refusal(&mut h, of("pr-1", "b")).starts_with(&format!("stack pr-1 {words}")));
    let [previews, other] = ["pr-*", "pr-2"].map(|it| users::deployer(&[it], &[]));
    assert!(verdict(&h, &previews, of("pr-2", "b")).starts_with(&format!("your stacks {words}")));
    assert_eq!(verdict(&h, &other, of("pr-2", "b")), "");
}

#[test]
fn a_stored_service_above_the_limit_costs_no_product_and_can_shrink_but_not_grow() {
    const REPLICAS: u64 = 2_000;
    let mut h = swarm(3);
    h.start(claims::db(1));
    let spec = |replicas| with_volumes("old", replicas, 512, "");
    let id = ServiceId::from("old");
    let [steps, bytes] = h.count(&|h| {
        stored(h, spec(REPLICAS));
        assert_eq!(h.running(&id).len() as u64, REPLICAS);
        assert!(problems::is_costly(&h.store));
        assert!(h.update(&id, spec(REPLICAS + 1)).is_err());
        h.update(&id, spec(REPLICAS - 1)).unwrap();
        h.settle();
        assert_eq!(h.running(&id).len() as u64, REPLICAS - 1);
        h.execute(Write::RemoveService(id.clone())).unwrap();
        h.settle();
    });
    assert!(h.store.tasks().len() == 1 && !problems::is_costly(&h.store));
    // One expansion for each task would have 512 steps and over 50 KB.
    assert!(
        steps < 100 * REPLICAS && bytes < 50_000 * REPLICAS,
        "{steps} {bytes}"
    );
}

#[test]
fn volumes_that_several_services_tie_together_get_standbys_only_up_to_the_limit() {
    for (others, has_standbys) in [(MAX_GROUP - 1, true), (MAX_GROUP, false)] {
        let mut h = swarm(2);
        h.start(claims::db(1));
        h.start(mounting(
            &with_volumes("more", 1, others, ""),
            "data",
            false,
        ));
        h.start(labelled(
            mounting(&replicated("kept", 1), "data", false),
            STANDBY_LABEL,
            "every=1m",
        ));
        h.decide_standbys();
        assert!(
            h.store
                .claims()
                .all(|it| it.standbys.is_some() == has_standbys)
        );
        let all = problems::of_swarm(&h.store, &problems::Facts::default(), h.now);
        let is_listed = all
            .iter()
            .any(|it| it.service == "kept" && it.text.contains("101 volumes together"));
        assert_eq!(is_listed, !has_standbys);
    }
}
