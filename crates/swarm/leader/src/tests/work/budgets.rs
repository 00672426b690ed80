//! Predictions end with their budget, say so, and report no failure that they have not seen.

use super::*;
use crate::reboots::{Facts, forecasts};

#[test]
fn a_dry_run_ends_with_its_budget_wherever_that_is_and_does_not_fail() {
    let mut h = swarm(3);
    let id = h.start(replicated("web", 30));
    let (service, updated) = (
        Arc::clone(h.service(&id)),
        changed(&replicated("web", 40), |it| it.force_update = 1),
    );
    let [whole, _] =
        h.count(&|h| assert!(h.try_update(&service, updated.clone()).notes.is_empty()));
    for limit in (0..whole / 8).step_by(whole as usize / 200) {
        let budget = Budget::new(limit);
        h.store.set_budget(Arc::clone(&budget));
        let plan = h.try_update(&service, updated.clone());
        assert!(
            budget.steps() < limit + whole / 10,
            "{limit} of {whole}: {budget:?}"
        );
        let is_short = matches!(&plan.notes[..], [note] if note.contains("there would be more"));
        assert!(is_short && !plan.fails, "{limit}: {plan:?}");
        assert!(plan.replace.iter().all(|it| it.new_node.is_some()));
    }
}

#[test]
fn a_short_dry_run_still_fails_for_a_task_that_no_node_suits() {
    let mut h = swarm(3);
    let id = h.start(replicated("web", 30));
    let (service, updated) = (
        Arc::clone(h.service(&id)),
        on(&replicated("web", 31), "none"),
    );
    let is_short_failure = |limit| {
        h.store.set_budget(Budget::new(limit));
        let plan = h.try_update(&service, updated.clone());
        plan.fails
            && plan
                .notes
                .iter()
                .any(|it| it.contains("there would be more"))
    };
    assert!((0..5_000).step_by(50).any(is_short_failure));
}

#[test]
fn without_a_budget_no_host_is_called_safe_or_refused() {
    let mut h = swarm(3);
    h.start(replicated("web", 6));
    h.start(labelled(
        with_volumes("db", 3, 1, PER_SLOT),
        STANDBY_LABEL,
        "failover=auto",
    ));
    h.decide_standbys();
    let budget = Budget::new(u64::MAX);
    h.store.set_budget(Arc::clone(&budget));
    assert_eq!(h.lose_first().hosts.len(), 1);
    budget.end();
    let answer = h.lose_first();
    assert_eq!((answer.hosts.len(), answer.unexamined), (0, 1));
    let facts = Facts {
        now: h.now,
        own: "n0".into(),
        in_office: Duration::ZERO,
        limits: Limits::default(),
        voters: Vec::new(),
        standbys: Vec::new(),
        hosts: BTreeMap::new(),
    };
    let all = forecasts(&h.store, &facts, &Default::default(), &mut h.ids);
    assert_eq!(all.len(), 3);
    for forecast in all {
        let later = forecast
            .actions
            .iter()
            .filter(|it| it.ends_with("checked at its turn"));
        assert_eq!(later.count(), 2, "{forecast:?}");
        assert!(
            forecast
                .obstacles
                .iter()
                .all(|it| !it.contains("predicted"))
        );
    }
}
