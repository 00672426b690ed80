//! `/providers`: the hosting providers whose APIs the leader calls. No response quotes a token, a URL or a template.

use super::routing::write;
use super::swarm;
use crate::ApiError;
use crate::body::{Body, json, read_json};
use crate::router::Call;
use api_types::provider as types;
use http::{Response, StatusCode};
use model::control::Query;
use model::provider::{ProviderChange, ProviderSpec};
use model::routing::RoutingWrite;
use provider::{Action, SHIPPED, Template};
use std::collections::BTreeSet;
use std::time::Duration;

/// The bytes of a token. Real ones have under a hundred.
const MAX_TOKEN_BYTES: usize = 4096;
/// The longest wait for name servers. An order keeps one of a few turns meanwhile.
const MAX_DNS_WAIT: Duration = Duration::from_secs(3600);

/// Route `provider.list`: Lists the providers, with the last call about each address and name.
/// - Response 200 (`Vec<provider::Provider>`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let cluster = swarm::cluster(&call.api).await?;
    let all = cluster.routing.providers.iter().map(|it| {
        let calls = it.calls.iter().map(|it| types::ProviderCall {
            subject: it.goal.subject.clone(),
            value: it.goal.value.clone(),
            goal: it.goal.to_string(),
            confirmed_at: it
                .confirmed_at
                .map(|at| api_types::Timestamp::from_unix_nanos(at.0)),
            error: it.failure.clone().unwrap_or_default().reason,
        });
        let shipped = SHIPPED.iter().find(|(name, _)| *name == it.spec.template);
        types::Provider {
            name: it.spec.name.clone(),
            template: shipped.map_or("custom", |it| it.0).into(),
            zones: it.spec.zones.clone(),
            records: it.spec.records.clone(),
            calls: calls.collect(),
        }
    });
    Ok(json(&Vec::from_iter(all)))
}

/// Route `provider.set`: Adds a provider, or changes its settings.
/// - Body (`provider::ProviderSpec`)
/// - Response 204
pub(crate) async fn set(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let sent = read_json(&call.headers, call.body).await?;
    let old = swarm::cluster(&call.api)
        .await?
        .routing
        .provider(name)
        .map(|it| it.spec.clone());
    let old = ProviderSpec {
        name: name.into(),
        ..old.unwrap_or_default()
    };
    let set = ProviderChange::Set(changed(old, sent).map_err(ApiError::bad_request)?);
    write(
        &call.api,
        RoutingWrite::Provider(set),
        StatusCode::NO_CONTENT,
    )
    .await
}

/// Route `provider.test`: Looks up the nodes, tries the token's right to write, and adds and removes a TXT record in each zone.
/// - Response 200 (`Vec<provider::ProviderFinding>`)
pub(crate) async fn test(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let found = call
        .api
        .swarm
        .query(Query::TestProvider(name.into()))
        .await?;
    let all = found.tested.into_iter().map(|it| types::ProviderFinding {
        subject: it.subject,
        failed: it.is_failure,
        text: it.text,
    });
    Ok(json(&Vec::from_iter(all)))
}

/// Route `provider.remove`: Removes a provider. Its DNS records stay as they are.
/// - Response 204
pub(crate) async fn remove(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    write(
        &call.api,
        RoutingWrite::Provider(ProviderChange::Remove(name.into())),
        StatusCode::NO_CONTENT,
    )
    .await
}

fn changed(mut spec: ProviderSpec, sent: types::ProviderSpec) -> Result<ProviderSpec, String> {
    if spec.template.is_empty() && sent.template.is_empty() {
        return Err(format!(
            "a new provider needs --template: {}, or a file",
            SHIPPED.map(|it| it.0).join(", ")
        ));
    }
    let is_new = !sent.template.is_empty() && sent.template != spec.template;
    let template = Template::read(if is_new {
        &sent.template
    } else {
        &spec.template
    })?;
    // The stored token never goes to another place.
    if is_new || !sent.url.is_empty() || !sent.token.0.is_empty() {
        spec.token.text = sent.token.0;
    }
    if is_new {
        (spec.template, spec.url, spec.dns_wait) =
            (sent.template, template.url().into(), template.dns_wait());
    }
    if !sent.url.is_empty() {
        spec.url = sent.url.trim_end_matches('/').into();
    }
    let token = &spec.token.text;
    if !(1..=MAX_TOKEN_BYTES).contains(&token.len())
        || !token.bytes().all(|it| matches!(it, b' '..=b'~'))
    {
        return Err(format!(
            "give --token-file with the API's token, as one line of at most {MAX_TOKEN_BYTES} ASCII characters"
        ));
    }
    if super::notify::parse(&spec.url).is_none_or(|it| it.query().is_some()) {
        return Err(
            "give --url with the API's address, such as https://dns.example.com/api/v1".into(),
        );
    }
    if let Some(nanos) = sent.dns_wait {
        let wait = u64::try_from(nanos).ok().map(Duration::from_nanos);
        spec.dns_wait = wait
            .filter(|it| *it <= MAX_DNS_WAIT)
            .ok_or("--dns-wait must be from 0s to 1h")?;
    }
    for (names, sent) in [
        (&mut spec.zones, sent.zones),
        (&mut spec.records, sent.records),
    ] {
        if let Some(sent) = sent {
            *names = Vec::from_iter(BTreeSet::from_iter(
                sent.iter().map(|it| model::route::normal_host(it)),
            ));
        }
    }
    let has_dns = template.has(Action::SetRecord) && template.has(Action::RemoveRecord);
    if !spec.zones.is_empty() && !has_dns {
        return Err("--zone needs a template with the actions set_record and remove_record".into());
    }
    spec.moves_addresses = template.has(Action::MoveAddress);
    spec.has_newer_template = template.is_newer();
    Ok(spec)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_change_keeps_the_rest_but_never_sends_the_stored_token_elsewhere() {
        let change = |old: &ProviderSpec, sent| changed(old.clone(), from_value(sent).unwrap());
        let first = change(
            &ProviderSpec::default(),
            json!({"Template": "hetzner", "Token": "t", "Zones": ["Example.com."]}),
        )
        .unwrap();
        let second = change(&first, json!({"Records": ["example.com"]})).unwrap();
        assert_eq!(
            (&second.token, &second.zones),
            (&first.token, &second.records)
        );
        for sent in [
            json!({"URL": "https://other.test"}),
            json!({"Template": "cloudflare"}),
            json!({"Token": "a\nb"}),
        ] {
            assert!(change(&first, sent).unwrap_err().contains("--token-file"));
        }
    }
}
