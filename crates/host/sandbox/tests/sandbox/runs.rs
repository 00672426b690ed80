//! Containers that run again, and that are frozen.

use std::time::Duration;

use crate::common::{Host, exec_shell};
use sandbox::streams::{Process, Wanted};
use sandbox::{ClientError, Event, ExecError};
use test_support::DEADLINE;
use tokio::time::timeout;

const STDIN_AND_STDOUT: Wanted = Wanted {
    stdin: true,
    stdout: true,
    stderr: false,
};

#[tokio::test]
async fn requests_for_one_run_do_not_affect_another() {
    let mut host = Host::new().await;
    let mut spec = host.shell("echo $RUN");
    let second = host
        .supervisor
        .attach(&spec.id, Process::Run(2), STDIN_AND_STDOUT);
    let mut second = second.await.unwrap();
    for run in [1, 2] {
        (spec.run, spec.env) = (run, vec![format!("RUN={run}")]);
        host.start(&spec).await;
        let event = host.event().await;
        assert!(
            matches!(&event, Event::Exited { exit, .. } if exit.run == run),
            "{event:?}"
        );
    }
    let chunk = timeout(DEADLINE, second.output.read()).await.unwrap();
    assert_eq!(chunk.unwrap().1, b"2\n");
    // A commit relies on this error when the container exits before it is paused.
    let late = host.supervisor.freeze(&spec.id).await;
    assert!(matches!(late, Err(ClientError::NotRunning(_))), "{late:?}");
    host.supervisor.acknowledge(&spec.id, 1).await.unwrap();
    assert_eq!(host.supervisor.list().await.unwrap()[0].run, 2);
    host.supervisor.acknowledge(&spec.id, 2).await.unwrap();
    assert_eq!(host.supervisor.list().await.unwrap(), []);
}

#[tokio::test]
async fn a_frozen_container_is_paused_and_can_be_stopped() {
    let mut host = Host::new().await;
    for (signal, exit_code) in [(libc::SIGTERM, 3), (libc::SIGKILL, 137)] {
        let mut spec = host.shell("trap 'exit 3' TERM; head -n 1; while :; do sleep 0.01; done");
        spec.open_stdin = true;
        host.start(&spec).await;
        let (supervisor, id) = (host.supervisor.clone(), &spec.id);
        let mut attachment = supervisor
            .attach(id, Process::Run(1), STDIN_AND_STDOUT)
            .await
            .unwrap();
        supervisor.freeze(id).await.unwrap();
        assert!(
            supervisor
                .list()
                .await
                .unwrap()
                .iter()
                .any(|held| held.frozen)
        );
        let refused = supervisor.exec(id, exec_shell("true")).await;
        assert!(
            matches!(refused, Err(ExecError::NotRunning(_))),
            "{refused:?}"
        );
        attachment.input.write(b"x\n").await.unwrap();
        let mut answer = Box::pin(attachment.output.read());
        assert!(
            timeout(Duration::from_millis(100), &mut answer)
                .await
                .is_err()
        );
        supervisor.thaw(id).await.unwrap();
        assert_eq!(timeout(DEADLINE, answer).await.unwrap().unwrap().1, b"x\n");
        supervisor.freeze(id).await.unwrap();
        supervisor.signal(id, signal).await.unwrap();
        assert_eq!(host.exit(id).await.exit_code, exit_code);
    }
}
