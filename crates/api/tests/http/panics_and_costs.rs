//! No request costs more than itself.

use crate::start;
use serde_json::json;

#[tokio::test]
async fn a_panic_fails_only_its_request() {
    let (server, fake) = start();
    fake.state().panics = true;
    let message = server.get("/volumes").await.expect(500).message();
    assert!(
        message.starts_with("internal error") && !message.contains("hunter2"),
        "{message}"
    );
    fake.state().panics = false;
    server.get("/volumes").await.expect(200);
}

#[tokio::test]
async fn costly_filters_are_refused() {
    let (server, _) = start();
    let filter = |name: &str, count: u32, prefix: &str| {
        let values = Vec::from_iter((0..count).map(|n| format!("{prefix}{n}")));
        json!({name: values}).to_string()
    };
    for (list, filter, why) in [
        ("services", filter("name", 3000, ""), "3000 values"),
        ("networks", filter("name", 1500, "a.b.c"), "bytes in all"),
        ("networks", filter("id", 1500, "a.b.c"), "bytes in all"),
        ("volumes", filter("name", 1500, "a.b.c"), "bytes in all"),
        (
            "images/json",
            filter("reference", 1500, "a*b*c"),
            "bytes in all",
        ),
    ] {
        let response = server.get(&format!("/{list}?filters={filter}")).await;
        let message = response.expect(400).message();
        assert!(message.contains(why), "{list}: {message}");
    }
    let found = server.get(r#"/networks?filters={"name":["h.st"]}"#).await;
    assert_eq!(found.expect(200).json()[0]["Name"], "host");
}

#[tokio::test]
async fn costly_templates_are_refused_before_anything_is_written() {
    use base64::Engine;
    let (server, fake) = start();
    let text = r#"{{$a := printf "%9999s" ""}}"#.to_owned() + &"{{$a = print $a $a}}".repeat(20);
    let data = base64::engine::general_purpose::STANDARD.encode(&text);
    let file = json!({"Name": "a", "Data": data, "Templating": {"Name": "golang"}});
    let service = |task| json!({"Name": "a", "TaskTemplate": task});
    let env = json!({"ContainerSpec": {"Image": "a", "Env": [format!("A={text}")]}});
    let tag = json!({"ContainerSpec": {"Image": "a"}, "LogDriver": {"Name": "local", "Options": {"tag": text}}});
    for (kind, spec) in [
        ("configs", file.clone()),
        ("secrets", file),
        ("services", service(env)),
        ("services", service(tag)),
    ] {
        let response = server.post(&format!("/{kind}/create"), spec).await;
        let message = response.expect(400).message();
        assert!(message.contains("bytes for values"), "{kind}: {message}");
    }
    assert!(fake.state().writes.is_empty());
}
