//! When images are pulled, and with which credentials.

use crate::Host;
use crate::support::IMAGE;
use crate::tasks::{prepare_among, prepare_with, task};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use executor::{OtherNodes, SecretsAndConfigs};
use futures_util::future::BoxFuture;
use images::ImageId;
use model::assignment::AssignedTask;
use model::image::ImagePin;
use model::service::RegistryAuth;
use std::sync::{Arc, Mutex};
use test_support::in_time;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

type Fetched = Result<Option<ImageId>, executor::NotSent>;

/// Other nodes that record each request, and always give the same answer.
pub(crate) struct Nodes {
    answer: Fetched,
    asked: Mutex<Vec<String>>,
}

impl Nodes {
    pub(crate) fn answering(answer: Fetched) -> Nodes {
        let asked = Mutex::default();
        Nodes { answer, asked }
    }

    fn asked(&self) -> Vec<String> {
        self.asked.lock().unwrap().clone()
    }

    /// Prepares the task, and returns the name and the ID of its container's image.
    async fn prepare(&self, host: &Host, task: &AssignedTask) -> Result<(String, String), String> {
        let none = SecretsAndConfigs::new();
        let prepared = prepare_among(host.tasks(), task, &none, self);
        let prepared = in_time("the preparation", prepared).await;
        prepared.map_err(|error| error.message)?;
        let view = host.tasks().find(&task.id).unwrap();
        Ok((
            view.record.config.image.clone(),
            view.record.image_id.clone(),
        ))
    }
}

impl OtherNodes for Nodes {
    fn fetch<'a>(&'a self, image: &'a str, _: &'a agent::ProgressFn) -> BoxFuture<'a, Fetched> {
        self.asked.lock().unwrap().push(image.into());
        Box::pin(std::future::ready(self.answer.clone()))
    }
}

/// A registry that rejects and records every request.
async fn registry() -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let received = Arc::new(Mutex::new(Vec::new()));
    let requests = Arc::clone(&received);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 8192];
            let length = stream.read(&mut request).await.unwrap_or(0);
            let text = String::from_utf8_lossy(&request[..length]).into_owned();
            requests.lock().unwrap().push(text);
            let body =
                r#"{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}"#;
            let answer = format!(
                "HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"test\"\r\n\
                 Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
                body.len()
            );
            // The client may have disconnected.
            let _ = stream.write_all(answer.as_bytes()).await;
        }
    });
    (addr, received)
}

async fn online() -> Host {
    let mut host = Host::new().await;
    host.close();
    host.engine_host.offline = false;
    host.open().await;
    host
}

#[tokio::test]
async fn credentials_are_sent_and_a_refusal_is_reported() {
    let host = online().await;
    let (addr, received) = registry().await;
    let mut task = task("t1", &format!("{addr}/private:1"), "true");
    let json = r#"{"username":"me","password":"hunter2"}"#;
    task.registry_auth = Some(RegistryAuth(BASE64_STANDARD.encode(json)));
    let none = SecretsAndConfigs::new();
    let prepared = prepare_with(host.tasks(), &task, &none);
    let error = in_time("a refusal", prepared).await.unwrap_err();
    assert!(error.permanent);
    let text = error.message.to_ascii_lowercase();
    let reason = [
        "401",
        "unauthorized",
        "authentication",
        "denied",
        "not authorized",
    ];
    assert!(reason.iter().any(|word| text.contains(word)), "{text}");
    assert!(!text.contains("hunter2"), "{text}");
    let basic = format!("Basic {}", BASE64_STANDARD.encode("me:hunter2")).to_ascii_lowercase();
    let received = received.lock().unwrap().clone();
    let sent = received
        .iter()
        .any(|request| request.to_ascii_lowercase().contains(&basic));
    assert!(sent, "{received:?}");
    // Malformed credentials are reported but not printed.
    task.id = "t2".into();
    task.registry_auth = Some(RegistryAuth("hunter2".into()));
    let error = prepare_with(host.tasks(), &task, &SecretsAndConfigs::new())
        .await
        .unwrap_err();
    assert!(error.message.contains("credentials"), "{error}");
    assert!(!error.message.contains("hunter2"), "{error}");
}

#[tokio::test]
async fn a_tag_is_pulled_once_per_spec() {
    let host = online().await;
    let (addr, received) = registry().await;
    let name = format!("{addr}/here:1");
    host.engine().images().tag(IMAGE, &name).unwrap();
    let count = || received.lock().unwrap().len();
    let prepare = async |id: &str, script: &str| {
        let task = task(id, &name, script);
        let none = SecretsAndConfigs::new();
        let prepared = prepare_with(host.tasks(), &task, &none);
        in_time("the preparation", prepared)
            .await
            .expect("the local image is used");
    };
    prepare("t1", "true").await;
    let once = count();
    assert!(once > 0);
    prepare("t2", "true").await;
    assert_eq!(count(), once, "another task of the same spec");
    prepare("t3", "exit 0").await;
    assert!(count() > once, "an update pulls again");
}

#[tokio::test]
async fn another_image_of_its_name_replaces_a_pinned_one_only_behind_a_closed_port() {
    let host = online().await;
    let (addr, received) = registry().await;
    let name = format!("{addr}/built:1");
    let pinned = |task_id: &str, id: &str| {
        let mut task = task(task_id, &name, "true");
        Arc::make_mut(&mut task.spec).image_pin = Some(ImagePin {
            id: id.into(),
            ..ImagePin::default()
        });
        task
    };
    let failing = |is_port_closed| {
        Nodes::answering(Err(executor::NotSent {
            text: "w1 is unreachable".into(),
            is_port_closed,
        }))
    };
    let nodes = failing(false);
    let local = host
        .engine()
        .images()
        .inspect(IMAGE)
        .unwrap()
        .id
        .to_string();
    let made = nodes.prepare(&host, &pinned("t1", &local)).await;
    assert_eq!(made, Ok((name.clone(), local.clone())));
    assert!(nodes.asked().is_empty() && received.lock().unwrap().is_empty());

    host.engine().images().tag(IMAGE, &name).unwrap();
    let other = format!("sha256:{}", "1".repeat(64));
    let error = nodes.prepare(&host, &pinned("t2", &other)).await;
    let error = error.unwrap_err();
    assert!(error.contains("w1 is unreachable"), "{error}");
    assert!(error.contains("starling.image.share=false"), "{error}");
    assert_eq!(nodes.asked(), [other.as_str()]);
    assert!(!received.lock().unwrap().is_empty(), "the registry is last");

    let made = failing(true).prepare(&host, &pinned("t3", &other)).await;
    assert_eq!(made, Ok((name.clone(), local)));
    let not_asked = failing(true);
    assert_eq!(not_asked.prepare(&host, &pinned("t4", &other)).await, made);
    assert!(not_asked.asked().is_empty());
}

#[tokio::test]
async fn nodes_replace_a_registry_that_is_out_but_not_one_that_refuses() {
    let host = online().await;
    let id = host.engine().images().inspect(IMAGE).unwrap().id.clone();
    let nodes = Nodes::answering(Ok(Some(id.clone())));
    let (refusing, _) = registry().await;
    let digest = format!("sha256:{}", "1".repeat(64));
    let private = task("t1", &format!("{refusing}/private:1@{digest}"), "true");
    nodes.prepare(&host, &private).await.unwrap_err();
    assert!(nodes.asked().is_empty());

    // A port that is bound without listening refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let name = format!("{}/web:1@{digest}", closed.local_addr().unwrap());
    for task_id in ["t2", "t3"] {
        let made = nodes.prepare(&host, &task(task_id, &name, "true")).await;
        assert_eq!(made, Ok((name.clone(), id.to_string())));
    }
    assert_eq!(nodes.asked(), [name], "the second task uses the copy");
}
