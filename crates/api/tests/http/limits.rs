//! The limits on lists, maps and strings. The cases come from the JSON types, so a new field is tested too.

mod at_the_limit;
mod fields;

use crate::client::{Server, TestResponse};
use crate::{Fake, spec, start};
use api::limits::{BYTES, ENTRIES, check, max_bytes, max_entries};
use api_types::{backup, container, exec, network, secret_or_config, service, starling, swarm};
use fields::{Field, Kind};
use model::ServiceSpec;
use model::task::Placement;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The fields of each kind of body, with the routes that take it and need no engine.
fn bodies() -> Vec<(Vec<Field>, &'static [&'static str])> {
    #[derive(serde::Deserialize)]
    struct CreateContainer {
        #[serde(rename = "HostConfig")]
        _host: container::HostConfig,
        #[serde(rename = "NetworkingConfig")]
        _networks: container::NetworkingConfig,
    }
    vec![
        (
            fields::of::<service::ServiceSpec>(),
            &["/services/create", "/services/web/update?version=101"],
        ),
        (
            fields::of::<starling::RestartRequest>(),
            &["/services/web/restart"],
        ),
        (
            fields::of::<starling::RebalanceRequest>(),
            &["/services/rebalance"],
        ),
        (
            fields::of::<swarm::NodeSpec>(),
            &["/nodes/n1/update?version=5"],
        ),
        (fields::of::<swarm::Spec>(), &["/swarm/update?version=3"]),
        (fields::of::<swarm::InitRequest>(), &["/swarm/init"]),
        (fields::of::<swarm::JoinRequest>(), &["/swarm/join"]),
        (fields::of::<starling::Token>(), &["/swarm/tokens"]),
        (
            fields::of::<api_types::routing::AddressSpec>(),
            &["/addresses/create"],
        ),
        (
            fields::of::<backup::Schedule>(),
            &["/swarm/backup/schedule"],
        ),
        (
            fields::of::<api_types::volume_backup::Target>(),
            &["/volume-backups/target"],
        ),
        (
            fields::of::<api_types::user::UserCreateRequest>(),
            &["/users/create"],
        ),
        (
            fields::of::<secret_or_config::SecretSpec>(),
            &["/secrets/create", "/configs/create"],
        ),
        (
            fields::of::<network::CreateRequest>(),
            &["/networks/create"],
        ),
        (
            fields::of::<api_types::volume::VolumeCreateRequest>(),
            &["/volumes/create"],
        ),
        (fields::of::<network::ConnectRequest>(), &[]),
        (fields::of::<container::Config>(), &[]),
        (fields::of::<CreateContainer>(), &[]),
        (fields::of::<exec::ExecCreateRequest>(), &[]),
        (fields::of::<Vec<api_types::image::RemoteManifest>>(), &[]),
    ]
}

/// A body with nothing but `field`, which has this many entries or bytes.
fn body_with(field: &Field, size: usize) -> Value {
    let mut body = Value::Null;
    *field.at(&mut body) = match field.kind {
        Kind::List => vec![Value::Null; size].into(),
        Kind::Map => Value::from_iter((0..size).map(|n| (format!("{n:06}"), 0))),
        Kind::Text => "x".repeat(size).into(),
    };
    body
}

#[tokio::test]
async fn one_more_than_the_limit_of_any_field_is_refused() {
    let (server, fake) = start();
    server.create("web").await;
    let mut paths = BTreeSet::new();
    for (fields, routes) in bodies() {
        let mut posted = BTreeSet::new();
        for field in fields {
            let path = field.path();
            let limit = match field.kind {
                Kind::Text => max_bytes(&path),
                Kind::List | Kind::Map => max_entries(&path),
            };
            assert!(check(&body_with(&field, limit)).is_ok(), "{path}");
            let body = body_with(&field, limit + 1);
            let refusal = check(&body).expect_err(&path).message;
            let says = format!("the limit is {limit}:");
            assert!(
                refusal.starts_with(&path) && refusal.contains(&says),
                "{refusal}"
            );
            // One field of each kind shows that a route has the check.
            if posted.insert(field.kind) {
                for route in routes {
                    let response = server.post(route, body.clone()).await;
                    assert_eq!(response.expect(400).message(), refusal, "{route}");
                }
            }
            paths.insert(path.trim_start_matches("TaskTemplate.").to_owned());
        }
    }
    assert_eq!(fake.state().writes.len(), 1);
    for (path, _) in ENTRIES.iter().chain(BYTES) {
        assert!(paths.contains(*path), "no request has the field {path}");
    }
}

#[track_caller]
fn refused(response: TestResponse, words: &str) {
    let message = response.expect(400).message();
    assert!(message.contains(words) && message.len() < 300, "{message}");
}

#[tokio::test]
async fn totals_keys_and_templates_have_limits() {
    let (server, fake) = start();
    let with =
        |container: Value| json!({"Name": "web", "TaskTemplate": {"ContainerSpec": container}});
    let large = "x".repeat(100_000);
    let ports = Vec::from_iter((1..=1000).map(|port| json!({"TargetPort": port})));
    let mut with_ports = spec("web", json!({"Replicated": {"Replicas": 251}}));
    with_ports["EndpointSpec"] = json!({"Ports": ports});
    for (body, words) in [
        (
            with(json!({"Image": "a", "Args": vec![&large; 6]})),
            "the limit is 524288",
        ),
        (
            with(json!({"Labels": {"a": large, "b": large, "c": large}})),
            "Labels has 300003 bytes in all",
        ),
        (
            with(json!({"Labels": {&large: ""}})),
            "Labels has a key of 100000 bytes",
        ),
        (
            with(json!({"Env": [format!("A={{{{1}}}}{large}")]})),
            "the limit is 32768",
        ),
        (
            json!({"tasktemplate": {"PLACEMENT": {"preferences": vec![0; 33]}}}),
            "the limit is 32:",
        ),
        (
            json!({"A": vec![vec![json!({}); 500]; 400]}),
            "200001 JSON objects",
        ),
        (
            spec("web", json!({"Replicated": {"Replicas": 1_000_000}})),
            "the limit is 100000",
        ),
        (with_ports, "251000 ports and per-task volumes"),
    ] {
        refused(server.post("/services/create", body).await, words);
    }
    assert!(fake.state().writes.is_empty());
    let braces = with(json!({"Image": "a", "Args": vec!["\"{".repeat(60_000); 4]}));
    server.post("/services/create", braces).await.expect(201);
}

/// Changes `web` as an older version could have stored it.
fn store(fake: &Fake, change: impl FnOnce(&mut ServiceSpec)) {
    let mut state = fake.state();
    change(Arc::make_mut(
        &mut Arc::make_mut(&mut state.services[0]).spec,
    ));
}

fn prefer(spec: &mut ServiceSpec, count: usize) {
    Arc::make_mut(&mut spec.task).placement = Some(Placement {
        preferences: vec!["node.labels.a".into(); count],
        ..Placement::default()
    });
}

/// Updates `web` as Docker's client does: it reads the spec, changes it, and posts all of it.
async fn update(server: &Server, query: &str, change: impl FnOnce(&mut Value)) -> TestResponse {
    let mut service = server.get("/services/web").await.expect(200).json();
    change(&mut service["Spec"]);
    let version = &service["Version"]["Index"];
    let path = format!("/services/web/update?version={version}{query}");
    server.post(&path, service["Spec"].take()).await
}

#[tokio::test]
async fn a_stored_service_above_the_limits_takes_updates_but_does_not_grow() {
    let (server, fake) = start();
    server.create("web").await;
    store(&fake, |spec| {
        prefer(spec, 100);
        spec.labels.insert("large".into(), "x".repeat(600_000));
    });
    let preferences = |count: usize| {
        let one = json!({"Spread": {"SpreadDescriptor": "node.labels.b"}});
        move |spec: &mut Value| {
            spec["TaskTemplate"]["Placement"]["Preferences"] = vec![one; count].into()
        }
    };
    let scale = |spec: &mut Value| spec["Mode"]["Replicated"]["Replicas"] = 10.into();
    update(&server, "", scale).await.expect(200);
    let others = |spec: &mut Value| {
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = "busybox:longer".into();
        spec["Labels"]["new"] = "label".into();
    };
    update(&server, "", others).await.expect(200);
    update(&server, "&rollback=previous", |_| {})
        .await
        .expect(200);
    refused(update(&server, "", preferences(101)).await, "101 entries");
    let changed = |spec: &mut Value| spec["Labels"]["large"] = "y".repeat(600_000).into();
    refused(
        update(&server, "", changed).await,
        "Labels.large has a value",
    );
    let grown = |spec: &mut Value| {
        spec["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["x".repeat(100_000)]);
    };
    refused(update(&server, "", grown).await, "the service's spec has");
    update(&server, "", preferences(99)).await.expect(200);
    // Old clients roll back by posting the previous spec.
    update(&server, "", preferences(100)).await.expect(200);
}

#[tokio::test]
async fn a_stored_node_or_cluster_above_the_limits_takes_updates() {
    let (server, fake) = start();
    let large = || ("large".to_owned(), "x".repeat(300_000));
    {
        let mut state = fake.state();
        Arc::make_mut(&mut state.nodes[1].node)
            .spec
            .labels
            .extend([large()]);
        let cluster = state.cluster.as_mut().expect("a cluster");
        Arc::make_mut(cluster).spec.labels.extend([large()]);
    }
    for path in ["/nodes/n2", "/swarm"] {
        let mut object = server.get(path).await.expect(200).json();
        object["Spec"]["Labels"]["new"] = "label".into();
        let path = format!("{path}/update?version={}", object["Version"]["Index"]);
        server.post(&path, object["Spec"].take()).await.expect(200);
    }
}

#[tokio::test]
async fn a_service_that_is_held_back_is_named_until_it_is_corrected() {
    let (server, fake) = start();
    server.create("web").await;
    server.create("other").await;
    fake.state().diagnosis = Some(Default::default());
    store(&fake, |spec| prefer(spec, 15_000));
    let service = server.get("/services/web").await.json();
    let why = json!({"What": "placement preferences", "Count": 15_000, "Limit": 1024});
    assert_eq!(service["Starling"]["HeldBack"], why);
    let findings = server.get("/swarm/doctor").await.json()["Findings"].take();
    assert_eq!(findings.as_array().map(Vec::len), Some(1), "{findings}");
    assert_eq!(findings[0]["Check"], "limits");
    assert!(
        server
            .get("/info")
            .await
            .text()
            .contains("service web is held back")
    );
    let correct = |spec: &mut Value| spec["TaskTemplate"]["Placement"] = json!({});
    update(&server, "", correct).await.expect(200);
    assert!(!server.get("/info").await.text().contains("held back"));
}

#[tokio::test]
async fn stored_log_options_above_the_limits_may_stay_but_not_change() {
    let (server, fake) = start();
    server.create("web").await;
    store(&fake, |spec| {
        Arc::make_mut(&mut spec.task).log_driver = Some(model::Driver {
            name: "json-file".into(),
            options: [("env-regex".to_owned(), "a".repeat(5000))].into(),
        });
    });
    let scale = |spec: &mut Value| spec["Mode"]["Replicated"]["Replicas"] = 0.into();
    update(&server, "", scale).await.expect(200);
    let changed = |spec: &mut Value| {
        spec["TaskTemplate"]["LogDriver"]["Options"]["env-regex"] = "b".repeat(5000).into();
    };
    refused(update(&server, "", changed).await, "longer than");
}
