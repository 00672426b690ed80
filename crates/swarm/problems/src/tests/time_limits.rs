//! Problems that only the passing of time begins.

use super::*;
use model::stack::{RestorePhase, Stack, StackRestore};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_backup_without_a_schedule_protects_a_mounted_volume_for_eight_days() {
    let mut store = swarm();
    let mut claim = Claim::clone(store.claim("data").unwrap());
    (claim.volume, claim.mark) = ("saved".into(), "m".into());
    claim.backups.get_or_insert_default().last_good = Some(Default::default());
    apply(&mut store, vec![Change::CreateClaim(Box::new(claim))]);
    let is_named = |store: &Store, after| said(store, after)[1].contains("saved has no standby");
    assert!(!is_named(&store, 9 * DAY), "no service mounts it");
    let (id, spec) = (
        "s".into(),
        crate::labels::tests::service("db", 1, "saved").into(),
    );
    apply(&mut store, vec![Change::CreateService { id, spec }]);
    assert!(!is_named(&store, 8 * DAY));
    assert!(is_named(&store, 8 * DAY + SECOND));
}

#[test]
fn a_restore_is_stuck_once_a_phase_has_kept_the_services_stopped_for_30_seconds() {
    let is_stuck = |phase, after| {
        let stack = Stack {
            name: "shop".into(),
            meta: Default::default(),
            revisions: Vec::new(),
            restore: Some(Box::new(StackRestore {
                phase,
                ..StackRestore::default()
            })),
            settings: None,
            variables: Vec::new(),
        };
        stacks::restore(&stack, Timestamp(0) + after).is_some()
    };
    for phase in [RestorePhase::Stopping, RestorePhase::Switching] {
        assert!(!is_stuck(phase, 29 * SECOND));
        assert!(is_stuck(phase, 30 * SECOND));
    }
    assert!(!is_stuck(RestorePhase::Copying, DAY));
}
