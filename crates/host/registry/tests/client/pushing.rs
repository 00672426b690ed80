//! Uploads to registries that limit sizes, fail, stall, report wrong digests and redirect.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use registry::{Digest, Reference, Registries, RegistryError, Settings, Upload};

use crate::mock::{Mock, Reply};
use crate::{stalling, user};

async fn upload(mock: &Mock, content: &str) -> Result<(), RegistryError> {
    upload_with(Settings::default(), mock, content).await
}

async fn upload_with(settings: Settings, mock: &Mock, content: &str) -> Result<(), RegistryError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    let registries = Registries::new(settings).unwrap();
    let name = Reference::parse_normalized(&format!("{}/app", mock.address)).unwrap();
    let sources = ["base".to_owned()].into();
    let destination = registries
        .destination(&name, &sources, Some(user()), Arc::new(|_| {}))
        .await?;
    let blob = Upload {
        path: file.path(),
        digest: &Digest::of(content.as_bytes()),
        size: content.len() as u64,
        on_sent: Arc::new(|_| {}),
    };
    destination.upload(&blob).await
}

fn accepted() -> Reply {
    Reply::new(202, "").with("Location: /upload?state=x")
}

#[tokio::test]
async fn an_oversized_upload_is_chunked_and_resumed() {
    let content: String = (0..300_000).map(|n| format!("{n},")).collect();
    let stored = Arc::new(Mutex::new(String::new()));
    let (kept, failed) = (stored.clone(), AtomicBool::new(false));
    let mock = Mock::start(move |head| {
        let mut kept = kept.lock().unwrap();
        if head.body.len() > 300_000 {
            return Reply::new(413, "");
        }
        if head.method == "PATCH" {
            if head.header("content-range")
                != format!("{}-{}", kept.len(), kept.len() + head.body.len() - 1)
            {
                return Reply::new(416, "");
            }
            if !kept.is_empty() && !failed.swap(true, Ordering::Relaxed) {
                kept.push_str(&head.body[..1000]);
                return Reply::new(503, "").with("Retry-After: 0");
            }
        }
        kept.push_str(&head.body);
        accepted().with(format!("Range: 0-{}", kept.len().saturating_sub(1)))
    });
    upload(&mock, &content).await.unwrap();
    assert!(*stored.lock().unwrap() == content);
    let want = format!(
        "/upload?state=x&digest=sha256%3A{}",
        Digest::of(content.as_bytes()).hex()
    );
    assert_eq!(mock.requests().last().unwrap().path, want);

    let never = Mock::start(|head| {
        if head.body.is_empty() {
            accepted()
        } else {
            Reply::new(413, "")
        }
    });
    assert!(matches!(
        upload(&never, &content).await,
        Err(RegistryError::Status { status: 413, .. })
    ));
}

#[tokio::test]
async fn a_stall_is_retried_and_a_wrong_digest_is_rejected() {
    let (mock, settings) = stalling(|head| head.method == "PUT", accepted);
    upload_with(settings, &mock, "abc").await.unwrap();
    assert!(mock.count("digest=") >= 2);
    let liar = Mock::start(|_| {
        accepted().with(format!("Docker-Content-Digest: {}", Digest::of(b"other")))
    });
    assert!(matches!(
        upload(&liar, "abc").await,
        Err(RegistryError::Verification(_))
    ));
}

#[tokio::test]
async fn the_token_covers_push_and_mount_and_is_not_sent_to_other_hosts() {
    let challenge = |head: &crate::Head| {
        Reply::new(401, "").with(format!(
            "WWW-Authenticate: Bearer realm=\"http://{}/token\"",
            head.header("host")
        ))
    };
    let storage = Mock::start(challenge);
    let elsewhere = format!("Location: http://{}/upload", storage.address);
    let mock = Mock::start(move |head| match head.header("authorization") {
        crate::BASIC => Reply::new(200, r#"{"token":"t"}"#),
        "Bearer t" => Reply::new(202, "").with(&elsewhere),
        _ => challenge(head),
    });
    assert!(matches!(
        upload(&mock, "abc").await,
        Err(RegistryError::Unauthorized { .. })
    ));
    assert_eq!(
        mock.count("scope=repository%3Aapp%3Apull%2Cpush&scope=repository%3Abase%3Apull"),
        1
    );
    let seen = storage.requests();
    assert_eq!((seen.len(), seen[0].header("authorization")), (1, ""));
}
