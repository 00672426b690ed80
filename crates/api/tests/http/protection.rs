//! Only clients that know `--protect` end the protection of a stack.

use crate::client::{Server, TestResponse};
use crate::start;
use serde_json::{Value, json};

const OTHERS: [&str; 3] = ["Docker-Client/26.1.5 (linux)", "starling/0.6.0", "curl/8"];
const OURS: [&str; 3] = ["starling/0.7.0", "starling/0.10.1", "starling/1.0.0"];
const PROTECTION: [&str; 3] = [
    "starling.stack.protect",
    "starling.standby",
    "starling.backup",
];

fn protected(name: &str) -> Value {
    let mounts = json!([
        {"Type": "volume", "Source": "shop_dir.data", "Target": "/data"},
        {"Type": "volume", "Source": "shop_named", "Target": "/named"},
    ]);
    json!({
        "Name": name,
        "Labels": {
            "com.docker.stack.namespace": "shop",
            "com.docker.stack.image": "busybox:1",
            "starling.stack.protect": "true",
            "starling.standby": "every=1m",
            "starling.backup": "every=1h",
        },
        "TaskTemplate": {"ContainerSpec": {"Image": "busybox:1", "Mounts": mounts}},
    })
}

fn without(mut spec: Value, keys: &[&str]) -> Value {
    let labels = spec["Labels"].as_object_mut().unwrap();
    labels.retain(|key, _| !keys.contains(&key.as_str()));
    spec
}

fn with_mounts(mounts: Value) -> Value {
    let mut spec = protected("shop_db");
    spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts;
    spec
}

async fn post(server: &Server, agent: &str, path: &str, body: &Value) -> TestResponse {
    let (headers, body) = ([("User-Agent", agent)], Some(body.to_string()));
    server.send("POST", path, &headers, body).await
}

#[tokio::test]
async fn other_clients_drop_no_part_of_the_protection() {
    let (server, fake) = start();
    (server.post("/services/create", protected("shop_db")).await).expect(201);
    let version = fake.service("shop_db").meta.version;
    let update = format!("/services/shop_db/update?version={version}");
    let tried = format!("{update}&dryRun=1");
    let mut switched_off = protected("shop_db");
    switched_off["Labels"][PROTECTION[0]] = "false".into();
    let mut dropping = Vec::from(PROTECTION.map(|it| without(protected("shop_db"), &[it])));
    dropping.extend([
        switched_off,
        with_mounts(json!([{"Type": "volume", "Target": "/data"}])),
        with_mounts(json!([{"Type": "bind", "Source": "/ann/data", "Target": "/data/"}])),
    ]);
    for spec in &dropping {
        let deploy = json!({"Services": [{"Version": version, "Spec": spec}]});
        for agent in OTHERS {
            for (path, body) in [
                (&*update, spec),
                (&tried, spec),
                ("/stacks/shop/deploy", &deploy),
            ] {
                let refusal = post(&server, agent, path, body).await.expect(400);
                assert!(refusal.message().contains("'starling stack deploy shop'"));
            }
        }
        for agent in OURS {
            post(&server, agent, &tried, spec).await.expect(200);
        }
    }
    assert_eq!(fake.state().writes.len(), 1);
    let unmounted = with_mounts(json!([]));
    for spec in [without(unmounted.clone(), &PROTECTION[1..]), unmounted] {
        post(&server, OTHERS[0], &tried, &spec).await.expect(200);
    }
}

#[tokio::test]
async fn other_clients_deploy_no_new_service_into_a_protected_stack() {
    let (server, _fake) = start();
    let create = async |agent, spec: &Value| post(&server, agent, "/services/create", spec).await;
    let plain = |name| without(protected(name), &PROTECTION);
    create(OTHERS[0], &plain("shop_first")).await.expect(201);
    create(OTHERS[0], &protected("shop_db")).await.expect(201);
    create(OTHERS[0], &plain("shop_new")).await.expect(400);
    create(OURS[0], &plain("shop_new")).await.expect(201);
    let by_hand = without(plain("shop_tool"), &["com.docker.stack.image"]);
    create(OTHERS[0], &by_hand).await.expect(201);
}

#[tokio::test]
async fn other_clients_write_what_drops_nothing() {
    let (server, fake) = start();
    let create = async |spec: &Value| post(&server, OTHERS[0], "/services/create", spec).await;
    for name in ["shop_first", "shop_second"] {
        let plain = without(protected(name), &PROTECTION);
        create(&plain).await.expect(201);
    }
    let mounts = json!([
        {"Type": "volume", "Source": "shop_named", "Target": "/named"},
        {"Type": "bind", "Source": "/etc/ssl", "Target": "/ssl"},
    ]);
    let spec = without(with_mounts(mounts), &["starling.standby"]);
    create(&spec).await.expect(201);
    create(&protected("shop_web")).await.expect(201);
    let version = fake.service("shop_db").meta.version;
    let update = format!("/services/shop_db/update?version={version}");
    post(&server, OTHERS[0], &update, &spec).await.expect(200);
}

#[tokio::test]
async fn other_clients_drop_no_setting_of_a_protected_stack() {
    for (key, value) in [
        ("starling.stack.host", "shared"),
        ("starling.stack.hostname", "mq"),
        ("starling.stack.writable", "[]"),
    ] {
        let (server, fake) = start();
        let mut spec = protected("shop_db");
        spec["Labels"][key] = value.into();
        server.post("/services/create", spec).await.expect(201);
        let version = fake.service("shop_db").meta.version;
        let update = format!("/services/shop_db/update?version={version}");
        let refusal = post(&server, OTHERS[1], &update, &protected("shop_db")).await;
        assert!(refusal.expect(400).message().contains(key));
        (post(&server, OURS[0], &update, &protected("shop_db")).await).expect(200);
    }
}
