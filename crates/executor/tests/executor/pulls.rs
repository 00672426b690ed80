//! When images are pulled, and with which credentials.

use crate::Host;
use crate::support::IMAGE;
use crate::tasks::{prepare_with, task};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use executor::SecretsAndConfigs;
use model::service::RegistryAuth;
use std::sync::{Arc, Mutex};
use test_support::in_time;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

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
