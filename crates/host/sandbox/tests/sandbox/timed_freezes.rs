//! Containers that are frozen with a deadline.

use std::time::Duration;

use crate::common::{Host, cgroup_directories, exec_shell};
use sandbox::{ContainerSpec, FreezeEnd, TimedFreeze};
use test_support::{eventually, in_time};

/// Longer than any test.
pub(crate) const LONG: Duration = Duration::from_secs(3000);

/// What the kernel was told, in either version of cgroups.
pub(crate) fn is_frozen(spec: &ContainerSpec) -> bool {
    cgroup_directories(&spec.cgroup_parent)
        .iter()
        .any(|parent| {
            let read = |name| std::fs::read_to_string(parent.join(&spec.id).join(name));
            read("cgroup.freeze").is_ok_and(|it| it == "1\n")
                || read("freezer.state").is_ok_and(|it| it != "THAWED\n")
        })
}

async fn started() -> (Host, [ContainerSpec; 2]) {
    let mut host = Host::new().await;
    let specs = [(); 2].map(|()| host.shell("trap 'exit 3' TERM; sleep 1000 & wait"));
    for spec in &specs {
        host.start(spec).await;
    }
    (host, specs)
}

pub(crate) async fn frozen(host: &Host, specs: &[ContainerSpec]) -> TimedFreeze {
    let ids = Vec::from_iter(specs.iter().map(|it| it.id.clone()));
    let timed = host.supervisor.timed_freeze(&ids, LONG);
    assert_eq!(in_time("the freeze", timed.freeze()).await, Ok(None));
    assert!(specs.iter().all(is_frozen));
    timed
}

#[tokio::test]
async fn a_timed_freeze_ends_at_its_deadline_at_a_kill_and_with_its_daemon() {
    let (mut host, specs) = started().await;
    let [a, b] = &specs;
    let short = Duration::from_millis(50);
    let timed = host
        .supervisor
        .timed_freeze(std::slice::from_ref(&a.id), short);
    in_time("the freeze", timed.freeze()).await.unwrap();
    eventually("the deadline", || !is_frozen(a)).await;
    assert_eq!(timed.release().await, Ok(FreezeEnd::Deadline));

    drop(frozen(&host, &specs).await);
    eventually("the drop", || !specs.iter().any(is_frozen)).await;

    // A client that hangs up without a word, as one that is killed does.
    let mut client =
        std::os::unix::net::UnixStream::connect(host.exec_root().join("supervisor.sock")).unwrap();
    let request = serde_json::json!({"seq": 1, "request": {"Hold": {"hold": 1, "ids": [a.id], "limit_ms": 3_000_000}}});
    let body = request.to_string().into_bytes();
    let frame = [&(body.len() as u32).to_le_bytes()[..], &body].concat();
    std::io::Write::write_all(&mut client, &frame).unwrap();
    eventually("the freeze", || is_frozen(a)).await;
    drop(client);
    eventually("the hangup", || !is_frozen(a)).await;

    let timed = frozen(&host, &specs).await;
    host.supervisor.kill_all(&a.id).await.unwrap();
    assert!(!is_frozen(b));
    assert_eq!(timed.release().await, Ok(FreezeEnd::Stopped));
    assert_eq!(host.exit(&a.id).await.exit_code, 137);
}

#[tokio::test]
async fn pauses_and_execs_wait_for_the_end_of_all_timed_freezes() {
    let (host, specs) = started().await;
    let ([a, b], supervisor) = (&specs, &host.supervisor);
    supervisor.freeze(&a.id).await.unwrap();
    let (first, second) = (frozen(&host, &specs).await, frozen(&host, &specs).await);
    let paused = supervisor
        .list()
        .await
        .unwrap()
        .into_iter()
        .filter(|it| it.frozen);
    assert_eq!(Vec::from_iter(paused.map(|it| it.id)), [&*a.id]);
    supervisor.thaw(&a.id).await.unwrap();
    supervisor.freeze(&b.id).await.unwrap();
    let release = async {
        assert_eq!(first.release().await, Ok(FreezeEnd::Released));
        assert!(is_frozen(a));
        assert_eq!(second.release().await, Ok(FreezeEnd::Released));
    };
    let both = async { tokio::join!(supervisor.exec(&a.id, exec_shell("exit 7")), release) };
    assert_eq!(in_time("the exec", both).await.0.unwrap().exit_code, 7);
    assert!(!is_frozen(a) && is_frozen(b));
}
