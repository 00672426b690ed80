//! `/receivers`: the receivers of notifications. No response or error quotes a URL.

use super::swarm;
use crate::ApiError;
use crate::body::{Body, empty, json, json_with, read_json};
use crate::router::Call;
use api_types::notify::{self, Hidden, ReceiverCreated, ReceiverSpec};
use base64::prelude::{BASE64_STANDARD, Engine};
use http::{Response, StatusCode, Uri};
use model::control::{Query, Write};
use model::notify::{DEFAULT_AFTER, Format, Receiver, ReceiverAccess, ReceiverChange};
use ring::rand::{SecureRandom, SystemRandom};
use std::net::Ipv4Addr;
use std::time::Duration;

/// The bytes of a URL: what all servers accept.
const MAX_URL_BYTES: usize = 2048;
/// The longest wait for a message. A daily job may have run again by then.
const MAX_AFTER: Duration = Duration::from_secs(24 * 3600);
/// The bytes of a signing key. Standard Webhooks allows 24 to 64.
const KEY_BYTES: usize = 32;
/// The characters of an ID of Mattermost.
const MATTERMOST_ID_LEN: usize = 26;

/// Route `receiver.list`: Lists the receivers of notifications.
/// - Response 200 (`Vec<notify::Receiver>`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let cluster = swarm::cluster(&call.api).await?;
    let time = |at: model::Timestamp| api_types::Timestamp::from_unix_nanos(at.0);
    let all = cluster.receivers.iter().map(|it| {
        let failure = it.delivery.failure.as_ref();
        notify::Receiver {
            name: it.name.clone(),
            releases: it.releases,
            format: it.format.name().into(),
            host: parse(&it.access.url)
                .map(|it| domain(&it))
                .unwrap_or_default(),
            after: i64::try_from(it.after.as_nanos()).unwrap_or(i64::MAX),
            last_sent: it.delivery.last_sent.map(time),
            failing_since: failure.map(|it| time(it.since)),
            error: failure.map(|it| it.reason.clone()).unwrap_or_default(),
        }
    });
    Ok(json(&Vec::from_iter(all)))
}

/// Route `receiver.create`: Adds a receiver of notifications.
/// - Body (`notify::ReceiverSpec`)
/// - Response 201 (`notify::ReceiverCreated`)
pub(crate) async fn create(call: Call) -> Result<Response<Body>, ApiError> {
    let new = receiver(read_json(&call.headers, call.body).await?)?;
    let url = new.access.url.clone();
    let add = Box::new(ReceiverChange::Add(new));
    call.api.write(Write::Receivers(add)).await?;
    // The leader chooses the name, and a repeated request must get the key of the first.
    let cluster = swarm::cluster(&call.api).await?;
    let stored = cluster.receivers.iter().find(|it| it.access.url == url);
    let stored = stored
        .ok_or_else(|| ApiError::new(StatusCode::CONFLICT, "the receiver was removed meanwhile"))?;
    let created = ReceiverCreated {
        name: stored.name.clone(),
        releases: stored.releases,
        format: stored.format.name().into(),
        signing_key: Hidden(match stored.format {
            Format::Json => format!("whsec_{}", BASE64_STANDARD.encode(&stored.access.key)),
            _ => String::new(),
        }),
    };
    Ok(json_with(StatusCode::CREATED, &created))
}

/// Route `receiver.test`: Makes the leader send a test message or a ping, and fails unless the receiver accepts it.
/// - Response 204
pub(crate) async fn test(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    call.api
        .swarm
        .query(Query::TestReceiver(name.into()))
        .await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Route `receiver.remove`: Removes a receiver, with the messages that it has not accepted.
/// - Response 204
pub(crate) async fn remove(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let remove = Box::new(ReceiverChange::Remove(name.into()));
    call.api.write(Write::Receivers(remove)).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

fn receiver(spec: ReceiverSpec) -> Result<Receiver, ApiError> {
    let uri = parse(&spec.url.0).ok_or_else(|| {
        ApiError::bad_request(format!(
            "the URL is not valid: write https://HOST/PATH or http://HOST/PATH, in at most {MAX_URL_BYTES} bytes and without spaces or #"
        ))
    })?;
    let format = match spec.format.as_str() {
        "" => Some(guess(&uri)),
        name => Format::ALL.into_iter().find(|it| it.name() == name),
    };
    let format = format
        .ok_or_else(|| ApiError::bad_request("the format must be json, slack, ntfy or ping"))?;
    let after = match spec
        .after
        .map(|it| u64::try_from(it).map(Duration::from_nanos))
    {
        None if format == Format::Ping => Duration::ZERO,
        None => DEFAULT_AFTER,
        Some(_) if format == Format::Ping => {
            return Err(ApiError::bad_request(
                "a ping is sent each minute: omit --after",
            ));
        }
        Some(Ok(after)) if after <= MAX_AFTER => after,
        Some(_) => return Err(ApiError::bad_request("--after must be from 0s to 24h")),
    };
    let (mut url, mut key) = (spec.url.0, Vec::new());
    let path = uri.path().trim_end_matches('/');
    match format {
        Format::Json => {
            key.resize(KEY_BYTES, 0);
            let filled = SystemRandom::new().fill(&mut key);
            filled.map_err(|_| ApiError::internal("the kernel gives no random numbers"))?;
        }
        Format::Slack if is_discord(&uri) && !path.ends_with("/slack") => {
            url = url.replacen(uri.path(), &format!("{path}/slack"), 1);
        }
        Format::Ping if spec.releases => {
            return Err(ApiError::bad_request("a ping has no text: omit --releases"));
        }
        Format::Ntfy if path.is_empty() => {
            return Err(ApiError::bad_request(
                "the URL lacks a topic: write https://HOST/TOPIC",
            ));
        }
        _ => {}
    }
    Ok(Receiver {
        name: spec.name,
        releases: spec.releases,
        format,
        access: ReceiverAccess { url, key },
        after,
        ..Receiver::default()
    })
}

pub(super) fn parse(url: &str) -> Option<Uri> {
    let uri: Uri = url.parse().ok()?;
    let host = uri.host().filter(|it| !it.is_empty())?;
    let has_valid_port = uri.port_u16().is_some() || uri.authority()?.as_str().ends_with(host);
    let is_http = matches!(uri.scheme_str()?, "http" | "https");
    (is_http && has_valid_port && url.len() <= MAX_URL_BYTES && !url.contains('#')).then_some(uri)
}

/// The host without its subdomains, in which some services put the secret.
fn domain(uri: &Uri) -> String {
    let host = uri.host().unwrap_or_default();
    let start = match host.rmatch_indices('.').nth(1) {
        Some((dot, _)) if host.parse::<Ipv4Addr>().is_err() => dot + 1,
        _ => 0,
    };
    host[start..].to_ascii_lowercase()
}

fn is_discord(uri: &Uri) -> bool {
    matches!(domain(uri).as_str(), "discord.com" | "discordapp.com")
        && uri.path().contains("/webhooks/")
}

fn guess(uri: &Uri) -> Format {
    let is_id =
        |id: &str| id.len() == MATTERMOST_ID_LEN && id.bytes().all(|it| it.is_ascii_alphanumeric());
    let is_mattermost = uri
        .path()
        .rsplit_once("/hooks/")
        .is_some_and(|(_, id)| is_id(id));
    match uri.host().unwrap_or_default().to_ascii_lowercase().as_str() {
        "hooks.slack.com" => Format::Slack,
        "hc-ping.com" => Format::Ping,
        host if host.starts_with("ntfy.") => Format::Ntfy,
        _ if is_mattermost || is_discord(uri) => Format::Slack,
        _ => Format::Json,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &str, format: &str, after: Option<i64>) -> Result<Receiver, ApiError> {
        let spec = ReceiverSpec {
            releases: false,
            name: String::new(),
            url: url.into(),
            format: format.into(),
            after,
        };
        assert!(format == url || !format!("{spec:?}").contains(url));
        receiver(spec)
    }

    #[test]
    fn the_format_follows_the_url_unless_it_is_given() {
        for (url, format, shown) in [
            (
                "https://hooks.slack.com/services/T/B/x",
                "slack",
                "slack.com",
            ),
            (
                "https://a.test/hooks/abcdefghijklmnopqrstuvwxy1",
                "slack",
                "a.test",
            ),
            (
                "https://discord.com/api/webhooks/1/x/slack",
                "slack",
                "discord.com",
            ),
            ("https://:token@ntfy.a.test:8443/topic", "ntfy", "a.test"),
            ("https://hc-ping.com/x", "ping", "hc-ping.com"),
            ("http://192.0.2.1/hooks/deploy", "json", "192.0.2.1"),
            ("http://[2001:db8::1]:80", "json", "[2001:db8::1]"),
        ] {
            let guessed = read(url, "", None).unwrap();
            assert_eq!((guessed.format.name(), &*guessed.access.url), (format, url));
            assert_eq!(domain(&parse(url).unwrap()), shown);
            let key = || read(url, "json", None).unwrap().access.key;
            assert_ne!(key(), key());
        }
        let discord = read(
            "https://discord.com/api/webhooks/1/x/?thread_id=2",
            "",
            None,
        );
        assert!(
            discord
                .unwrap()
                .access
                .url
                .ends_with("/1/x/slack?thread_id=2")
        );
    }

    #[test]
    fn refusals_do_not_quote_the_url() {
        let (good, long) = ("https://hunter2.test", "x".repeat(MAX_URL_BYTES));
        for refused in [
            read("a.test/hunter2", "", None),
            read("ftp://a.test/hunter2", "", None),
            read("https://a.test:99999/hunter2", "", None),
            read("https://a.test/hunter2\r\nA: b", "", None),
            read(&format!("{good}/{long}"), "", None),
            read(good, good, None),
            read(good, "ntfy", None),
            read(good, "ping", Some(1)),
            read(good, "", Some(-1)),
            read(good, "", Some(i64::MAX)),
        ] {
            let error = refused.unwrap_err();
            assert_eq!(error.status, StatusCode::BAD_REQUEST);
            assert!(!format!("{error:?}").contains("hunter2"));
        }
    }
}
