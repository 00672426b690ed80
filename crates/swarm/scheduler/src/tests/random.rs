//! Property tests: the store accepts every decision, tasks are spread, and no task waits unnecessarily.

use super::lab::Fixture;
use proptest::prelude::*;
use std::collections::BTreeMap;

fn nodes() -> impl Strategy<Value = String> {
    let state =
        prop_oneof![6 => Just(""), 1 => Just("drain"), 1 => Just("down"), 1 => Just("pause")];
    let one = (0..6u32, prop_oneof![Just("ssd"), Just("hdd")], state);
    prop::collection::vec(one, 0..8).prop_map(|nodes| {
        let lines = nodes.iter().enumerate();
        let lines = lines
            .map(|(i, (mem, disk, state))| format!("n{i} mem={} disk={disk} {state}", mem * 40));
        lines.collect::<Vec<_>>().join("\n")
    })
}

fn service() -> impl Strategy<Value = (String, u64)> {
    let constraint = prop_oneof![
        2 => Just(String::new()),
        1 => Just("constraint=node.labels.disk==ssd".to_owned())
    ];
    let port = prop_oneof![3 => Just(""), 1 => Just(" port=80"), 1 => Just(" port=80 port=81")];
    (0..4u32, constraint, 0..3u32, 1..12u64, port).prop_map(
        |(mem, constraint, max, tasks, port)| {
            (
                format!("mem={} max={max} {constraint}{port}", mem * 30),
                tasks,
            )
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]
    #[test]
    fn placements_are_valid_complete_and_evenly_spread(nodes in nodes(), services in prop::collection::vec(service(), 1..4)) {
        let mut fixture = Fixture::new(&nodes);
        for (i, (spec, tasks)) in services.iter().enumerate() {
            fixture.service(&format!("s{i}"), spec, 1..=*tasks);
        }
        // Applying fails if the store rejects a placement on a node that is not ready, not active or overcommitted.
        fixture.schedule();
        let waiting = fixture.store.pending_tasks().count();
        // The explanations of earlier groups may mention capacity that later groups have since used.
        fixture.schedule();
        prop_assert_eq!(fixture.store.pending_tasks().count(), waiting, "a second pass places nothing");
        prop_assert_eq!(fixture.schedule(), 0, "a third pass changes nothing");
        for task in fixture.store.pending_tasks() {
            prop_assert!(task.status.error.starts_with("no suitable node"));
        }
        for (i, (spec, _)) in services.iter().enumerate() {
            let id = format!("s{i}").as_str().into();
            let mut per_node: BTreeMap<_, u64> = BTreeMap::new();
            for task in fixture.store.tasks_of_service(&id) {
                let Some(node) = &task.node else { continue };
                let node = fixture.store.node(node).expect("the node exists");
                if spec.contains("disk==ssd") {
                    prop_assert_eq!(node.spec.labels["disk"].as_str(), "ssd");
                }
                *per_node.entry(node.id.clone()).or_default() += 1;
            }
            let most = per_node.values().copied().max().unwrap_or(0);
            let bound = [("max=1", 1), ("max=2", 2)].into_iter().find(|(word, _)| spec.contains(word));
            prop_assert!(bound.is_none_or(|(_, bound)| most <= bound));
            if spec.contains("port=") {
                prop_assert!(most <= 1);
                continue;
            }
            // Without reservations nothing but the constraint keeps the tasks from being spread evenly.
            if spec.starts_with("mem=0 max=0") {
                let ssd_only = spec.contains("disk==ssd");
                let open = fixture.store.nodes().filter(|n| {
                    n.status.state == model::NodeState::Ready
                        && n.spec.availability == model::Availability::Active
                        && (!ssd_only || n.spec.labels["disk"] == "ssd")
                });
                let least = open.map(|n| per_node.get(&n.id).copied().unwrap_or(0)).min();
                prop_assert!(least.is_none_or(|least| most - least <= 1));
                prop_assert!(least.is_none() || fixture.store.tasks_of_service(&id).all(|t| t.node.is_some()));
            }
        }
    }
}
