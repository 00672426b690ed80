//! What a scheduler keeps between decisions, so that its work depends on the change and not on the size of the swarm.

use super::lab::{Fixture, node, task_spec};
use crate::Scheduler;
use crate::explain::Reasons;
use crate::filter::{Demand, Named};
use crate::marks::Marks;
use crate::standing::{GroupHistory, RankingCache};
use model::Change;
use model::task::Resources;
use std::collections::BTreeMap;

/// Lets the scheduler place another service, and returns whether it could build on what it knew.
fn place(f: &mut Fixture, scheduler: &mut Scheduler, spec: &str) -> bool {
    let seen = scheduler.index.journal().end();
    f.service(&format!("s{}", f.store.index()), spec, 1..=1);
    f.apply(f.decide_with(scheduler));
    scheduler.index.journal().since(seen).is_some()
}

#[test]
fn the_index_is_rebuilt_only_for_a_label_that_it_has_never_seen() {
    let (mut f, mut scheduler) = (Fixture::new("a zone=x"), Scheduler::default());
    let specs = ["zone", "rack", "zone", "rack"].map(|label| format!("prefer=node.labels.{label}"));
    assert_eq!(
        specs.map(|spec| place(&mut f, &mut scheduler, &spec)),
        [false, false, true, true]
    );
    f.apply(vec![Change::CreateNode(Box::new(node("b zone=x")))]);
    assert!(place(&mut f, &mut scheduler, ""));
    assert_eq!(scheduler.index.len(), 2);
}

#[test]
fn a_host_name_finds_its_node_directly_and_nothing_is_kept_of_former_names_and_labels() {
    let (mut f, mut scheduler) = (Fixture::new("a host=old zone=x"), Scheduler::default());
    place(
        &mut f,
        &mut scheduler,
        "constraint=node.hostname==old prefer=node.labels.zone",
    );
    f.set_node("a host=new zone=y");
    place(&mut f, &mut scheduler, "");
    let index = &scheduler.index;
    assert_eq!(
        ["old", "new"].map(|name| index.named(Named::Host(name)).len()),
        [0, 1]
    );
    assert_eq!(index.classes().numbers().count(), 1);
}

#[test]
fn services_with_the_same_rules_share_the_search_for_suitable_nodes_and_its_explanation() {
    let (mut f, mut scheduler) = (Fixture::new("a"), Scheduler::default());
    place(&mut f, &mut scheduler, "");
    let mut reasons = Reasons::default();
    // Each spec, and whether it is explained like the first.
    let mut first = None;
    for (text, is_known) in [
        ("mem=1", true),
        ("mem=2", false),
        ("mem=1 max=1", false),
        ("mem=1", true),
    ] {
        let spec = task_spec(text);
        let demand = Demand::with(&spec, None, scheduler.rules.of(&spec, Default::default()));
        let shape = scheduler.index.shape(&demand);
        if first.is_none() {
            reasons.known(&scheduler.index, &demand);
            reasons.explain(&f.store, &scheduler.index, &demand, |_, _| 0);
        }
        assert!(std::sync::Arc::ptr_eq(
            first.get_or_insert(shape.clone()),
            &shape
        ));
        assert_eq!(
            reasons.known(&scheduler.index, &demand).is_some(),
            is_known,
            "{text}"
        );
    }
}

#[test]
fn a_service_at_its_limit_per_node_holds_up_no_other() {
    let mut f = Fixture::new("a");
    f.service("limited", "max=1", 1..=2);
    f.service("web", "", 1..=1);
    f.check("web", "1: a");
}

#[test]
fn a_cached_ranking_follows_few_changes_and_is_rebuilt_after_many() {
    let nodes: String = (0..80).map(|n| format!("n{n}\n")).collect();
    let (mut f, mut scheduler) = (Fixture::new(&nodes), Scheduler::default());
    f.service("web", "", 1..=80);
    f.schedule();
    place(&mut f, &mut scheduler, "");
    let (spec, index) = (task_spec(""), &mut scheduler.index);
    let demand = Demand::new(&spec, None);
    let (shape, mut marks, mut cache) = (
        index.shape(&demand),
        Marks::default(),
        RankingCache::default(),
    );
    let past = GroupHistory {
        view: &f.store,
        service: &"web".into(),
        placed: &BTreeMap::new(),
        failing: vec![],
    };
    past.mark(index, &mut marks);
    assert!(cache.begin(index, &shape, &demand, (&past, 0), &mut marks));
    // Each changed host adds an entry, and a rebuild leaves one for each host.
    for (changed, entries) in [(75, 80), (74, 154), (74, 228), (6, 234), (1, 235), (1, 80)] {
        (0..changed).for_each(|host| index.take(host, Resources::default(), 1));
        assert!(cache.follow(index, &shape, &demand, (&past, 0)));
        assert_eq!(cache.ranking((&past, 0)).len(), entries);
    }
}

#[test]
fn a_device_is_given_out_again_when_its_task_has_stopped() {
    let (mut f, mut scheduler) = (Fixture::new("a gpu=x"), Scheduler::default());
    f.service("train", "gpu=1", 1..=2);
    f.apply(f.decide_with(&mut scheduler));
    f.desire("train1", model::DesiredState::Shutdown);
    assert_eq!(f.decide_with(&mut scheduler), []);
    f.set_state("train1", model::TaskState::Shutdown);
    assert_eq!(f.decide_with(&mut scheduler).len(), 1);
}
