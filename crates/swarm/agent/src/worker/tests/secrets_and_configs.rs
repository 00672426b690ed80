//! Tasks that use secrets and configs.

use super::fixture::{Fixture, secret_or_config, task_with};
use crate::worker::{Existing, Outcome};
use model::assignment::AssignmentChange;
use model::service::RegistryAuth;
use model::{DesiredState, TaskState};

#[test]
fn preparation_waits_for_the_secret() {
    let mut fixture = Fixture::new();
    assert!(fixture.complete(5, "$s +a~s").contains("prepare a $s;"));
    // The secret arrives late.
    let waits = fixture.incremental(6, "+b~t");
    assert!(!waits.contains("prepare"), "{waits}");
    let (state, message, _) = fixture.status("b");
    assert_eq!(state, TaskState::Accepted);
    assert_eq!(message, "waiting for secret name-t");
    assert!(fixture.incremental(7, "$t").contains("prepare b $t;"));
    assert_eq!(fixture.status("b").1, "preparing");
}

#[test]
fn unassigned_secrets_are_forgotten() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "$s +a~s");
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture.incremental(6, "a=remove");
    fixture.incremental(7, "-a -$s");
    assert!(!fixture.incremental(8, "+b~s").contains("prepare"));
    // A complete set that omits the secret also removes it.
    fixture.complete(9, "$s");
    fixture.complete(10, "");
    assert!(!fixture.incremental(11, "+c~s").contains("prepare"));
}

#[test]
fn a_lost_secret_shows_in_the_digest() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.acknowledge_all();
    let changes = vec![AssignmentChange::PutSecretOrConfig(secret_or_config("s"))];
    let without = model::assignment::digest(
        [(&"a".into(), DesiredState::Running)].into_iter(),
        [].iter(),
    );
    assert!(
        fixture
            .raw(6, false, changes, without)
            .contains("need-complete")
    );
}

#[test]
fn a_container_is_prepared_again_after_a_restart() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "$s +a~s=ready +b=ready");
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture.apply_outcome("b", Outcome::Prepared);
    let mut fixture = fixture.crash();
    fixture.found(vec![("a", Existing::Created), ("b", Existing::Created)]);
    fixture.up();
    // The executor's in-memory state is lost: secrets and network attachments.
    let done = fixture.complete(6, "$s +a~s +b");
    assert!(done.contains("prepare a $s; prepare b"), "{done}");
    assert!(
        fixture
            .apply_outcome("a", Outcome::Prepared)
            .contains("start a")
    );
}

#[test]
fn credentials_and_secrets_are_not_journaled() {
    let mut fixture = Fixture::new();
    let mut task = task_with("a", DesiredState::Running, &["s"]);
    task.registry_auth = Some(RegistryAuth("hunter2".into()));
    let changes = vec![
        AssignmentChange::PutSecretOrConfig(secret_or_config("s")),
        AssignmentChange::Put(task),
    ];
    fixture.raw(5, true, changes, 0);
    let written = format!("{:?}", fixture.journal);
    assert!(written.contains("registry_auth: None"), "{written}");
    assert!(!written.contains("SecretOrConfigData"), "{written}");
}

#[test]
fn a_task_waiting_for_a_secret_can_be_shut_down() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a~s");
    fixture.incremental(6, "a=shutdown");
    assert_eq!(fixture.status("a").0, TaskState::Shutdown);
    fixture.acknowledge_all();
    assert_eq!(fixture.incremental(7, "-a"), "journal -a #7");
}
