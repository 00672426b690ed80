//! Requests with an ID.

use crate::client::Server;
use crate::{fake, spec, start};
use api_types::managers::{REPEAT_AFTER, REQUEST_ID};
use serde_json::json;

const ID: [(&str, &str); 1] = [(REQUEST_ID, "0123456789abcdef0123456789abcdef")];

#[tokio::test]
async fn a_repeat_gets_the_first_answer_and_changes_nothing() {
    let (server, fake) = start();
    let web = || Some(spec("web", json!({})).to_string());
    server
        .send("POST", "/services/create", &[(REQUEST_ID, "1")], web())
        .await
        .expect(400);
    let create = || server.send("POST", "/services/create", &ID, web());
    assert_eq!(
        create().await.expect(201).json(),
        create().await.expect(201).json()
    );
    let version = server.get("/services/web").await.json()["Version"]["Index"].clone();
    let update = format!("/services/web/update?version={version}");
    for _ in 0..2 {
        server.send("POST", &update, &ID, web()).await.expect(200);
    }
    for _ in 0..2 {
        server
            .send("DELETE", "/services/web", &ID, None)
            .await
            .expect(200);
        // The fake only records a removal.
        fake.state().services.clear();
    }
    server.delete("/services/web").await.expect(404);
    server.create("web").await;
    server
        .send("DELETE", "/services/web", &ID, None)
        .await
        .expect(200);
    assert_eq!(
        fake.state().writes.len(),
        4,
        "two creations, an update and a removal"
    );
}

#[tokio::test]
async fn a_repeat_whose_first_attempt_may_be_forgotten_changes_nothing() {
    let (server, fake) = start();
    let headers = [ID[0], (REPEAT_AFTER, "00000000000000000000000000000000")];
    let web = Some(spec("web", json!({})).to_string());
    let answer = server.send("POST", "/services/create", &headers, web).await;
    assert!(
        answer
            .text()
            .contains(&model::control::ControlError::forgotten().to_string())
    );
    assert!(fake.state().writes.is_empty());
}

#[tokio::test]
async fn a_request_with_several_writes_does_not_run_again() {
    let (server, fake) = start();
    for (name, status) in [("a", 200), ("b", 409)] {
        let network = json!({"Name": name, "Driver": "overlay"});
        server.post("/networks/create", network).await.expect(201);
        server
            .send("POST", "/networks/prune", &ID, None)
            .await
            .expect(status);
    }
    assert!(fake.state().networks.iter().any(|it| it.spec.name == "b"));
}

#[tokio::test]
async fn no_user_suppresses_the_write_of_another() {
    let directory = || tempfile::tempdir().expect("a directory");
    let images = directory();
    let (mut api, fake) = fake::api(images.path());
    for name in ["ann", "bob"] {
        api.actor = model::Actor {
            name: name.into(),
            ..model::Actor::root()
        }
        .into();
        let server = Server::start(api.clone(), directory());
        let body = Some(spec(name, json!({})).to_string());
        server
            .send("POST", "/services/create", &ID, body)
            .await
            .expect(201);
    }
    assert_eq!(fake.state().services.len(), 2);
}
