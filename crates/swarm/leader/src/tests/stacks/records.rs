//! The record of a protected stack follows its revisions.

use super::*;

fn recorded(h: &Harness, specs: &[ServiceSpec], timeout: Option<Duration>, record: &str) -> Write {
    let mut write = deployment(h, specs, &[], timeout);
    if let Write::Stack(StackWrite {
        action: StackAction::Deploy(plan),
        ..
    }) = &mut write
    {
        plan.source.record = record.into();
    }
    write
}

fn deploy_with(h: &mut Harness, specs: &[ServiceSpec], record: &str) {
    h.execute(recorded(h, specs, Some(LONG), record)).unwrap();
    h.advance(2 * LONG);
}

#[test]
fn the_record_is_that_of_what_runs() {
    let mut h = start_current();
    deploy(&mut h, &[app("web", "v1")], &[]);
    // A deploy that changes no service displaces no revision.
    deploy_with(&mut h, &[], "one");
    assert_eq!((shop(&h).record(), shop(&h).number()), ("one", 1));
    deploy(&mut h, &[app("web", "v2")], &[]);
    assert_eq!(shop(&h).record(), "one");
    deploy_with(&mut h, &[app("web", "bad")], "returned");
    assert_eq!(shop(&h).record(), "one");
    deploy_with(&mut h, &[app("web", "v3")], "three");
    h.execute(request(&h, StackAction::RollbackCode(1)))
        .unwrap();
    h.advance(LONG);
    assert_eq!(shop(&h).record(), "three");
    roll_back(&mut h, 1);
    assert_eq!(shop(&h).record(), "one");
    let large = recorded(&h, &[], None, &"x".repeat(300 << 10));
    refused(&mut h, large, "may have 256 KiB");
}
