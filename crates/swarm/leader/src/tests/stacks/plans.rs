//! The dry run of a deploy, which has a part for each service.

use super::writers::{db, swarm_with};
use super::*;
use model::plan::WritePlan;

/// Each part as its service, and the numbers of tasks that start, are replaced, and find no node.
fn parts(h: &Harness, write: Write) -> Vec<String> {
    let plan = crate::plan(h.store.clone(), h.now, &Limits::default(), write).unwrap();
    assert_eq!(plan.fails, plan.parts.iter().any(|it| it.fails));
    let shown = |it: &WritePlan| {
        assert_eq!(it.fails, !it.unplaced.is_empty(), "{it:?}");
        let counts = [it.start.len(), it.replace.len(), it.unplaced.len()];
        format!("{} {counts:?}", it.service)
    };
    plan.parts.iter().map(shown).collect()
}

#[test]
fn each_service_gets_its_own_effects_also_after_its_dependency() {
    let h = swarm_with(&[db("db", "v1"), app("idle", "v1")]);
    let web = ServiceSpec {
        depends_on: vec![Dependency {
            service: "shop_db".into(),
            condition: Condition::Healthy,
        }],
        ..app("web", "v1")
    };
    let write = deployment(&h, &[db("db", "v2"), web], &[], None);
    assert_eq!(
        parts(&h, write),
        ["shop_db [0, 1, 0]", "shop_web [1, 0, 0]"]
    );
}

#[test]
fn services_that_fit_only_one_by_one_fail_together() {
    let h = swarm_with(&[]);
    let exclusive = |name| {
        let mut spec = publishing(app(name, "v1"));
        spec.endpoint.as_mut().unwrap().ports[0].mode = model::network::PublishMode::Host;
        spec
    };
    let write = deployment(&h, &[exclusive("a"), exclusive("b")], &[], None);
    let mut counts = Vec::from_iter(parts(&h, write).iter().map(|it| it[7..].to_owned()));
    counts.sort();
    assert_eq!(counts, ["[0, 0, 1]", "[1, 0, 0]"]);
}
