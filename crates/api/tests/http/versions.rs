//! API versions: the fields of services, networks and events in each.

use crate::fake::NOW;
use crate::{Fake, Server, spec, start, start_with_events};
use model::task::Swap;
use serde_json::{Value, json};

async fn read(server: &Server, version: &str) -> Value {
    let response = server.get(&format!("{version}/services/web")).await;
    response.expect(200).json()["Spec"].take()
}

async fn update(server: &Server, fake: &Fake, version: &str, spec: Value) {
    let index = fake.service("web").meta.version;
    let path = format!("{version}/services/web/update?version={index}");
    server.post(&path, spec).await.expect(200);
}

#[tokio::test]
async fn older_clients_neither_see_nor_lose_the_swap_settings() {
    let (server, fake) = start();
    let limits = json!({"Limits": {"MemoryBytes": 8 << 20}});
    let all = json!({"Limits": limits["Limits"], "SwapBytes": 0, "MemorySwappiness": 5});
    let mut new = spec("web", json!({}));
    new["TaskTemplate"]["Resources"] = all.clone();
    server
        .post("/v1.52/services/create", new.clone())
        .await
        .expect(201);
    fake.run_task("t1", "web");
    for (version, expected) in [("", &all), ("/v1.52", &all), ("/v1.51", &limits)] {
        let spec = read(&server, version).await;
        assert_eq!(spec["TaskTemplate"]["Resources"], *expected, "{version}");
        let tasks = server.get(&format!("{version}/tasks")).await.json();
        assert_eq!(tasks[0]["Spec"]["Resources"], *expected, "{version}");
    }

    let swap = || fake.service("web").spec.task.swap();
    let (before, old) = (swap(), read(&server, "/v1.50").await);
    for version in ["", "/v1.24", "/v1.50"] {
        update(&server, &fake, version, old.clone()).await;
        assert_eq!(swap(), before, "{version}");
    }
    update(&server, &fake, "/v1.50", spec("web", json!({}))).await;
    assert_eq!((swap().bytes, swap().swappiness), (None, Some(5)));
    update(&server, &fake, "/v1.52", new).await;
    assert_eq!(swap(), before);
    update(&server, &fake, "/v1.52", old).await;
    assert_eq!(swap(), Swap::default());
}

#[tokio::test]
async fn networks_are_in_the_service_spec_before_1_44() {
    let (server, fake) = start();
    let on = |network: &str| json!([{"Target": network}]);
    let mut new = spec("web", json!({}));
    new["Networks"] = on("a");
    server.post("/v1.24/services/create", new).await.expect(201);
    assert_eq!(read(&server, "/v1.44").await.get("Networks"), None);

    // Whichever list the client changes applies.
    for (list, networks) in [
        ("/Networks", on("b")),
        ("/TaskTemplate/Networks", on("c")),
        ("/TaskTemplate/Networks", json!([])),
    ] {
        let mut spec = read(&server, "/v1.43").await;
        assert_eq!(spec["Networks"], spec["TaskTemplate"]["Networks"]);
        *spec.pointer_mut(list).expect("both lists") = networks.clone();
        update(&server, &fake, "/v1.43", spec).await;
        let stored = fake.service("web").spec.task.networks.clone();
        let stored = stored.iter().map(|it| json!({"Target": it.target}));
        assert_eq!(Value::from_iter(stored), networks, "{list}");
    }
}

#[tokio::test]
async fn events_have_the_form_that_was_asked_for() {
    let (server, _, hub) = start_with_events();
    for kind in ["image", "container"] {
        let attributes = Default::default();
        hub.publish(api::events::event(
            kind, "create", "x", attributes, "local", NOW,
        ));
    }
    let get = async |version: &str, accept: &str| {
        let path = format!("{version}/events?since=1&until={}", NOW / 1_000_000_000);
        server.send("GET", &path, &[("Accept", accept)], None).await
    };
    for (version, events, with_status) in [("/v1.45", 1, 1), ("/v1.51", 2, 2), ("/v1.52", 2, 2)] {
        let text = get(version, "*/*").await.text();
        let counted = (text.lines().count(), text.matches("\"status\"").count());
        assert_eq!(counted, (events, with_status), "{version}: {text}");
    }
    let (lines, sequence) = ("application/x-ndjson", "application/json-seq");
    for (accept, chosen) in [
        ("text/html, */*", "application/json"),
        ("application/x-ndjson, application/json-seq", lines),
        ("application/x-ndjson;q=0.5, application/json-seq", sequence),
    ] {
        let response = get("/v1.52", accept).await;
        assert_eq!(response.content_type, chosen);
        let separators = response.text().matches("\x1e{").count();
        assert_eq!(separators, if chosen == sequence { 2 } else { 0 });
    }
}
