//! The client against Pebble, and against a server that misbehaves.

use super::super::acme::{checked, with_server};
use super::super::transport::parse_retry_after;
use leader::certificates::{Attempt, Failure, FailureKind};
use model::site_certificate::{AcmeAccount, Issued, Order, PrivateKey};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::future::ready;
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// How often a step is tried. Pebble rejects 5% of nonces, and `instant-acme` gives up after three in a row.
const TRIES: usize = 4;
/// On 127.0.0.1, another test could take the free port before Pebble binds it.
const PEBBLE_HOST: &str = "127.0.0.14";

struct Pebble(Child);

impl Drop for Pebble {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A root, and a certificate for an address.
fn identity_of(address: &str) -> (String, Issued) {
    let ca = pki::sites::create_ca().unwrap();
    let issued = pki::sites::issue(&ca, address).unwrap();
    (ca.cert_pem, issued)
}

pub(super) fn attempt(host: &str, account: &AcmeAccount, roots: &str) -> Attempt {
    Attempt {
        uses_dns: false,
        host: host.into(),
        order: Order {
            directory: account.directory.clone(),
            key: PrivateKey(pki::new_key().unwrap()),
            ..Order::default()
        },
        account: account.clone(),
        roots_pem: roots.into(),
        is_requested: false,
        replaces: None,
    }
}

async fn tried<T>(step: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    for _ in 1..TRIES {
        match step().await {
            Err(failure) if failure.kind == FailureKind::Transient => {}
            result => return result,
        }
    }
    step().await
}

#[tokio::test]
async fn pebble_issues_one_certificate_for_an_order_however_often_it_is_continued() {
    let dir = tempfile::tempdir().unwrap();
    let (roots, identity) = identity_of(PEBBLE_HOST);
    let free = TcpListener::bind((PEBBLE_HOST, 0)).and_then(|it| it.local_addr());
    let address = free.unwrap();
    let config = format!(
        r#"{{"pebble": {{"listenAddress": "{address}", "certificate": "cert", "privateKey": "key",
            "domainBlocklist": ["blocked.test"]}}}}"#
    );
    for (name, text) in [
        ("cert", identity.chain_pem),
        ("key", identity.key.0),
        ("config", config),
    ] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let started = Command::new("pebble")
        .args(["-config", "config"])
        .envs([("PEBBLE_VA_ALWAYS_VALID", "1"), ("PEBBLE_VA_NOSLEEP", "1")])
        .env("PEBBLE_AUTHZREUSE", "100")
        .current_dir(&dir)
        .stdout(Stdio::null())
        .spawn();
    let Ok(_pebble) = started.map(Pebble) else {
        test_support::not_checked("pebble", "the ACME client: pebble is not installed");
        return;
    };
    test_support::eventually("Pebble listens", || TcpStream::connect(address).is_ok()).await;
    let (directory, roots) = (&format!("https://{address}/dir"), &roots);
    let register = async |email: &str, known: Option<&AcmeAccount>| {
        tried(async || {
            with_server(directory, roots, |it| {
                it.register(email, None, known.cloned())
            })
            .await
        })
        .await
    };
    let place = async |order: &Attempt| {
        tried(async || with_server(directory, roots, |it| it.place(order)).await)
            .await
            .map(|(url, _)| url)
    };
    let finish = async |order: &Attempt, routers: Result<(), Failure>| {
        tried(async || {
            with_server(directory, roots, |it| {
                it.finish(order, ready(routers.clone()))
            })
            .await
        })
        .await
    };

    let untrusted = with_server(directory, "", |it| it.register("", None, None)).await;
    assert!(untrusted.unwrap_err().reason.contains("--acme-ca"));
    let refused = register("two@@signs", None).await.unwrap_err();
    assert_eq!(refused.kind, FailureKind::Refused, "{refused:?}");
    let first = register("a@shop.test", None).await.unwrap();
    let account = register("b@shop.test", Some(&first)).await.unwrap();
    assert_eq!((&account.url, &*account.email), (&first.url, "b@shop.test"));

    let late = Failure::new(FailureKind::Refused, "the routers are late");
    let mut order = attempt("shop.test", &account, roots);
    order.order.url = place(&order).await.unwrap();
    assert_eq!(finish(&order, Err(late.clone())).await, Err(late.clone()));
    let issued = finish(&order, Ok(())).await.unwrap();
    assert_eq!(finish(&order, Err(late)).await.as_ref(), Ok(&issued));

    let mut renewal = attempt("shop.test", &account, roots);
    // This Pebble gives no advice, and so takes no order that names a certificate.
    renewal.replaces = Some(issued.chain_pem.clone());
    renewal.order.url = place(&renewal).await.unwrap();
    let renewed = finish(&renewal, Ok(())).await.unwrap();
    assert_ne!(renewed.chain_pem, issued.chain_pem);
    let other_key = checked(&renewal, issued.chain_pem);
    assert_eq!(other_key.unwrap_err().kind, FailureKind::Unusable);
    renewal.host = "other.test".into();
    let other_name = checked(&renewal, renewed.chain_pem);
    assert_eq!(other_name.unwrap_err().kind, FailureKind::Unusable);

    order.order.url.push('x');
    let unknown = finish(&order, Ok(())).await;
    assert_eq!(unknown.unwrap_err().kind, FailureKind::Refused);
    let blocked = place(&attempt("blocked.test", &account, roots)).await;
    assert_eq!(blocked.unwrap_err().kind, FailureKind::Refused);
    order.account.url.push_str("99");
    assert_eq!(
        place(&order).await.unwrap_err().kind,
        FailureKind::Unauthorized
    );
    let replaced = register("b@shop.test", Some(&order.account)).await.unwrap();
    assert_ne!(replaced.thumbprint, account.thumbprint);
}

/// A root, and the TLS server that it certifies.
pub(super) fn acceptor() -> (String, tokio_rustls::TlsAcceptor) {
    let (roots, identity) = identity_of("127.0.0.1");
    let chain = vec![CertificateDer::from_pem_slice(identity.chain_pem.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(identity.key.0.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth().with_single_cert(chain, key);
    (roots, Arc::new(config.unwrap()).into())
}

/// The failure of a registration at a server that answers this.
async fn failure_after(head: &str, body_bytes: usize) -> Failure {
    let (roots, acceptor) = acceptor();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let directory = format!("https://{}/dir", listener.local_addr().unwrap());
    let body = " ".repeat(body_bytes);
    let answer = format!("HTTP/1.1 {head}\r\nContent-Length: {body_bytes}\r\n\r\n{body}");
    let serve = async {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = acceptor.accept(stream).await.unwrap();
        assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
        // The client may leave before the end.
        let _ = stream.write_all(answer.as_bytes()).await;
        let _ = stream.flush().await;
        stream
    };
    let ask = with_server(&directory, &roots, |it| it.register("", None, None));
    let both = async { tokio::join!(serve, ask) };
    test_support::in_time("the answer", both)
        .await
        .1
        .unwrap_err()
}

#[tokio::test]
async fn answers_are_bounded_and_retry_after_is_passed_on() {
    let busy = failure_after("503 Busy\r\nRetry-After: 120", 0).await;
    assert_eq!(busy.kind, FailureKind::Transient);
    assert_eq!(busy.retry_after, Some(Duration::from_secs(120)));
    let large = failure_after("200 OK", 100_000).await;
    assert!(large.reason.contains("more than 32768 bytes"), "{large:?}");
    let invalid = with_server("https://a b/", "", |it| it.register("", None, None)).await;
    assert!(invalid.unwrap_err().reason.contains("--acme-directory"));
    let past = parse_retry_after("Sun, 06 Nov 1994 08:49:37 GMT");
    assert_eq!(
        (past, parse_retry_after("soon")),
        (Some(Duration::ZERO), None)
    );
}
