//! Advice on renewals, and orders that replace a certificate. Debian's Pebble has neither, so a script answers.

use super::super::acme::with_server;
use super::super::advice::{about, identifier};
use super::client::{acceptor, attempt};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use leader::certificates::Advice;
use model::Timestamp;
use model::site_certificate::{AcmeAccount, PrivateKey};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// Runs `client` with the directory and the root of a server that gives these answers, each a status with headers and
/// a body. Returns the path and the payload of their requests too.
async fn served<T>(
    answers: &[(&str, Value)],
    client: impl AsyncFnOnce(&str, &str) -> T,
) -> (T, Vec<(String, Value)>) {
    let (roots, acceptor) = acceptor();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base = format!("https://{}", listener.local_addr().unwrap());
    let url = |path: &str| format!("{base}/{path}");
    let directory = json!({
        "newNonce": url("dir"), "newAccount": url("account"), "newOrder": url("order"), "renewalInfo": url("ari/"),
    });
    let mut requests = Vec::new();
    let serve = async {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let mut stream = BufReader::new(acceptor.accept(stream).await.unwrap());
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert!(stream.read_line(&mut head).await.unwrap() > 0);
            }
            let length = head
                .lines()
                .find_map(|it| it.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |it| it.parse().unwrap())];
            stream.read_exact(&mut body).await.unwrap();
            let payload = serde_json::from_slice(&body).map_or(Value::Null, |jws: Value| {
                let payload = BASE64_URL_SAFE_NO_PAD.decode(jws["payload"].as_str().unwrap());
                serde_json::from_slice(&payload.unwrap()).unwrap()
            });
            let (status, body) = match head.split(' ').nth(1).unwrap() {
                "/dir" => ("200 OK", directory.to_string()),
                path => {
                    let (status, body) = &answers[requests.len()];
                    requests.push((path.to_owned(), payload));
                    (*status, body.to_string())
                }
            };
            let fields = "Replay-Nonce: n\r\nLocation: placed\r\nConnection: close";
            let answer = format!(
                "HTTP/1.1 {status}\r\n{fields}\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(answer.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
        }
    };
    let directory = url("dir");
    let result = tokio::select! {
        () = serve => unreachable!(),
        result = test_support::in_time("the client", client(&directory, &roots)) => result,
    };
    (result, requests)
}

fn chain() -> String {
    let ca = pki::sites::create_ca().unwrap();
    pki::sites::issue(&ca, "shop.test").unwrap().chain_pem
}

#[tokio::test]
async fn advice_is_read_and_a_failure_only_postpones_it() {
    let window = |start, end| json!({"suggestedWindow": {"start": start, "end": end}});
    let (early, late) = ("1970-01-01T00:00:01Z", "1970-01-01T01:00:02+01:00");
    let answers = [
        ("200 OK\r\nRetry-After: 600", window(early, late)),
        ("200 OK", window(late, early)),
        ("404 Not Found", Value::Null),
        ("200 OK", window(early, late)),
        ("429 Busy\r\nRetry-After: 7200", Value::Null),
    ];
    let chain = chain();
    let ask = async |directory: &str, roots: &str| about(directory, roots, &[&*chain; 6]).await;
    let (advice, requests) = served(&answers, ask).await;
    let window = Some((Timestamp(1_000_000_000), Timestamp(2_000_000_000)));
    let expected = [
        (window, Some(600)),
        (None, Some(3600)),
        (None, Some(3600)),
        (window, None),
        (None, Some(7200)),
        (None, Some(7200)),
    ];
    let expected = expected.map(|(window, seconds)| Advice {
        window,
        retry_after: seconds.map(Duration::from_secs),
    });
    assert_eq!(advice, expected);
    assert_eq!(
        requests[0].0,
        format!("/ari/{}", identifier(&chain).unwrap())
    );
}

#[tokio::test]
async fn an_order_names_the_certificate_that_it_replaces_unless_the_server_refuses_that() {
    let chain = chain();
    let id = json!(identifier(&chain).unwrap().to_string());
    let order = |replaces: &Value| {
        let order =
            json!({"status": "ready", "authorizations": [], "finalize": "", "replaces": replaces});
        ("201 Created", order)
    };
    let problem = |status, kind: &str| {
        (
            status,
            json!({"type": format!("urn:ietf:params:acme:error:{kind}")}),
        )
    };
    let taken = problem(
        "409 Conflict\r\nContent-Type: application/problem+json",
        "alreadyReplaced",
    );
    let busy = problem(
        "429 Busy\r\nContent-Type: application/problem+json",
        "rateLimited",
    );
    for (answers, named, is_placed) in [
        (vec![order(&id)], vec![&id], true),
        (
            vec![taken, order(&Value::Null)],
            vec![&id, &Value::Null],
            true,
        ),
        (vec![busy], vec![&id], false),
    ] {
        let place = async |directory: &str, roots: &str| {
            let key = PrivateKey(pki::new_key().unwrap());
            let account = AcmeAccount {
                key,
                ..AcmeAccount::default()
            };
            let mut attempt = attempt("shop.test", &account, roots);
            attempt.replaces = Some(chain.clone());
            with_server(directory, roots, |it| it.place(&attempt)).await
        };
        let (placed, requests) = served(&answers, place).await;
        assert_eq!(placed.is_ok(), is_placed, "{placed:?}");
        assert_eq!(
            Vec::from_iter(requests.iter().map(|it| &it.1["replaces"])),
            named
        );
    }
}
