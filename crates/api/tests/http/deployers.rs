//! What a deployer sees and reaches.

use crate::client::Server;
use crate::fake::{self, Fake, NOW};
use api::events::{EventHub, event, of_leader, of_service};
use model::actor::{Actor, Grant, STACK_LABEL, UserRole};
use model::one_off::ONE_OFF_LABEL;
use model::replicas::Replicas;
use model::task::ContainerStatus;
use model::volume::relocation::{Cause, Relocation};
use serde_json::{Value, json};
use std::sync::Arc;

/// A server for a deployer of `shop`. The stacks `shop` and `bank` each have one object of each kind, named
/// `STACK_x`, and a task `STACK` with the container `STACK`.
pub(crate) async fn start() -> (Server, Fake, EventHub) {
    let directory = || tempfile::tempdir().expect("a directory");
    let own = directory();
    let (mut api, fake) = fake::api(own.path());
    let admin = Server::start(api.clone(), directory());
    for stack in ["shop", "bank"] {
        let named = |mut body: Value| {
            body["Name"] = json!(format!("{stack}_x"));
            body["Labels"] = json!({STACK_LABEL: stack});
            body
        };
        for (kind, body) in [
            ("services", crate::spec("", json!({}))),
            ("secrets", json!({"Data": "aGk="})),
            ("configs", json!({"Data": "aGk="})),
            ("networks", json!({"Driver": "overlay"})),
            ("volumes", json!({})),
        ] {
            admin
                .post(&format!("/{kind}/create"), named(body))
                .await
                .expect(201);
        }
        fake.run_task(stack, &format!("{stack}_x"));
        let mut state = fake.state();
        let task = Arc::make_mut(&mut state.tasks.last_mut().expect("a task").task);
        task.status.container = Some(ContainerStatus {
            id: stack.into(),
            ..ContainerStatus::default()
        });
    }
    api.actor = Arc::new(deployer());
    let events = api.events.clone();
    (Server::start(api, own), fake, events)
}

fn deployer() -> Actor {
    let mut grant = Grant::of(UserRole::Deployer);
    grant.stacks.insert("shop".into());
    Actor::new("ci", grant)
}

#[tokio::test]
async fn other_stacks_are_neither_listed_nor_found() {
    let (server, ..) = start().await;
    for kind in [
        "services", "secrets", "configs", "networks", "volumes", "tasks",
    ] {
        let list = server.get(&format!("/{kind}")).await.expect(200).text();
        assert!(
            list.contains("shop") && !list.contains("bank"),
            "{kind}: {list}"
        );
    }
    for path in [
        "/services/STACK_x",
        "/services/STACK_x/history",
        "/services/STACK_x/logs?stdout=1",
        "/tasks/STACK",
        "/tasks/STACK/logs?stdout=1",
        "/secrets/STACK_x",
        "/configs/STACK_x",
        "/networks/STACK_x",
        "/volumes/STACK_x",
    ] {
        server.get(&path.replace("STACK", "shop")).await.expect(200);
        server.get(&path.replace("STACK", "bank")).await.expect(404);
    }
}

#[tokio::test]
async fn only_the_relocations_of_its_stacks_are_shown_and_without_their_errors() {
    let (server, fake, _) = start().await;
    let entry = |(stack, error): (&str, &str)| {
        Arc::new(Relocation {
            id: "move".into(),
            volume: format!("{stack}_x"),
            stack: stack.into(),
            at: model::Timestamp(1),
            from: "w1".into(),
            to: "w2".into(),
            is_failover: true,
            cause: Cause::Broken,
            error: error.into(),
            stopped_at: None,
            pause: None,
            age: std::time::Duration::ZERO,
            has_all_writes: true,
        })
    };
    let entries = [("shop", ""), ("shop", "/srv/secret is full"), ("bank", "")];
    fake.state().relocations = entries.map(entry).into();
    let list = server.get("/swarm/relocations").await.expect(200).text();
    let counts = ["shop_x", "an admin can see why", "bank", "/srv"];
    let counts = counts.map(|it| list.matches(it).count());
    assert_eq!(counts, [2, 1, 0, 0], "{list}");
}

#[tokio::test]
async fn only_the_swarm_events_of_its_stacks_are_shown() {
    let (server, fake, hub) = start().await;
    hub.begin_after(0);
    for (index, name) in [(1, "shop_x"), (2, "bank_x")] {
        hub.publish(of_service(None, Some(&fake.service(name)), index, NOW).expect("an event"));
    }
    let of_shop = [(STACK_LABEL.into(), "shop".into())].into();
    hub.publish(event(
        "container",
        "exec_create: password",
        "c",
        of_shop,
        "local",
        NOW,
    ));
    let events = server
        .get(&format!("/events?until={}", NOW / 1_000_000_000))
        .await;
    assert_eq!(
        events.expect(200).json()["Actor"]["Attributes"]["name"],
        "shop_x"
    );
}

#[tokio::test]
async fn local_networks_and_volumes_are_not_created() {
    let (server, ..) = start().await;
    let macvlan = json!({"Name": "shop_lan", "Driver": "macvlan", "Labels": {STACK_LABEL: "shop"}});
    server.post("/networks/create", macvlan).await.expect(403);
    server
        .post("/volumes/create", json!({"Name": "shop_y"}))
        .await
        .expect(403);
}

#[tokio::test]
async fn exec_reaches_only_its_own_allowed_tasks_and_is_never_privileged() {
    let (server, fake, _) = start().await;
    let exec = async |node: &str, container: &str, body: Value| {
        server
            .post(
                &format!("/nodes/{node}/engine/containers/{container}/exec"),
                body,
            )
            .await
    };
    // The fake node is down, so this status means that the request was admitted.
    exec("n1", "shop", json!({})).await.expect(503);
    exec("n1", "bank", json!({})).await.expect(404);
    exec("n2", "shop", json!({})).await.expect(404);
    exec("n1", "shop", json!({"privileged": true}))
        .await
        .expect(403);
    server
        .get("/nodes/n1/engine/containers/bank/json")
        .await
        .expect(404);
    server
        .get("/nodes/n1/engine/containers/json")
        .await
        .expect(403);
    let mut task = fake.state().tasks[0].task.clone();
    Arc::make_mut(&mut Arc::make_mut(&mut task).spec)
        .container
        .privileged = true;
    fake.state().tasks[0].task = task;
    exec("n1", "shop", json!({})).await.expect(403);
}

#[tokio::test]
async fn an_exec_that_an_admin_created_is_not_reached_by_its_id() {
    let (server, fake, _) = start().await;
    for (container, privileged, status) in [
        ("shop", false, 200),
        ("shop", true, 403),
        ("bank", false, 404),
    ] {
        let exec = json!({"ContainerID": container, "ProcessConfig": {"privileged": privileged}});
        fake.state().node_answer = Some(exec.to_string());
        let path = "/nodes/n1/engine/exec/e1";
        let started = server.post(&format!("{path}/start"), json!({})).await;
        started.expect(status);
        server.get(&format!("{path}/json")).await.expect(status);
    }
}

#[tokio::test]
async fn the_tasks_of_a_service_that_left_the_stack_are_not_found() {
    let (server, fake, _) = start().await;
    let bank = fake.service("bank_x").spec.labels.clone();
    Arc::make_mut(&mut Arc::make_mut(&mut fake.state().services[0]).spec).labels = bank;
    assert_eq!(server.get("/tasks").await.expect(200).json(), json!([]));
    server.get("/tasks/shop/logs?stdout=1").await.expect(404);
    let exec = "/nodes/n1/engine/containers/shop/exec";
    server.post(exec, json!({})).await.expect(404);
    // A client can wait for the tasks of a removed service, but not enter them.
    fake.state().services.remove(0);
    server.get("/tasks/shop").await.expect(200);
    server.post(exec, json!({})).await.expect(403);
    // The tasks of another stack stay hidden without their service.
    fake.state().services.clear();
    server.get("/tasks/bank").await.expect(404);
}

#[tokio::test]
async fn the_claims_and_copies_of_other_stacks_are_not_listed() {
    let (server, fake, _) = start().await;
    let node = fake.state().nodes[0].node.clone();
    let tasks = fake.state().tasks.clone();
    for task in tasks.iter().map(|found| &found.task) {
        let volume = format!("{}_claimed", task.id);
        let mut claim = model::Claim::new(
            volume,
            task,
            &node,
            model::volume::claim::ClaimState::Marked,
        );
        let backups = claim.backups.get_or_insert_default();
        let error = Some("s3://bank is full".into());
        backups.failure =
            model::volume::backup::Failure::after(None, "run".into(), Default::default(), error);
        backups.damage = Some("s3://bank is damaged".into());
        backups.checks.error = Some("the command of bank_x has failed".into());
        let standbys = claim.standbys.get_or_insert_default();
        standbys.policy.copies = 1;
        standbys.volumes = vec!["bank_claimed".into(), "shop_claimed".into()];
        fake.state().standbys = vec![model::volume::standby::Status {
            volumes: standbys.volumes.clone(),
            shortage: "no node can run bank_x".into(),
            ..Default::default()
        }];
        fake.state().claims.push(Arc::new(claim));
    }
    let claims = fake.state().claims.clone();
    let retired = claims
        .iter()
        .map(|claim| model::volume::copies::VolumeCopy {
            name: format!("{}.retired", claim.volume),
            ..model::volume::copies::VolumeCopy::of(claim)
        });
    let mut other = fake.state().nodes[0].clone();
    let node = Arc::make_mut(&mut other.node);
    (node.id, node.copies.list) = ("other".into(), retired.collect());
    fake.state().nodes.push(other);
    let list = server.get("/volumes?claims=1").await.expect(200).text();
    assert!(
        list.contains("shop_claimed.retired") && !list.contains("bank"),
        "{list}"
    );
    assert!(list.contains(r#""Shortage":"ask an admin"#), "{list}");
    let listed: Value = serde_json::from_str(&list).expect("JSON");
    let standbys = &listed["Starling"]["Claims"][0]["Standbys"];
    assert_eq!(standbys["Volumes"], json!(["shop_claimed"]));
    assert_eq!(standbys.get("Obstacle"), None);
    assert_eq!(list.matches("volume backup ls").count(), 3, "{list}");
    server
        .post("/swarm/claims/shop_claimed/failover", json!({}))
        .await
        .expect(403);
}

#[tokio::test]
async fn a_backup_that_waits_names_no_volume_of_another_stack() {
    let (server, fake, _) = start().await;
    {
        let mut state = fake.state();
        let node = Arc::clone(&state.nodes[0].node);
        for (volume, service) in [
            ("shop_a", "shop_x"),
            ("shop_b", "shop_x"),
            ("bank_a", "bank_x"),
        ] {
            let marked = model::ClaimState::Marked;
            let mut claim =
                model::Claim::with_mark(volume.into(), "m".into(), service, &node, marked);
            claim.backups = Some(Box::default());
            state.claims.push(Arc::new(claim));
        }
        state.backup_waits.push(model::volume::backup::Wait {
            volume: "shop_a".into(),
            reason: "all places are taken".into(),
            behind: vec!["bank_a".into(), "shop_b".into()],
        });
    }
    let listed = server.get("/volumes?claims=1").await.expect(200).json();
    assert_eq!(
        listed["Starling"]["Claims"][0]["Backups"]["WaitsFor"],
        "all places are taken (volume shop_b)"
    );
}

#[tokio::test]
async fn the_events_of_nodes_are_shown() {
    let (server, fake, hub) = start().await;
    hub.begin_after(0);
    hub.publish(of_leader(&fake.state().nodes[0].node, true, NOW));
    let path = format!("/events?until={}", NOW / 1_000_000_000);
    let shown = server.get(&path).await.expect(200).json();
    assert_eq!(shown["Actor"]["ID"], "n1");
}

#[tokio::test]
async fn only_its_own_one_off_tasks_are_reached_by_their_ids() {
    let (server, fake, _) = start().await;
    fake.state().node_answer = Some(String::new());
    let resize = async |task: &str| {
        let path = format!("/nodes/n1/engine/tasks/{task}/resize?h=24&w=80");
        server.post(&path, json!({})).await
    };
    resize("shop").await.expect(404);
    for found in &mut fake.state().tasks {
        let spec = Arc::make_mut(&mut Arc::make_mut(&mut found.task).spec);
        let labels = &mut spec.container.labels;
        labels.insert(ONE_OFF_LABEL.into(), "x".into());
    }
    resize("bank").await.expect(404);
    assert!(fake.state().node_requests.is_empty());
    resize("shop").await.expect(200);
}

#[tokio::test]
async fn an_exec_is_reached_only_by_a_valid_id_that_its_node_confirms() {
    let (server, fake, _) = start().await;
    fake.state().node_answer = Some(json!({"ContainerID": "shop"}).to_string());
    let start = async |id: &str| {
        let path = format!("/nodes/n1/engine/exec/{id}/start");
        server.post(&path, json!({})).await
    };
    // Decoded, this ID would end the path of the manager's own request.
    start("e1%3F").await.expect(404);
    assert!(fake.state().node_requests.is_empty());

    fake.state().node_status = http::StatusCode::INTERNAL_SERVER_ERROR;
    start("e1").await.expect(404);
    let state = fake.state();
    let asked = Vec::from_iter(state.node_requests.iter().map(|it| it.0.as_str()));
    assert_eq!(asked, ["/exec/e1/json"]);
}

#[tokio::test]
async fn only_the_images_that_were_built_for_its_stacks_are_found() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut api, _) = fake::api(directory.path());
    let mut actor = deployer();
    actor.grant.builds = true;
    api.actor = Arc::new(actor);
    let images = api.images.clone();
    let server = Server::start(api, directory);
    for (stack, status) in [("shop", 200), ("bank", 404)] {
        let config = json!({
            "architecture": "amd64",
            "os": "linux",
            "comment": stack,
            "rootfs": {"type": "layers", "diff_ids": []},
        });
        let bundle = images::Bundle {
            config: config.to_string().into_bytes(),
            layers: Vec::new(),
        };
        let id = images
            .create_for_deployer(&bundle, stack)
            .expect("an image");
        let path = format!("/images/{id}/json");
        server.get(&path).await.expect(status);
    }
}

#[tokio::test]
async fn the_info_shows_that_the_swarm_has_an_error_but_not_which() {
    let (server, fake, _) = start().await;
    let error = async || {
        let info = server.get("/info").await.expect(200).json();
        info["Swarm"]["Error"].as_str().expect("a text").to_owned()
    };
    assert_eq!(error().await, "");
    fake.state().local = Some(api::backend::Local {
        error: "cannot read /srv/bank".into(),
        ..Default::default()
    });
    let shown = error().await;
    assert!(!shown.is_empty() && !shown.contains("bank"), "{shown}");
}

#[tokio::test]
async fn its_services_are_listed_with_the_counts_of_the_leader() {
    let (server, fake, _) = start().await;
    let counts = Replicas {
        running: 3,
        ..Replicas::default()
    };
    let id = fake.service("shop_x").id.clone();
    fake.state().replicas.insert(id, counts);
    let listed = server.get("/services?status=1").await.expect(200).json();
    assert_eq!(listed[0]["ServiceStatus"]["RunningTasks"], 3);
}

#[tokio::test]
async fn a_dry_run_shows_only_the_tasks_of_its_own_services() {
    let (server, fake, _) = start().await;
    let mut spec = crate::spec("shop_y", json!({}));
    spec["Labels"] = json!({STACK_LABEL: "shop"});
    // The fake plan has one task of `web` in each list.
    Arc::make_mut(&mut Arc::make_mut(&mut fake.state().services[1]).spec).name = "web".into();
    for count in [0, 1] {
        let plan = server.post("/services/create?dryRun=1", spec.clone()).await;
        let plan = plan.expect(200).json();
        for list in ["Start", "Stop", "Replace", "Unplaced"] {
            let shown = plan[list].as_array().map_or(0, Vec::len);
            assert_eq!(shown, count, "{list}: {plan}");
        }
        let shop = fake.service("shop_x").spec.labels.clone();
        Arc::make_mut(&mut Arc::make_mut(&mut fake.state().services[1]).spec).labels = shop;
    }
}
