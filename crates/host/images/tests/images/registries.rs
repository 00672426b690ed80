//! Registry behaviour that a pull must handle: tokens, retries, and tag lists.

use std::sync::atomic::{AtomicBool, Ordering};

use images::{Auth, ErrorKind, Progress};
use serde_json::json;

use crate::mock::{Mock, Reply};
use crate::pulling::{push_list, statuses};
use crate::registry::{Registry, TokenRegistry};
use crate::support::{TestStore, config, digest, recorder, simple_archive, simple_layer};

/// As on Docker Hub: a separate server receives the credentials and issues a token for the repository.
#[tokio::test]
async fn tokens_are_fetched_or_supplied_by_the_caller() {
    let registry = TokenRegistry::start();
    let store = TestStore::new();
    let name = format!("{}/app:1", registry.address);
    let basic = Auth::Basic {
        username: "user".to_owned(),
        password: "secret".to_owned(),
    };
    for auth in [Some(basic), Some(Auth::Bearer("for-user".to_owned())), None] {
        let pulled = store.images.distribution(&name, auth.clone()).await;
        match auth {
            Some(_) => assert_eq!(pulled.unwrap().platforms[0].architecture, "amd64"),
            None => assert_eq!(pulled.unwrap_err().kind(), ErrorKind::Unauthorized),
        }
    }
    // A digest algorithm that the store cannot verify.
    let text = format!("{}/app@sha512:{}", registry.address, "0".repeat(128));
    let (error, _) = store.pull_error(&text).await;
    assert!(
        error.ends_with("is not supported: only sha256 is"),
        "{error}"
    );
}

/// The registry fails once for each object.
#[tokio::test]
async fn a_pull_reports_its_retries() {
    let layer = simple_layer(&"much ".repeat(100_000));
    let config = config(&[&layer], "x");
    let manifest = json!({
        "schemaVersion": 2,
        "config": {"mediaType": "application/json", "digest": digest(&config), "size": config.len()},
        "layers": [{"mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": digest(&layer), "size": layer.len()}],
    });
    let (name, size) = (digest(&layer), layer.len());
    let again = AtomicBool::new(false);
    let mock = Mock::start(move |head| {
        if head.path.ends_with("/manifests/1") {
            let first = !again.swap(true, Ordering::Relaxed);
            let busy = Reply::new(503, "").with("Retry-After: 0");
            return if first {
                busy
            } else {
                Reply::new(200, manifest.to_string())
            };
        }
        if !head.path.ends_with(&name) {
            return Reply::new(200, config.clone());
        }
        let from = head.from();
        let reply = Reply::new(if from == 0 { 200 } else { 206 }, &layer[from..]);
        let reply = reply.with(format!("Content-Range: bytes {from}-{}/{size}", size - 1));
        if from == 0 {
            reply.cut(size / 2)
        } else {
            reply
        }
    });
    let store = TestStore::new();
    let (progress, messages) = recorder();
    let image = format!("{}/app:1", mock.address);
    let pulled = store.images.pull(&image, None, None, progress).await;
    let messages = messages.lock().unwrap().clone();
    let lines = statuses(&messages);
    assert!(pulled.unwrap().newer);
    let waited = |id: &str, why: &str| {
        let start = format!("{id}: Retrying in 1 second: ");
        let found = |line: &&String| line.starts_with(&start) && line.contains(why);
        assert_eq!(lines.iter().filter(found).count(), 1, "{why}: {lines:?}");
    };
    waited("1", "HTTP status 503");
    let id = digest(&simple_layer(&"much ".repeat(100_000)))[7..19].to_owned();
    waited(&id, "broke");
    // The bytes already received were not discarded.
    let downloaded = messages.iter().filter(|m| m.status == "Downloading");
    let downloaded: Vec<u64> = downloaded.filter_map(|m| m.current).collect();
    assert!(downloaded.is_sorted(), "{downloaded:?}");
}

#[tokio::test]
async fn all_tags_are_pulled() {
    let registry = Registry::start();
    for tag in ["1", "2"] {
        let archive = simple_archive(tag, &[]);
        registry.push(&archive, &format!("app:{tag}"), &["--format", "oci"]);
    }
    push_list(&registry, "app", "other", &[("1", "s390x", "")]);
    let store = TestStore::new();
    let (progress, messages) = recorder();
    let name = registry.name("app");
    let pulled = store.images.pull_all_tags(&name, None, None, progress);
    assert_eq!(pulled.await.unwrap().len(), 2);
    for tag in ["1", "2"] {
        assert!(store.images.inspect(&format!("{name}:{tag}")).is_ok());
    }
    let lines = statuses(&messages.lock().unwrap());
    let skipped = |line: &String| line.starts_with("other: Skipped: no matching manifest for");
    assert!(lines.iter().any(skipped), "{lines:?}");
    let name = registry.name("none");
    let none = store
        .images
        .pull_all_tags(&name, None, None, Progress::none());
    assert_eq!(none.await.unwrap_err().kind(), ErrorKind::NotFound);
}
