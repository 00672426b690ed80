//! The values beside messages, by which clients decide.

use crate::{spec, start};
use serde_json::json;

#[tokio::test]
async fn a_refused_log_driver_names_its_field() {
    let (server, _) = start();
    let tls = json!({"Name": "syslog", "Options": {"syslog-address": "tcp+tls://127.0.0.1:1"}});
    for (driver, field) in [
        (json!({"Name": "splunk"}), "TaskTemplate.LogDriver"),
        (tls, "TaskTemplate.LogDriver.Options"),
    ] {
        let mut body = spec("web", json!({}));
        body["TaskTemplate"]["LogDriver"] = driver;
        let refused = server.post("/services/create", body).await.expect(501);
        assert_eq!(refused.json()["field"], field);
    }
}

#[tokio::test]
async fn a_network_whose_name_is_taken_has_a_code() {
    let (server, _) = start();
    let network = |driver: &str| json!({"Name": "front", "Driver": driver});
    let path = "/networks/create";
    server.post(path, network("overlay")).await.expect(201);
    let refused = server.post(path, network("bridge")).await.expect(409);
    let message = "network with name front already exists";
    assert_eq!(
        refused.json(),
        json!({"message": message, "code": "already-exists"})
    );
}

#[tokio::test]
async fn the_warning_about_a_pinned_image_is_marked() {
    let (server, _) = start();
    let import = "/images/create?fromSrc=-&repo=busybox&tag=1";
    let empty_tar = Some("\0".repeat(1024));
    let imported = server.send("POST", import, &[], empty_tar).await;
    let progress = imported.expect(200).text();
    assert!(progress.contains("sha256:"), "{progress}");

    let path = "/services/create?resolveImage=true";
    let created = server.post(path, spec("web", json!({}))).await;
    let created = created.expect(201).json();
    let (note, warnings) = (&created["ImageNote"], created["Warnings"].as_array());
    assert_eq!(note["Reason"], "pinned", "{created}");
    assert!(warnings.expect("warnings").contains(&note["Message"]));
}
