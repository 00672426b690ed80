//! The lifecycle of task containers.

use crate::Host;
use crate::pulls::Nodes;
use crate::support::IMAGE;
use executor::{NodeContext, SecretsAndConfigs, TASK_ID_LABEL};
use executor::{Tasks, outcome};
use futures_util::StreamExt;
use model::assignment::AssignedTask;
use model::container::Mount;
use model::logs::LogOptions;
use model::task::{HOST_NETWORK_ID, NetworkAttachment, Platform};
use model::{DesiredState, TaskId, TaskSpec};
use std::sync::Arc;
use std::time::Duration;
use test_support::in_time;

pub(crate) fn task(id: &str, image: &str, script: &str) -> AssignedTask {
    let mut spec = TaskSpec::default();
    spec.container.image = image.into();
    spec.container.command = vec!["sh".into(), "-c".into()];
    spec.container.args = vec![script.into()];
    spec.container.stop_grace_period = Some(Duration::ZERO);
    // In other network modes, the network must be set up before the start.
    spec.networks = vec![NetworkAttachment {
        target: HOST_NETWORK_ID.into(),
        ..Default::default()
    }];
    AssignedTask {
        id: id.into(),
        service: "service1".into(),
        service_name: "web".into(),
        service_labels: Arc::default(),
        slot: 1,
        spec: Arc::new(spec),
        desired: DesiredState::Running,
        generic: vec![],
        registry_auth: None,
        attachments: Vec::new(),
        ports: Vec::new(),
        claims: Vec::new(),
        default_log_driver: None,
        stamp: String::new(),
        initializes: false,
        is_closed: false,
        is_gated: false,
        awaited: Default::default(),
    }
}

async fn prepare(tasks: &Tasks, task: &AssignedTask) -> Result<(), agent::ExecError> {
    prepare_with(tasks, task, &SecretsAndConfigs::new()).await
}

pub(crate) async fn prepare_with(
    tasks: &Tasks,
    task: &AssignedTask,
    secrets_and_configs: &SecretsAndConfigs,
) -> Result<(), agent::ExecError> {
    prepare_among(
        tasks,
        task,
        secrets_and_configs,
        &Nodes::answering(Ok(None)),
    )
    .await
}

pub(crate) async fn prepare_among(
    tasks: &Tasks,
    task: &AssignedTask,
    secrets_and_configs: &SecretsAndConfigs,
    nodes: &Nodes,
) -> Result<(), agent::ExecError> {
    let node = NodeContext {
        id: "node1".into(),
        hostname: "box".into(),
        platform: Platform::default(),
        allows_privileged: false,
        monitor_socket: "/run/monitor.sock".into(),
        namespaces: "/run/namespaces".into(),
        networks: Default::default(),
        ingress: None,
    };
    tasks
        .prepare(task, &node, secrets_and_configs, nodes, &|_| {})
        .await
}

#[tokio::test]
async fn a_task_is_managed_by_its_id() {
    let mut host = Host::new().await;
    let task = task("t1", IMAGE, "echo hello; exec sleep 1000");
    let id = TaskId::from("t1");
    for _ in 0..2 {
        prepare(host.tasks(), &task)
            .await
            .expect("a second call succeeds");
    }
    let status = host.tasks().start(&id).await.unwrap();
    assert!(status.pid > 0);
    let view = host.engine().inspect("web.1.t1").unwrap();
    assert_eq!(view.record.id, status.id);
    assert_eq!(view.record.config.labels[TASK_ID_LABEL], "t1");
    // A new daemon finds the container again.
    host.close();
    host.open().await;
    let tasks = host.tasks();
    let found = tasks.containers();
    assert_eq!((found.len(), &found[0].task), (1, &id));
    assert_eq!(outcome::status(&found[0].container), status);
    in_time("the stop", tasks.stop(&id)).await.unwrap();
    let exit = in_time("the container's exit", tasks.wait(&id))
        .await
        .unwrap();
    assert_eq!(exit.code, 137);
    tasks.remove(&id).await.unwrap();
    tasks.remove(&id).await.expect("a second call succeeds");
    tasks
        .stop(&id)
        .await
        .expect("stopping a missing container succeeds");
    assert!(tasks.find(&id).is_none());
}

#[tokio::test]
async fn a_failed_start_uses_dockers_message() {
    let host = Host::new().await;
    let mut task = task("t1", IMAGE, "");
    Arc::make_mut(&mut task.spec).container.command = vec!["nope".into()];
    prepare(host.tasks(), &task)
        .await
        .expect("the container is created");
    let error = host.tasks().start(&"t1".into()).await.unwrap_err();
    assert!(error.permanent);
    assert_eq!(
        error.message,
        "starting container failed: exec: \"nope\": executable file not found in $PATH"
    );
}

#[tokio::test]
async fn an_unavailable_image_is_a_permanent_error() {
    let host = Host::new().await;
    // Nothing listens on this port.
    let task = task("t1", "127.0.0.1:1/nothere:1", "true");
    let error = in_time("a refusal", prepare(host.tasks(), &task))
        .await
        .unwrap_err();
    assert!(error.permanent);
    let expected = "No such image: 127.0.0.1:1/nothere:1: ";
    assert!(error.message.starts_with(expected), "{}", error.message);
    assert!(error.message.len() > expected.len(), "{}", error.message);
}

#[tokio::test]
async fn a_local_image_is_used_when_its_registry_is_down() {
    let mut host = Host::new().await;
    host.close();
    host.engine_host.offline = false;
    host.open().await;
    let name = "127.0.0.1:1/here:1";
    host.engine().images().tag(IMAGE, name).unwrap();
    in_time("two tasks", async {
        for id in ["t1", "t2"] {
            prepare(host.tasks(), &task(id, name, "true"))
                .await
                .unwrap();
        }
    })
    .await;
    assert_eq!(host.tasks().containers().len(), 2);
}

#[tokio::test]
async fn logs_can_be_followed_before_the_container_exists() {
    let host = Host::new().await;
    let tasks = host.tasks().clone();
    let id = TaskId::from("t1");
    let mut options = LogOptions {
        stdout: true,
        stderr: true,
        ..LogOptions::default()
    };
    assert_eq!(tasks.logs(&id, &options).await.unwrap().count().await, 0);
    options.follow = true;
    let reader = tokio::spawn({
        let (tasks, id) = (tasks.clone(), id.clone());
        async move {
            let lines = tasks.logs(&id, &options).await.unwrap();
            lines
                .map(|line| line.data)
                .collect::<Vec<_>>()
                .await
                .concat()
        }
    });
    prepare(&tasks, &task("t1", IMAGE, "echo one; sleep 0.2; echo two"))
        .await
        .unwrap();
    tasks.start(&id).await.unwrap();
    let text = in_time("the log", reader).await.unwrap();
    assert_eq!(String::from_utf8(text).unwrap(), "one\ntwo\n");
}

#[tokio::test]
async fn a_node_that_leaves_its_cluster_keeps_other_containers() {
    let host = Host::new().await;
    let (engine, tasks) = (host.engine(), host.tasks());
    let own = engine
        .create(host.shell("own", "sleep 1000"))
        .await
        .unwrap();
    engine.start(&own).await.unwrap();
    for id in ["t1", "t2"] {
        prepare(tasks, &task(id, IMAGE, "sleep 1000"))
            .await
            .unwrap();
    }
    tasks.start(&"t1".into()).await.unwrap();
    in_time("all removals", tasks.remove_all()).await;
    let left: Vec<_> = engine
        .list()
        .iter()
        .map(|c| c.record.config.name.clone())
        .collect();
    assert_eq!(left, ["own"]);
}

#[tokio::test]
async fn options_that_the_node_forbids_are_rejected() {
    let host = Host::new().await;
    let mut task = task("t1", IMAGE, "true");
    let mut spec = (*task.spec).clone();
    spec.container.privileged = true;
    task.spec = Arc::new(spec);
    let error = prepare(host.tasks(), &task).await.unwrap_err();
    assert!(error.permanent);
    assert!(
        error.message.contains("--allow-privileged-services"),
        "{error}"
    );
}

#[tokio::test]
async fn a_tasks_resources_are_removed_with_it() {
    let host = Host::new().await;
    let mut task = task("t1", IMAGE, "true");
    let mut spec = (*task.spec).clone();
    let mount = |source: &str, target: &str| Mount {
        kind: model::container::MountKind::Volume(None),
        source: source.into(),
        target: target.into(),
        read_only: false,
        consistency: String::new(),
    };
    spec.container.mounts = vec![mount("", "/own"), mount("data-{{.Task.Slot}}", "/kept")];
    task.spec = Arc::new(spec);
    prepare(host.tasks(), &task).await.unwrap();
    assert_eq!(host.engine().volumes().len(), 2);
    host.tasks().remove(&task.id).await.unwrap();
    let left = host.engine().volumes();
    assert_eq!(left.len(), 1);
    assert_eq!(left[0].volume.name, "data-1");
}

#[tokio::test]
async fn a_label_alone_does_not_identify_a_task() {
    let host = Host::new().await;
    let mut copy = host.shell("copy", "true");
    copy.labels.insert(TASK_ID_LABEL.into(), "t1".into());
    host.engine().create(copy).await.unwrap();
    assert!(host.tasks().containers().is_empty());
}

#[tokio::test]
async fn the_log_of_a_removed_task_is_kept_until_it_must_go() {
    async fn run(tasks: &Tasks, id: &str, script: &str) {
        let task = task(id, IMAGE, script);
        prepare(tasks, &task).await.unwrap();
        tasks.start(&task.id).await.unwrap();
        in_time("the exit", tasks.wait(&task.id)).await.unwrap();
        tasks.remove(&task.id).await.unwrap();
    }
    let mut host = Host::new().await;
    run(host.tasks(), "t1", "echo one; echo two").await;
    run(host.tasks(), "silent", "true").await;
    host.close();
    host.open().await;
    let (tasks, kept) = (host.tasks(), host.tasks().kept_logs());
    let mut list = kept.subscribe();
    let [log] = <[_; 1]>::try_from(list.borrow().clone()).unwrap();
    assert_eq!((log.task.as_str(), log.slot), ("t1", 1));
    let options = LogOptions {
        stdout: true,
        follow: true,
        tail: Some(1),
        ..LogOptions::default()
    };
    let lines = in_time("the log", tasks.logs(&log.task, &options)).await;
    let lines = lines.unwrap().map(|line| line.data).concat();
    assert_eq!(in_time("its end", lines).await, b"two\n");
    kept.forget(vec!["other".into()]).await;
    assert_eq!(host.names_in("kept-logs").len(), 1);
    kept.forget(vec![log.service]).await;
    assert!(host.names_in("kept-logs").is_empty(), "a removed service");
    run(tasks, "t2", "echo three").await;
    tasks.remove_all().await;
    assert!(host.names_in("kept-logs").is_empty(), "a node that left");
    run(tasks, "t3", "echo four").await;
    assert_eq!(list.borrow().len(), 1);
    let (_disk, is_full) = tokio::sync::watch::channel(true);
    tokio::spawn(kept.clone().maintain(Default::default(), is_full));
    drop(in_time("free space", list.wait_for(Vec::is_empty)).await);
    run(tasks, "t4", "echo five").await;
    assert!(host.names_in("kept-logs").is_empty(), "a full disk");
}

#[tokio::test]
async fn only_an_ended_task_loses_its_layer_and_it_keeps_all_else() {
    // The file is larger than what a copy reads ahead.
    const WRITES: &str =
        "head -c 8000000 /dev/zero >/export; echo kept | tee /own/file /named/file";
    let mut host = Host::new().await;
    let mut ended = task("ended", IMAGE, &format!("{WRITES}; exit 3"));
    let mount = |(source, target): (&str, &str)| Mount {
        kind: model::container::MountKind::Volume(None),
        source: source.into(),
        target: target.into(),
        read_only: false,
        consistency: String::new(),
    };
    Arc::make_mut(&mut ended.spec).container.mounts =
        [("", "/own"), ("data", "/named")].map(mount).into();
    let running = task("running", IMAGE, "sleep 1000");
    for task in [&ended, &running, &task("prepared", IMAGE, "true")] {
        prepare(host.tasks(), task).await.unwrap();
    }
    let engine = host.engine();
    host.tasks().start(&running.id).await.unwrap();
    let id = host.tasks().start(&ended.id).await.unwrap().id;
    let standalone = engine.create(host.shell("alone", "true")).await.unwrap();
    engine.start(&standalone).await.unwrap();
    for id in [&id, &standalone] {
        in_time("the exit", engine.wait(id)).await.unwrap();
    }
    let mut export = engine.export(&id).await.unwrap();
    export.next().await.unwrap().unwrap();

    assert_eq!(engine.list().len(), 4);
    for view in engine.list() {
        let (other, name) = (&view.record.id, &view.record.config.name);
        let is_deleted = engine.delete_ended_layer(other).await.unwrap();
        assert_eq!(is_deleted, *other == id, "{name}");
        assert_eq!(engine.changes(other).await.is_err(), is_deleted, "{name}");
    }
    assert!(!engine.delete_ended_layer(&id).await.unwrap());
    assert!(engine::contents::size_below(&engine.places(&id).root) < 100_000);
    let is_cut = export.any(|piece| std::future::ready(piece.is_err()));
    assert!(is_cut.await, "an export lacks files silently");
    let refusal = engine.export(&id).await.err().unwrap().to_string();
    assert!(refusal.contains("were deleted"), "{refusal}");

    host.close();
    host.open().await;
    let (tasks, volumes) = (host.tasks(), host.engine().volumes());
    assert_eq!(tasks.wait(&ended.id).await.unwrap().code, 3);
    let options = LogOptions {
        stdout: true,
        ..LogOptions::default()
    };
    let lines = tasks.logs(&ended.id, &options).await.unwrap();
    assert_eq!(lines.map(|line| line.data).concat().await, b"kept\n");
    assert_eq!(volumes.len(), 2);
    for view in volumes {
        let file = view.volume.mountpoint.join("file");
        assert_eq!(std::fs::read(file).unwrap(), b"kept\n");
    }
    tasks.remove_all().await;
    assert!(tasks.containers().is_empty());
}
