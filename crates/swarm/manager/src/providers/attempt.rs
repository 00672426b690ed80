//! The requests of one attempt. Like notifications, they follow `HTTPS_PROXY` but no redirect, and no error quotes an answer.

use crate::certificates::transport::parse_retry_after;
use crate::control::LocalControl;
use crate::notify::send::{broken, connect, failed};
use http::header::RETRY_AFTER;
use leader::notify::Undelivered;
use leader::providers::Outcome;
use model::provider::{Goal, ProviderSpec, Purpose};
use provider::{Action, Run, Template};
use reqwest::{Method, Url};
use std::time::Duration;

/// The time for one request with its answer. A newer goal for the same subject waits that long at most.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The bytes of an answer: many times the largest page of a list.
const MAX_ANSWER_BYTES: usize = 4 << 20;

/// A panic over a provider's answer fails only this attempt.
pub(super) async fn make(here: &LocalControl, spec: &ProviderSpec, goal: &Goal) -> Outcome {
    let outcome = isolation::catch_async(send_all(here, spec, goal)).await;
    outcome.map_err(|it| failed(it.to_string()))?
}

fn begin<'a>(template: &'a Template, spec: &ProviderSpec, goal: &Goal) -> Run<'a> {
    let (token, name, value) = (("token", &*spec.token.text), &*goal.subject, &*goal.value);
    let (action, kind) = match goal.purpose {
        Purpose::Address => {
            return Run::new(
                template,
                Action::MoveAddress,
                &[token, ("address", name), ("server", value)],
            );
        }
        Purpose::Record => (
            Action::SetRecord,
            if value.contains(':') { "AAAA" } else { "A" },
        ),
        Purpose::Challenge if template.has(Action::AddRecord) => (Action::AddRecord, "TXT"),
        Purpose::Challenge => (Action::SetRecord, "TXT"),
        Purpose::Cleanup => (Action::RemoveRecord, "TXT"),
    };
    let zone = spec.zone_of(name).unwrap_or_default();
    let relative = name.strip_suffix(&format!(".{zone}")).unwrap_or("@");
    let quoted = format!("\"{value}\"");
    let data = if kind == "TXT" { &quoted } else { value };
    Run::new(
        template,
        action,
        &[
            token,
            ("zone", zone),
            ("name", name),
            ("relative", relative),
            ("type", kind),
            ("value", value),
            ("data", data),
        ],
    )
}

/// Whether this manager still leads, and the goal is still the committed one.
async fn is_current(here: &LocalControl, spec: &ProviderSpec, goal: &Goal) -> bool {
    here.raft.read_barrier().await.is_ok() && {
        let view = here.machine.view();
        let provider = view
            .cluster()
            .and_then(|it| it.routing.provider(&spec.name));
        provider.is_some_and(|it| it.spec == *spec && it.calls.iter().any(|it| it.goal == *goal))
    }
}

async fn send_all(here: &LocalControl, spec: &ProviderSpec, goal: &Goal) -> Outcome {
    let template = Template::read(&spec.template).map_err(failed)?;
    let client = connect(Url::parse(&spec.url).map_err(|it| broken(&it))?).await?;
    let unreached = |error: reqwest::Error| broken(&error.without_url());
    let mut run = begin(&template, spec, goal);
    while let Some(next) = run.request().map_err(failed)? {
        if !is_current(here, spec, goal).await {
            return Err(failed("the leader has lost its quorum".into()));
        }
        let method: Method = next.method.parse().map_err(|it| broken(&it))?;
        let mut request = client
            .request(method, format!("{}{}", spec.url, next.path))
            .timeout(REQUEST_TIMEOUT);
        for (name, value) in next.headers {
            request = request.header(name, value);
        }
        if let Some(body) = next.body {
            request = request.body(body);
        }
        let (mut answer, mut body) = (request.send().await.map_err(unreached)?, Vec::new());
        while let Some(chunk) = answer.chunk().await.map_err(unreached)? {
            body.extend(chunk);
            if body.len() > MAX_ANSWER_BYTES {
                return Err(failed(format!(
                    "its answer has more than {MAX_ANSWER_BYTES} bytes"
                )));
            }
        }
        run.answer(answer.status().as_u16(), &body)
            .map_err(|reason| Undelivered {
                retry_after: answer
                    .headers()
                    .get(RETRY_AFTER)
                    .and_then(|it| parse_retry_after(it.to_str().ok()?)),
                ..failed(reason)
            })?;
    }
    Ok(run.is_confirmed())
}
