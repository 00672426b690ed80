//! Audit records of requests.

use super::*;

fn log(store: &Store) -> Vec<String> {
    let records = store.audit_records().into_iter();
    records
        .map(|it| format!("{} {} {}", it.user, it.action, it.object))
        .collect()
}

fn send_as(harness: &mut Harness, user: &str, id: u128, write: Write) {
    harness.last_request += 1;
    let actor = model::Actor {
        name: user.into(),
        ..model::Actor::root()
    };
    let request = WriteRequest {
        id: RequestId(id),
        actor: actor.into(),
        write,
        retry_after: None,
    };
    let token = RequestToken(harness.last_request);
    harness.step(Input::Request { token, request });
}

#[test]
fn committed_writes_are_recorded_with_their_user_and_survive_a_snapshot() {
    let mut harness = Harness::new(&["a"]);
    let one = replicated("web", 1);
    let web = harness.create(one.clone());
    harness.settle();
    let update = Write::UpdateService {
        id: web.clone(),
        version: harness.service(&web).meta.version,
        spec: Arc::new(changed(&one, |task| task.container.image = "i:2".into())),
    };
    send_as(&mut harness, "ann", 1000, update.clone());
    // Both are proposed, and the store refuses the second.
    send_as(&mut harness, "bob", 1001, update);
    harness.settle();
    let history = harness.service(&web).history.iter();
    assert_eq!(Vec::from_iter(history.map(|it| &it.user)), ["root", "ann"]);
    harness.secret("key", 10);
    harness.execute(Write::RemoveService(web)).unwrap();
    let expected = [
        "root service.create web",
        "ann service.update web",
        "root secret.create key",
        "root service.remove web",
    ];
    assert_eq!(log(&harness.store), expected);
    assert_eq!(log(&Store::restore(harness.store.snapshot())), expected);
}

#[test]
fn a_retried_request_is_recorded_once() {
    let mut harness = Harness::new(&["a"]);
    let exec = Write::Record {
        action: "container.exec".into(),
        object: "web.1".into(),
    };
    // Twice while it is in flight, and once after it was applied.
    send_as(&mut harness, "ann", 1000, exec.clone());
    send_as(&mut harness, "ann", 1000, exec.clone());
    harness.settle();
    send_as(&mut harness, "ann", 1000, exec);
    harness.settle();
    assert_eq!(log(&harness.store), ["ann container.exec web.1"]);
}
