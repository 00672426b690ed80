//! `/audit`, and the records of requests.

use crate::start;
use model::control::Write;
use serde_json::json;

#[tokio::test]
async fn the_host_records_writes_without_their_contents() {
    let (server, _fake) = start();
    let secret = json!({"Name": "key", "Data": "aHVudGVyMg=="});
    server.post("/secrets/create", secret).await.expect(201);
    server.get("/secrets").await.expect(200);
    server.delete("/volumes/a%0Ab").await.expect(404);
    let list = server.get("/audit?scope=local").await.expect(200);
    assert!(!list.text().contains("aHVudGVyMg"), "{}", list.text());
    let list = list.json();
    let records = list["Records"].as_array().expect("a list").iter();
    assert_eq!(
        Vec::from_iter(records.map(|it| json!([it["User"], it["Action"], it["Object"]]))),
        [
            json!(["root", "secret.create", null]),
            json!(["root", "volume.remove", "a?b"])
        ]
    );
    for filter in ["user=ann", "until=1", "since=9000000000"] {
        let list = server.get(&format!("/audit?scope=local&{filter}")).await;
        assert_eq!(list.json()["Records"], json!([]), "{filter}");
    }
    server.get("/audit?scope=all").await.expect(400);
    server.get("/audit?since=yesterday").await.expect(400);
}

#[tokio::test]
async fn reading_the_unlock_key_is_recorded_in_the_cluster() {
    let (server, fake) = start();
    server.get("/swarm/unlockkey").await.expect(200);
    let (action, object) = ("swarm.unlock_key".into(), String::new());
    assert_eq!(fake.last_write(), Write::Record { action, object });
}
