//! The variables that the swarm keeps for a stack.

use super::removal::remove_all;
use super::writers::swarm_with;
use super::*;
use model::secret_or_config::SecretOrConfigData;
use model::stack::{StackVariable, VariableEdit};

fn edit(h: &mut Harness, set: &[(&str, &str)], remove: &[&str]) -> Result<(), String> {
    let variable = |(name, value): &(&str, &str)| StackVariable {
        name: (*name).into(),
        value: SecretOrConfigData(value.as_bytes().into()),
    };
    let write = Write::Stack(StackWrite {
        name: "shop".into(),
        after: h.store.stack("shop").map_or(0, |it| it.number()),
        action: StackAction::Variables(VariableEdit {
            set: set.iter().map(variable).collect(),
            remove: remove.iter().map(|it| (*it).into()).collect(),
        }),
    });
    h.execute(write).map(drop).map_err(|it| it.to_string())
}

fn names(h: &Harness) -> Vec<&str> {
    shop(h).variables.iter().map(|it| &*it.name).collect()
}

#[test]
fn they_last_from_before_the_first_deploy_until_they_are_removed() {
    let mut h = swarm_with(&[]);
    edit(&mut h, &[("KEY", "hunter2")], &[]).unwrap();
    deploy(&mut h, &[app("web", "v1")], &[]);
    let tasks = h.running(&id(&h, "web"));
    edit(&mut h, &[("A", "")], &[]).unwrap();
    h.advance(LONG);
    assert_eq!((shop(&h).number(), h.running(&id(&h, "web"))), (1, tasks));
    deploy(&mut h, &[app("web", "v2")], &[]);
    roll_back(&mut h, 1);
    remove_all(&mut h);
    assert_eq!(names(&h), ["A", "KEY"]);
    assert!(!format!("{:?}", shop(&h)).contains("hunter2"));
    edit(&mut h, &[], &["A", "KEY"]).unwrap();
    assert!(h.store.stack("shop").is_none());
}

#[test]
fn an_invalid_edit_changes_nothing() {
    let mut h = swarm_with(&[]);
    edit(&mut h, &[("KEY", "a")], &[]).unwrap();
    let long = "x".repeat(256 << 10);
    for bad in [
        ("", "a"),
        ("pass word", "a"),
        ("COMPOSE_FILE", "a"),
        ("A", "\0"),
        ("A", &long),
    ] {
        let refusal = edit(&mut h, &[("B", "b"), bad], &[]).unwrap_err();
        assert!(!refusal.contains("pass word"));
    }
    edit(&mut h, &[], &["KEY", "TYPO"]).unwrap_err();
    assert_eq!(names(&h), ["KEY"]);
    // A manager of 0.7.0 could not read the entry.
    let refusal = edit(&mut Harness::new(&["a"]), &[("KEY", "a")], &[]).unwrap_err();
    assert!(refusal.contains("end-hold"), "{refusal}");
}

#[test]
fn a_stack_without_variables_stays_while_it_has_a_service_or_a_revision() {
    let mut h = swarm_with(&[]);
    edit(&mut h, &[("KEY", "")], &[]).unwrap();
    h.create(app("tool", "v1"));
    edit(&mut h, &[], &["KEY"]).unwrap();
    assert!(h.store.stack("shop").is_some());

    let mut h = swarm_with(&[app("web", "v1")]);
    let (id, spec) = (id(&h, "web"), Arc::new(replicated("shop_web", 1)));
    let if_version = h.store.service(&id).unwrap().meta.version;
    h.write(vec![Change::UpdateService {
        id,
        if_version,
        spec,
        cause: model::service::RevisionCause::Update,
        status: None,
    }]);
    assert_eq!(shop(&h).number(), 1);
}
