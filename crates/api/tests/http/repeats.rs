//! Requests with an ID.

use crate::{spec, start};
use api_types::managers::REQUEST_ID;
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
