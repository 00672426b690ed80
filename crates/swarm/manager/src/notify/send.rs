//! One HTTP request to a receiver. It follows `HTTPS_PROXY` and `NO_PROXY`, but no redirect, and never reads the
//! answer's body, which may quote the URL.

use crate::certificates::transport::{is_loopback, parse_retry_after};
use crate::clock::wall;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::header::RETRY_AFTER;
use leader::notify::Undelivered;
use leader::notify::render::{Origin, render};
use model::Timestamp;
use model::notify::{Format, Message, Receiver};
use reqwest::{Client, Url, redirect};
use ring::hmac;
use std::error::Error;
use std::time::Duration;

/// The statuses with which a receiver or its firewall may answer one message, and still accept others.
const REJECTIONS: [u16; 6] = [400, 403, 406, 413, 422, 500];

/// The connection to one receiver.
#[derive(Default)]
pub(super) struct Sender {
    /// Kept while it works, because making one reads the host's roots.
    client: Option<Client>,
}

impl Sender {
    /// Sends `message`, or a ping.
    pub(super) async fn send(
        &mut self,
        receiver: &Receiver,
        swarm: &Origin,
        message: &Message,
        limit: Duration,
    ) -> Result<(), Undelivered> {
        let url = Url::parse(&receiver.access.url).map_err(|error| broken(&error))?;
        let client = match self.client.take() {
            Some(client) => client,
            None => connect(url.clone()).await?,
        };
        let request = match render(receiver.format, swarm, message) {
            None => client.get(url),
            Some(mut rendered) => {
                if receiver.format == Format::Json {
                    let time = wall().since(Timestamp(0)).as_secs();
                    let signature = sign(&receiver.access.key, &message.id, time, &rendered.body);
                    rendered.headers.extend([
                        ("webhook-id", message.id.clone()),
                        ("webhook-timestamp", time.to_string()),
                        ("webhook-signature", signature),
                    ]);
                }
                let request = client.post(url).body(rendered.body);
                (rendered.headers.into_iter())
                    .fold(request, |it, (name, value)| it.header(name, value))
            }
        };
        let answer = tokio::time::timeout(limit, request.send()).await;
        let answer = answer.map_err(|_| failed(format!("it did not answer within {limit:?}")))?;
        let answer = answer.map_err(|error| broken(&error.without_url()))?;
        self.client = Some(client);
        let reason = match answer.status() {
            status if status.is_success() => return Ok(()),
            status if status.is_redirection() => {
                format!("it answered {status}, and redirects are not followed")
            }
            status => format!("it answered {status}"),
        };
        let retry_after = answer.headers().get(RETRY_AFTER);
        let retry_after = retry_after.and_then(|it| parse_retry_after(it.to_str().ok()?));
        Err(Undelivered {
            reason,
            retry_after,
            is_rejected: REJECTIONS.contains(&answer.status().as_u16()),
        })
    }
}

pub(crate) async fn connect(url: Url) -> Result<Client, Undelivered> {
    let built = isolation::plain::spawn_blocking(move || {
        // An error means that a provider is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let mut builder = Client::builder()
            .user_agent(concat!("starling/", env!("CARGO_PKG_VERSION")))
            .redirect(redirect::Policy::none())
            // Servers close idle connections after about a minute, which is just when the next ping would use one.
            .pool_max_idle_per_host(0);
        if url.scheme() == "http" {
            // This works on a host without roots.
            builder = builder.tls_certs_only([]);
        }
        if is_loopback(url.host_str().unwrap_or_default()) {
            builder = builder.no_proxy();
        }
        builder.build().ok()
    });
    let reason = "the leader cannot set up TLS, which needs the package ca-certificates";
    built
        .await
        .ok()
        .flatten()
        .ok_or_else(|| failed(reason.into()))
}

pub(crate) fn failed(reason: String) -> Undelivered {
    let retry_after = None;
    Undelivered {
        reason,
        retry_after,
        is_rejected: false,
    }
}

/// Keeps only the start of the innermost cause. The details may have the host's name, or a time that always differs.
pub(crate) fn broken(mut error: &dyn Error) -> Undelivered {
    while let Some(cause) = error.source() {
        error = cause;
    }
    let text = error.to_string();
    let cause = text.split(':').next().unwrap_or_default();
    failed(format!("the leader cannot reach it: {cause}"))
}

/// The signature of Standard Webhooks.
fn sign(key: &[u8], id: &str, time: u64, body: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let tag = hmac::sign(&key, format!("{id}.{time}.{body}").as_bytes());
    format!("v1,{}", BASE64_STANDARD.encode(tag))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    #[test]
    fn the_signature_is_that_of_the_published_example() {
        let key = BASE64_STANDARD.decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
        let (id, body) = ("msg_p5jXN8AQM9LWM0D4loKWxJek", r#"{"test": 2432232314}"#);
        let signature = sign(&key.unwrap(), id, 1_614_265_330, body);
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    async fn ping(server: &TcpListener, limit: Duration) -> Result<(), Undelivered> {
        let mut receiver = Receiver::default();
        receiver.access.url = format!("http://a:b@{}/hunter2", server.local_addr().unwrap());
        receiver.format = Format::Ping;
        Sender::default()
            .send(&receiver, &Origin::default(), &Message::default(), limit)
            .await
    }

    async fn answered(answer: &'static str) -> Result<(), Undelivered> {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let listener = server.try_clone().unwrap();
        let serving = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
            stream.write_all(answer.as_bytes()).unwrap();
            head.join("\n")
        });
        let result = ping(&server, Duration::from_secs(20)).await;
        let head = serving.join().unwrap();
        assert!(
            head.starts_with("GET /hunter2 ") && head.contains("Basic YTpi"),
            "{head}"
        );
        let shown = format!("{result:?}");
        assert!(
            !shown.contains("hunter2") && !shown.contains("127."),
            "{shown}"
        );
        result
    }

    #[tokio::test]
    async fn only_success_counts_and_no_failure_quotes_the_url() {
        assert_eq!(answered("HTTP/1.1 204 No Content\r\n\r\n").await, Ok(()));
        let moved = answered("HTTP/1.1 307 hunter2\r\nLocation: /hunter2/\r\n\r\n").await;
        assert!(moved.unwrap_err().reason.contains("not followed"));
        let large = answered("HTTP/1.1 413 No\r\n\r\n").await;
        let down = answered("HTTP/1.1 503 No\r\n\r\n").await;
        assert!(large.unwrap_err().is_rejected && !down.unwrap_err().is_rejected);
        let busy = answered("HTTP/1.1 429 No\r\nRetry-After: 7\r\n\r\nhunter2").await;
        assert_eq!(busy.unwrap_err().retry_after, Some(Duration::from_secs(7)));
        assert!(
            answered("")
                .await
                .unwrap_err()
                .reason
                .contains("cannot reach")
        );
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let late = ping(&silent, Duration::from_millis(50)).await;
        assert!(late.unwrap_err().reason.contains("did not answer"));
    }
}
