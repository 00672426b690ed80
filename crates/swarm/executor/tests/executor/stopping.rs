//! The time that a task without a grace period has to stop.

use crate::Host;
use crate::support::IMAGE;
use crate::tasks::{prepare_with, task};
use executor::SecretsAndConfigs;
use futures_util::future::join_all;
use model::TaskId;
use model::container::{Mount, MountKind};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use test_support::eventually;

const KILLED: i64 = 137;

/// After SIGTERM it appends to `file` for longer than the plain grace period, and exits with 0.
fn saving(file: &str) -> String {
    format!("trap 'for i in $(seq 30); do echo >>{file}; sleep 0.5; done; exit 0' TERM")
}

/// Starts a task with a volume, and waits until it has run `setup`.
async fn start(host: &Host, id: &str, setup: &str, grace: Option<Duration>) -> TaskId {
    let script = format!("{setup}; : >/ready; sleep 1000 & wait");
    let mut task = task(id, IMAGE, &script);
    let container = &mut Arc::make_mut(&mut task.spec).container;
    container.stop_grace_period = grace;
    container.mounts.push(Mount {
        kind: MountKind::Volume(None),
        source: format!("data-{id}"),
        target: "/data".into(),
        read_only: false,
        consistency: String::new(),
    });
    let none = SecretsAndConfigs::new();
    prepare_with(host.tasks(), &task, &none).await.unwrap();
    let pid = host.tasks().start(&task.id).await.unwrap().pid;
    let ready = format!("/proc/{pid}/root/ready");
    eventually("the task is set up", || std::fs::metadata(&ready).is_ok()).await;
    task.id
}

async fn exit_code(host: &Host, task: &TaskId) -> i64 {
    host.tasks().stop(task).await.unwrap();
    host.tasks().wait(task).await.unwrap().code
}

#[tokio::test]
async fn only_a_task_that_is_saving_its_data_gets_more_time() {
    let host = Host::new().await;
    let saves = saving("/data/file");
    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let serves = format!("httpd -p {address}; {saves}");
    let ignores = "(for i in $(seq 40); do echo >>/data/file; sleep 0.5; done) & sleep 1000 & : >/ready; wait %1; exit 0";
    let once = saves.replace("trap '", "trap 'trap - TERM; ");
    let as_node = |setup: &str| {
        let script = format!("{setup}; : >/ready; sleep 1000 & wait").replace('$', "\\$");
        format!("cp /proc/self/exe /node; ln -s /node /sh; exec /sh -c \"{script}\"")
    };
    let listens = |setup: &str| format!("httpd -p 127.0.0.1:0; {setup}");
    let written = Some(Duration::from_secs(1));
    let cases = [
        ("served", serves.as_str(), None, KILLED),
        ("saves", &saves, None, 0),
        ("elsewhere", &saving("/file"), None, KILLED),
        ("written", &saves, written, KILLED),
        ("ignores", ignores, None, KILLED),
        ("once", &listens(&once), None, 0),
        ("node-saves", &as_node(&listens(&saves)), None, 0),
        ("node-closed", &as_node(&once), None, 0),
        ("node-serves", &as_node(&listens(&once)), None, KILLED),
    ];
    let mut tasks = Vec::new();
    for (id, setup, grace, _) in cases {
        tasks.push(start(&host, id, setup, grace).await);
    }
    let _client = TcpStream::connect(address).unwrap();
    let codes = join_all(tasks.iter().map(|it| exit_code(&host, it))).await;
    assert_eq!(codes, cases.map(|it| it.3));
}

#[tokio::test]
async fn a_node_that_leaves_keeps_the_plain_grace_period() {
    let host = Host::new().await;
    let task = start(&host, "saves", &saving("/data/file"), None).await;
    let (code, ()) = tokio::join!(exit_code(&host, &task), async { host.tasks().hurry() });
    assert_eq!(code, KILLED);
}
