//! Tests the client against loopback registries that drop connections, reject requests and rate-limit.

mod mock;
mod pushing;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mock::{Head, Mock, Reply};
use registry::{Auth, Digest, Reference, Registries, RegistryError, Repository, Settings, Wait};

/// `user:secret`
const BASIC: &str = "Basic dXNlcjpzZWNyZXQ=";

type Waits = Arc<Mutex<Vec<Wait>>>;

async fn repository(mock: &Mock, auth: Option<Auth>) -> (Result<Repository, RegistryError>, Waits) {
    let waits = Waits::default();
    let kept = waits.clone();
    let registries = Registries::new(Settings::default()).unwrap();
    let reference = Reference::parse_normalized(&format!("{}/app", mock.address)).unwrap();
    let on_wait = Arc::new(move |wait: &Wait| kept.lock().unwrap().push(wait.clone()));
    let found = registries.repository(&reference, auth, on_wait).await;
    (found, waits)
}

fn user() -> Auth {
    Auth::Basic {
        username: "user".to_owned(),
        password: "secret".to_owned(),
    }
}

/// Non-repeating content, three times as long as one connection delivers before it is cut.
fn content() -> Vec<u8> {
    (0..3_000_000u32)
        .flat_map(|n| n.to_le_bytes())
        .take(3_000_000)
        .collect()
}

async fn receive(repository: &Repository, content: &[u8]) -> Result<Vec<u8>, RegistryError> {
    let mut got = Vec::new();
    let take = |chunk: bytes::Bytes| {
        got.extend_from_slice(&chunk);
        std::future::ready(Ok::<_, RegistryError>(()))
    };
    let size = content.len() as u64;
    repository.blob(&Digest::of(content), size, take).await?;
    Ok(got)
}

/// Serves a blob, sending at most `cut` bytes per connection.
fn flaky_registry(content: Vec<u8>, cut: usize, ranges: bool) -> Mock {
    Mock::start(move |head| {
        if !head.path.contains("/blobs/") {
            return Reply::new(200, "{}");
        }
        let from = if ranges { head.from() } else { 0 };
        let reply = Reply::new(if from > 0 { 206 } else { 200 }, &content[from..]);
        let range = format!("Content-Range: bytes {from}-{}/{0}", content.len());
        reply.with(range).cut(cut)
    })
}

#[tokio::test]
async fn a_large_blob_resumes_after_dropped_connections() {
    let content = content();
    let mock = flaky_registry(content.clone(), 400_000, true);
    let (repository, waits) = repository(&mock, None).await;
    assert_eq!(receive(&repository.unwrap(), &content).await, Ok(content));
    // There are more attempts than are allowed without progress, and each resumes the previous one.
    let starts: Vec<usize> = mock
        .requests()
        .iter()
        .filter(|head| head.path.contains("/blobs/"))
        .map(Head::from)
        .collect();
    assert_eq!(starts.len(), 8);
    assert!(starts.is_sorted() && starts[7] >= 2_600_000, "{starts:?}");
    let waits = waits.lock().unwrap();
    assert_eq!(waits.len(), 7);
    assert!(
        waits
            .iter()
            .all(|wait| wait.blob.is_some() && matches!(wait.reason, RegistryError::Broken { .. }))
    );
}

#[tokio::test]
async fn a_download_restarts_if_the_registry_ignores_ranges() {
    let content = content();
    let tries = AtomicUsize::new(0);
    let served = content.clone();
    let mock = Mock::start(move |head| {
        let reply = Reply::new(200, served.clone());
        let first = head.path.contains("/blobs/") && tries.fetch_add(1, Ordering::Relaxed) == 0;
        if first { reply.cut(1_000_000) } else { reply }
    });
    let (repository, _) = repository(&mock, None).await;
    assert_eq!(receive(&repository.unwrap(), &content).await, Ok(content));
    assert_eq!(mock.count("/blobs/"), 2);
}

#[tokio::test]
async fn outages_are_retried_and_reported() {
    let answers = Mutex::new(vec![
        Reply::new(
            503,
            r#"{"errors":[{"code":"UNAVAILABLE","message":"later"}]}"#,
        ),
        Reply::new(429, "").with("Retry-After: 0"),
        Reply::new(500, "<html>").with("Retry-After: 0"),
    ]);
    let mock = Mock::start(move |head| {
        if !head.path.contains("/manifests/") {
            return Reply::new(200, "{}");
        }
        let next = answers.lock().unwrap().pop();
        next.unwrap_or_else(|| Reply::new(200, "{}"))
    });
    let (repository, waits) = repository(&mock, None).await;
    let found = repository.unwrap().manifest_of_tag("1", &["a/b"]).await;
    assert_eq!(found.unwrap().bytes, b"{}");
    let waits = waits.lock().unwrap();
    let reasons: Vec<String> = waits.iter().map(|wait| wait.reason.to_string()).collect();
    let url = format!("http://{}/v2/app/manifests/1", mock.address);
    assert_eq!(
        reasons,
        [
            format!("received unexpected HTTP status 500 from {url}: Internal Server Error"),
            format!("toomanyrequests: {url} limits the rate: Too Many Requests (try again in 0 s)"),
            format!("received unexpected HTTP status 503 from {url}: later"),
        ]
    );
    assert_eq!(waits[1].time, Duration::ZERO);
}

#[tokio::test]
async fn a_known_manifest_is_only_confirmed_until_it_changes_or_is_refused() {
    let served = Arc::new(Mutex::new((200, "one")));
    let shared = served.clone();
    let mock = Mock::start(move |head| {
        let (status, manifest) = *shared.lock().unwrap();
        let digest = Digest::of(manifest.as_bytes());
        Reply::new(status, if head.method == "GET" { manifest } else { "" })
            .with(format!("Docker-Content-Digest: {digest}"))
    });
    let repository = repository(&mock, None).await.0.unwrap();
    let of_tag = async || repository.manifest_of_tag("1", &[]).await;
    let first = of_tag().await.unwrap();
    assert_eq!(of_tag().await.unwrap(), first);
    assert_eq!(
        repository.manifest(&first.digest, &[]).await,
        Ok(first.clone())
    );
    *served.lock().unwrap() = (200, "two");
    assert_eq!(of_tag().await.unwrap().bytes, b"two");
    let mut requests = mock.requests();
    requests.retain(|head| head.path.contains("/manifests/"));
    let methods = Vec::from_iter(requests.into_iter().map(|head| head.method));
    assert_eq!(methods, ["GET", "HEAD", "HEAD", "HEAD", "GET"]);
    *served.lock().unwrap() = (403, "one");
    of_tag().await.unwrap_err();
    repository.manifest(&first.digest, &[]).await.unwrap_err();
}

/// A registry that accepts `Bearer good`, and whose token server responds with `reply`.
fn with_tokens(reply: impl Fn(&Head) -> Reply + Send + Sync + 'static) -> Mock {
    Mock::start(move |head| {
        if head.path.starts_with("/token") {
            return reply(head);
        }
        if head.header("authorization") == "Bearer good" {
            return Reply::new(200, "{}");
        }
        let challenge = format!(
            "WWW-Authenticate: Bearer realm=\"http://{}/token\",service=\"tests\"",
            head.header("host")
        );
        let message = r#"{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}"#;
        Reply::new(401, message).with(challenge)
    })
}

#[tokio::test]
async fn a_token_server_outage_is_not_a_wrong_password() {
    let limited = with_tokens(|_| Reply::new(429, "").with("Retry-After: 3600"));
    let (error, _) = repository(&limited, Some(user())).await;
    let error = error.err().unwrap();
    assert!(
        matches!(error, RegistryError::RateLimited { .. }),
        "{error}"
    );
    assert!(error.to_string().contains("/token limits the rate"));
    assert_eq!(limited.count("/token"), 1);

    let down = with_tokens(|_| Reply::new(503, "").with("Retry-After: 0"));
    let (error, waits) = repository(&down, Some(user())).await;
    let error = error.err().unwrap();
    assert!(
        matches!(error, RegistryError::Status { status: 503, .. }),
        "{error}"
    );
    assert_eq!(down.count("/token"), registry::ATTEMPTS as usize);
    assert_eq!(waits.lock().unwrap().len(), 4);

    let refused = with_tokens(|_| Reply::new(401, r#"{"details":"incorrect password"}"#));
    let (error, _) = repository(&refused, Some(user())).await;
    let want = RegistryError::Unauthorized {
        message: "incorrect password".to_owned(),
        anonymous: false,
    };
    assert_eq!(error.err().unwrap(), want);
}

#[tokio::test]
async fn identity_tokens_are_issued_at_login_and_used_for_pulls() {
    let mock = with_tokens(|head| {
        let login = head.method == "GET"
            && head.path.contains("offline_token=true")
            && head.header("authorization") == BASIC;
        let refresh = head.method == "POST"
            && head.body.contains("grant_type=refresh_token")
            && head.body.contains("refresh_token=keep")
            && head.body.contains("scope=repository%3Aapp%3Apull");
        match (login, refresh) {
            (true, _) => Reply::new(200, r#"{"token":"good","refresh_token":"keep"}"#),
            (_, true) => Reply::new(200, r#"{"access_token":"good"}"#),
            _ => Reply::new(400, r#"{"error":"invalid_grant"}"#),
        }
    });
    let registries = Registries::new(Settings::default()).unwrap();
    let address = format!("http://{}/v2/", mock.address);
    let done = registries.login(&address, user()).await.unwrap();
    assert_eq!(done.identity_token.as_deref(), Some("keep"));
    for (token, good) in [("keep", true), ("stale", false)] {
        let (found, _) = repository(&mock, Some(Auth::Identity(token.to_owned()))).await;
        let found = match found {
            Ok(repository) => repository.manifest_of_tag("1", &[]).await.map(drop),
            Err(error) => Err(error),
        };
        match found {
            Ok(()) => assert!(good),
            Err(error) => {
                assert!(!good);
                assert_eq!(error.to_string(), "unauthorized: invalid_grant");
            }
        }
    }
}

#[tokio::test]
async fn a_login_with_a_wrong_password_is_refused() {
    let mock = Mock::start(|head| match head.header("authorization") {
        BASIC => Reply::new(200, "{}"),
        _ => Reply::new(401, "").with("WWW-Authenticate: Basic realm=\"tests\""),
    });
    let registries = Registries::new(Settings::default()).unwrap();
    let done = registries.login(&mock.address, user()).await.unwrap();
    assert_eq!(done.identity_token, None);
    let wrong = Auth::Basic {
        username: "user".to_owned(),
        password: "wrong".to_owned(),
    };
    let error = registries.login(&mock.address, wrong).await.err().unwrap();
    assert_eq!(error.to_string(), "unauthorized: Unauthorized");
}

#[tokio::test]
async fn tag_lists_are_paginated() {
    let mock = Mock::start(|head| {
        if head.path.ends_with("/tags/list") {
            let next = "Link: </v2/app/tags/list?last=b&n=2>; rel=\"next\"";
            Reply::new(200, r#"{"name":"app","tags":["a","b"]}"#).with(next)
        } else {
            Reply::new(200, r#"{"name":"app","tags":["c"]}"#)
        }
    });
    let (repository, _) = repository(&mock, None).await;
    assert_eq!(repository.unwrap().tags().await.unwrap(), ["a", "b", "c"]);
}

/// A registry whose certificate is trusted only through `certs.d`, and that requires a client certificate.
#[tokio::test]
async fn certificates_of_a_registry_are_used() {
    let registry = rcgen::generate_simple_self_signed(["registry.test".to_owned()]).unwrap();
    let client = rcgen::generate_simple_self_signed(["client.test".to_owned()]).unwrap();
    let _ = rustls::crypto::ring::default_provider().install_default();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(client.cert.der().clone()).unwrap();
    let verifier = rustls::server::WebPkiClientVerifier::builder(Arc::new(roots))
        .build()
        .unwrap();
    let key = registry.signing_key.serialize_der();
    let config = rustls::ServerConfig::builder()
        .with_client_cert_verifier(verifier)
        .with_single_cert(
            vec![registry.cert.der().clone()],
            rustls::pki_types::PrivatePkcs8KeyDer::from(key).into(),
        )
        .unwrap();
    let config = Arc::new(config);
    let mock = Mock::wrapped(
        |_| Reply::new(200, "{}"),
        move |stream| {
            let session = rustls::ServerConnection::new(config.clone()).ok()?;
            Some(Box::new(rustls::StreamOwned::new(session, stream)))
        },
    );
    let directory = tempfile::tempdir().unwrap();
    let port = mock.address.rsplit(':').next().unwrap();
    // A name for this host that is not insecure by default would need a resolver. Loopback is not verified, so this
    // tests the client certificate.
    let address = format!("localhost:{port}");
    let host_dir = directory.path().join(&address);
    let login = async || {
        let settings = Settings {
            insecure: Vec::new(),
            certificates: Some(directory.path().to_owned()),
            silence: None,
        };
        let registries = Registries::new(settings).unwrap();
        registries.login(&address, user()).await.map(drop)
    };
    std::fs::create_dir(&host_dir).unwrap();
    // Add a BOM and CRLF line endings, as Notepad does.
    let pem = format!("\u{feff}{}", registry.cert.pem().replace('\n', "\r\n"));
    std::fs::write(host_dir.join("ca.crt"), pem).unwrap();
    std::fs::write(host_dir.join("client.cert"), client.cert.pem()).unwrap();
    let error = login().await.unwrap_err().to_string();
    assert!(error.contains("client.key is missing"), "{error}");
    std::fs::write(
        host_dir.join("client.key"),
        client.signing_key.serialize_pem(),
    )
    .unwrap();
    login().await.unwrap();
}

#[tokio::test]
async fn an_unreachable_registry_is_not_retried() {
    let closed = Mock::silent();
    let (error, waits) = repository(&closed, None).await;
    let error = error.err().unwrap().to_string();
    let start = format!("Get \"https://{}/v2/\": ", closed.address);
    assert!(error.starts_with(&start), "{error}");
    assert!(waits.lock().unwrap().is_empty());
}

/// Returns a mock that responds with `reply` but stalls on the first request that matches `stalls`, and settings with
/// short timeouts.
fn stalling(stalls: fn(&Head) -> bool, reply: fn() -> Reply) -> (Mock, Settings) {
    let seen = AtomicUsize::new(0);
    let mock = Mock::start(move |head| {
        if stalls(head) && seen.fetch_add(1, Ordering::Relaxed) == 0 {
            loop {
                std::thread::park();
            }
        }
        reply()
    });
    (
        mock,
        Settings {
            silence: Some(Duration::from_secs(2)),
            ..Settings::default()
        },
    )
}

#[tokio::test]
async fn a_stalled_request_is_retried() {
    let (mock, settings) = stalling(
        |head| head.path.contains("/blobs/"),
        || Reply::new(200, "abc"),
    );
    let registries = Registries::new(settings).unwrap();
    let name = Reference::parse_normalized(&format!("{}/app", mock.address)).unwrap();
    let repository = registries
        .repository(&name, None, Arc::new(|_| {}))
        .await
        .unwrap();
    assert_eq!(receive(&repository, b"abc").await.unwrap(), b"abc");
    assert!(mock.count("/blobs/") >= 2);
}

#[tokio::test]
async fn a_search_queries_the_index_or_reads_the_catalogue() {
    let mock = Mock::start(|head| match head.path.as_str() {
        "/v1/search?q=a+b&n=2" => Reply::new(
            200,
            r#"{"results":[{"name":"indexed","description":null}]}"#,
        ),
        "/v2/_catalog" => Reply::new(200, r#"{"repositories":["app","db"]}"#)
            .with("Link: </v2/_catalog?last=db>; rel=next"),
        "/v2/_catalog?last=db" => Reply::new(200, r#"{"repositories":["team/app","web/app"]}"#),
        _ => Reply::new(404, ""),
    });
    let registries = Registries::new(Settings::default()).unwrap();
    let qualified = |name: &str| format!("{}/{name}", mock.address);
    for (words, want) in [
        ("a b", &["indexed"][..]),
        ("App", &["app", "team/app"]),
        ("none", &[]),
    ] {
        let found = registries.search(&qualified(words), 2, None).await.unwrap();
        let names: Vec<_> = found.into_iter().map(|one| one.name).collect();
        assert_eq!(
            names,
            want.iter().map(|name| qualified(name)).collect::<Vec<_>>()
        );
    }
}

#[tokio::test]
async fn a_token_is_read_with_a_limit() {
    let padded =
        |spaces| with_tokens(move |_| Reply::new(200, " ".repeat(spaces) + r#"{"token":"good"}"#));
    assert!(repository(&padded(1 << 19), Some(user())).await.0.is_ok());
    let mock = padded(2 << 20);
    let error = repository(&mock, Some(user())).await.0.err().unwrap();
    assert!(
        error.to_string().contains("/token is larger than 1 MiB"),
        "{error}"
    );
    assert_eq!(mock.count("/token"), 1);
}

#[tokio::test]
async fn the_pages_of_a_tag_list_share_one_limit() {
    let page = format!(r#"{{"tags":["{}"]}}"#, "a".repeat(4 << 20));
    let mock = Mock::start(move |head| match head.path.contains("/tags/") {
        true => Reply::new(200, page.clone()).with("Link: </v2/app/tags/list>; rel=next"),
        false => Reply::new(200, "{}"),
    });
    let repository = repository(&mock, None).await.0.unwrap();
    let error = repository.tags().await.err().unwrap();
    assert!(error.to_string().contains("larger than 16 MiB"), "{error}");
    assert_eq!(mock.count("/tags/"), 4);
}
