//! `/events`: retained events by time and by index, with Docker's attributes.

use crate::fake::NOW;
use crate::{Fake, start_with_events};
use api::events::{TaskChange, event, of_leader, of_node, of_secret_or_config, of_service};
use model::TaskState;
use model::service::{UpdateState, UpdateStatus};
use serde_json::{Value, json};
use std::sync::Arc;

fn lines(text: &str) -> Vec<Value> {
    text.lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect()
}

/// Produces the events of a service that is scaled, updated and removed, and of one of its tasks.
async fn produce_events(server: &crate::Server, fake: &Fake, hub: &api::events::EventHub) {
    server.create("web").await;
    let old = fake.service("web");
    let mut new = (*old).clone();
    let changed = Arc::make_mut(&mut new.spec);
    changed.mode = model::Mode::Replicated { replicas: Some(3) };
    Arc::make_mut(&mut changed.task).container.image = "busybox:2".into();
    new.meta.version += 1;
    new.update_status = Some(UpdateStatus {
        state: UpdateState::RollbackStarted,
        started_at: None,
        completed_at: None,
        message: String::new(),
        reason: None,
        total_slots: 0,
        failures: 0,
        replaced_at: None,
        progressed_at: None,
    });
    fake.run_task("t1", "web");
    let task = fake.state().tasks[0].task.clone();
    hub.begin_after(9);
    hub.publish_task(TaskChange::new(None, Some(&task), (11, NOW + 1), None).expect("a change"));
    let all = [
        of_service(None, Some(&old), 10, NOW),
        of_service(Some(&old), Some(&new), 12, NOW + 2),
        of_service(Some(&new), Some(&new), 13, NOW + 3),
        of_service(Some(&new), None, 14, NOW + 4),
    ];
    all.into_iter()
        .flatten()
        .for_each(|event| hub.publish(event));
    hub.publish(event(
        "container",
        "health_status: healthy",
        "c1",
        Default::default(),
        "local",
        NOW + 5,
    ));
}

#[tokio::test]
async fn event_attributes_match_docker() {
    let (server, fake, hub) = start_with_events();
    produce_events(&server, &fake, &hub).await;
    let until = NOW / 1_000_000_000;
    let all = server
        .get(&format!("/events?since={until}&until={}", until + 1))
        .await;
    // `until` is one second in the future, so the retained events come first.
    let all = lines(&all.expect(200).text());
    let received: Vec<_> = all
        .iter()
        .map(|e| format!("{} {}", e["Type"], e["Action"]).replace('"', ""))
        .collect();
    assert_eq!(
        received,
        [
            "service create",
            "service update",
            "service remove",
            "container health_status: healthy"
        ]
    );
    assert_eq!(
        all[1],
        json!({
            "Type": "service",
            "Action": "update",
            "Actor": {"ID": "service1", "Attributes": {
                "name": "web",
                "replicas.old": "1", "replicas.new": "3",
                "image.old": "busybox:1", "image.new": "busybox:2",
                "updatestate.new": "rollback_started",
            }},
            "scope": "swarm",
            "time": NOW / 1_000_000_000,
            "timeNano": NOW + 2,
            "Starling": {"Index": 12},
        })
    );
    assert!(all[3].get("Starling").is_none());
}

#[tokio::test]
async fn new_events_are_streamed_as_they_occur() {
    let (server, fake, hub) = start_with_events();
    server.create("web").await;
    fake.run_task("t1", "web");
    let (service, task) = (fake.service("web"), fake.state().tasks[0].task.clone());
    let read = server.get("/events?until=1700000001");
    let publish = async {
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        hub.publish_task(TaskChange::new(None, Some(&task), (1, NOW), None).expect("a change"));
        hub.publish(of_service(None, Some(&service), 2, NOW).expect("an event"));
    };
    let (response, ()) = tokio::join!(read, publish);
    let received = lines(&response.expect(200).text());
    assert_eq!(received.len(), 1);
    assert_eq!(received[0]["Starling"]["Index"], 2);
}

#[tokio::test]
async fn readers_resume_by_index() {
    let (server, fake, hub) = start_with_events();
    produce_events(&server, &fake, &hub).await;
    let until = NOW / 1_000_000_000;
    let read = async |query: &str| {
        server
            .get(&format!("/events?until={until}.000000009&{query}"))
            .await
    };
    let indexes = async |query: &str| -> Vec<u64> {
        let events = lines(&read(query).await.expect(200).text());
        events
            .iter()
            .map(|e| e["Starling"]["Index"].as_u64().unwrap_or(0))
            .collect()
    };
    assert_eq!(indexes("sinceIndex=9").await, [10, 12, 14]);
    assert_eq!(indexes("sinceIndex=12").await, [14]);
    assert_eq!(
        indexes(r#"sinceIndex=10&filters={"type":["task","service"]}"#).await,
        [11, 12, 14]
    );
    assert_eq!(indexes(r#"filters={"type":["task"]}"#).await, [11]);
    assert_eq!(indexes(r#"filters={"event":["update"]}"#).await, [12]);
    assert_eq!(
        indexes(r#"filters={"service":["we"],"event":["remove"]}"#).await,
        [14],
        "names match by prefix"
    );
    assert_eq!(indexes(r#"filters={"event":["health_status"]}"#).await, [0]);
    assert_eq!(indexes(r#"filters={"scope":["local"]}"#).await, [0]);
    let gone = read("sinceIndex=3").await.expect(410);
    assert!(
        gone.message().contains("from index 10 on") && gone.message().contains("sinceIndex=9"),
        "{}",
        gone.message()
    );
    read("sinceIndex=x").await.expect(400);
    read("sinceIndex=9&since=1").await.expect(400);
    server.get("/events?since=2&until=1").await.expect(400);
    let unknown = r#"sinceIndex=9&filters={"colour":["red"]}"#;
    assert_eq!(indexes(unknown).await, [10, 12, 14]);
}

#[tokio::test]
async fn tasks_nodes_secrets_and_configs() {
    let (server, fake, _) = start_with_events();
    server
        .post("/secrets/create", json!({"Name": "s", "Data": "aGk="}))
        .await
        .expect(201);
    let secret = fake.state().secrets_and_configs[0].clone();
    let created = of_secret_or_config(None, Some(&secret), 1, NOW).expect("an event");
    assert_eq!(
        (created.kind.as_str(), created.action.as_str()),
        ("secret", "create")
    );
    assert_eq!(created.actor.attributes["name"], "s");
    let old = fake.state().nodes[0].node.clone();
    let leader_attributes = of_leader(&old, true, NOW).actor.attributes;
    assert_eq!(
        (
            leader_attributes["leader.old"].as_str(),
            leader_attributes["leader.new"].as_str()
        ),
        ("false", "true")
    );
    let mut new = (*old).clone();
    assert_eq!(of_node(Some(&old), Some(&new), 1, NOW), None);
    new.spec.role = model::Role::Worker;
    new.spec.availability = model::Availability::Drain;
    new.status.state = model::NodeState::Down;
    let changed = of_node(Some(&old), Some(&new), 1, NOW)
        .expect("an event")
        .actor
        .attributes;
    for (name, text) in [
        ("name", "alpha"),
        ("role.old", "manager"),
        ("role.new", "worker"),
        ("availability.new", "drain"),
        ("state.old", "ready"),
        ("state.new", "down"),
    ] {
        assert_eq!(changed.get(name).map(String::as_str), Some(text), "{name}");
    }
    server.create("web").await;
    fake.run_task("t1", "web");
    let old = fake.state().tasks[0].task.clone();
    let mut new = (*old).clone();
    let event = |new: &model::Task| {
        let new = Arc::new(new.clone());
        TaskChange::new(Some(&old), Some(&new), (1, NOW), None).map(|change| change.event())
    };
    assert_eq!(event(&new), None);
    new.status.error = "no suitable node".into();
    let explained = event(&new).expect("an event");
    assert_eq!(explained.actor.attributes["error"], "no suitable node");
    new.status.state = TaskState::Failed;
    let changed = event(&new).expect("an event");
    assert_eq!(changed.actor.attributes["state.old"], "running");
    assert_eq!(changed.actor.attributes["state.new"], "failed");
}
