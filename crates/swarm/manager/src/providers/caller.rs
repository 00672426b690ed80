//! Sends requests to a provider. Like notifications, they follow `HTTPS_PROXY` but no redirect.
//!
//! The leader's host may be the one that has lost its connection to the internet. So if the leader gets no answer, other
//! managers send its requests.

use crate::certificates::transport::parse_retry_after;
use crate::control::{LocalControl, forward};
use crate::notify::send::{broken, connect, failed};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::header::RETRY_AFTER;
use leader::notify::Undelivered;
use model::provider::ProviderSpec;
use provider::Run;
use reqwest::{Client, Method, Url};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use wire::pb::routing::{ProviderAnswer, ProviderRequest};

/// The time for one request with its answer. A newer goal for the same subject waits that long at most.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time that a request gets beyond [`REQUEST_TIMEOUT`] if another manager sends it.
const RELAY_SLACK: Duration = Duration::from_secs(2);
/// How long a GET request may go unanswered before the next manager sends it too. A dead link gives no error to wait for.
const NEXT_MANAGER_AFTER: Duration = Duration::from_secs(2);
/// The largest answer in bytes: many times the largest page of a list.
const MAX_ANSWER_BYTES: usize = 4 << 20;
/// The pause before a busy provider is asked again, and how long one run waits for it in all. Its operations take seconds.
const BUSY_PAUSE: Duration = Duration::from_millis(500);
const BUSY_LIMIT: Duration = Duration::from_secs(30);

/// Who sends a request: the manager at this address, or this manager for `None`.
type Sender = Option<String>;

/// The connection to a provider for one attempt.
pub(super) struct Caller<'a> {
    here: &'a LocalControl,
    spec: &'a ProviderSpec,
    client: Client,
    /// The sender that has first got an answer. It sends all further requests of the attempt.
    sender: Option<Sender>,
}

impl<'a> Caller<'a> {
    pub(super) async fn new(
        here: &'a LocalControl,
        spec: &'a ProviderSpec,
    ) -> Result<Caller<'a>, Undelivered> {
        Ok(Caller {
            here,
            spec,
            client: client(&spec.url).await?,
            sender: None,
        })
    }

    /// Sends the requests of a run, each only if `may_send` allows it.
    pub(super) async fn complete<F: Future<Output = bool>>(
        &mut self,
        run: &mut Run<'_>,
        may_send: impl Fn() -> F,
    ) -> Result<(), Undelivered> {
        let mut busy_since = None;
        while let Some(next) = run.request().map_err(failed)? {
            if let Some(why) = run.waits_for() {
                if busy_since.get_or_insert_with(Instant::now).elapsed() > BUSY_LIMIT {
                    return Err(failed(format!("{why}, after {BUSY_LIMIT:?}")));
                }
                sleep(BUSY_PAUSE).await;
            }
            if !may_send().await {
                return Err(failed("the leader has lost its quorum".into()));
            }
            let (header_names, header_values) = next.headers.into_iter().unzip();
            let request = ProviderRequest {
                provider: self.spec.name.clone(),
                url: self.spec.url.clone(),
                method: next.method,
                path: next.path,
                header_names,
                header_values,
                body: next.body,
            };
            let answer = self.send(&request).await?;
            let status = u16::try_from(answer.status).unwrap_or_default();
            run.answer(status, &answer.data)
                .map_err(|reason| Undelivered {
                    retry_after: parse_retry_after(&answer.retry_after),
                    ..failed(reason)
                })?;
        }
        Ok(())
    }

    /// The possible senders, in the order in which they are tried: this manager, and then the other managers that it reaches.
    fn senders(&self) -> Vec<Sender> {
        let (raft, mut all) = (&self.here.raft, vec![None]);
        let reachable = raft.reachability();
        let others = raft.members().into_iter().filter(|member| {
            member.node_id != self.here.node.as_str() && reachable.contains(&(member.raft_id, true))
        });
        all.extend(others.map(|it| Some(it.addr)));
        all
    }

    async fn send(&mut self, request: &ProviderRequest) -> Result<ProviderAnswer, Undelivered> {
        let (sender, answer) = self.first_answer(request).await?;
        self.sender = Some(sender);
        Ok(answer)
    }

    async fn first_answer(
        &self,
        request: &ProviderRequest,
    ) -> Result<(Sender, ProviderAnswer), Undelivered> {
        let senders = self
            .sender
            .clone()
            .map_or_else(|| self.senders(), |it| vec![it]);
        let (mut senders, mut running, mut errors) =
            (senders.into_iter(), FuturesUnordered::new(), Vec::new());
        loop {
            if let Some(sender) = senders.next() {
                running.push(async move { (self.send_by(&sender, request).await, sender) });
            }
            tokio::select! {
                done = running.next() => match done {
                    Some((Ok(answer), sender)) => return Ok((sender, answer)),
                    Some((Err(error), sender)) => errors.push((sender, error.reason)),
                    None => break,
                },
                () = sleep(NEXT_MANAGER_AFTER), if request.method == "GET" && senders.len() > 0 => {}
            }
        }
        let others = if errors.len() > 1 {
            "; other managers have tried too"
        } else {
            ""
        };
        let (_, own) = errors.into_iter().min().unwrap_or_default();
        Err(failed(own + others))
    }

    async fn send_by(
        &self,
        sender: &Sender,
        request: &ProviderRequest,
    ) -> Result<ProviderAnswer, Undelivered> {
        let Some(address) = sender else {
            return send(&self.client, request.clone()).await;
        };
        let relayed = async {
            let channel = self.here.connector.forwarding_channel(address).await.ok()?;
            forward::control(channel)
                .call_provider(request.clone())
                .await
                .ok()
        };
        let answer = timeout(REQUEST_TIMEOUT + RELAY_SLACK, Box::pin(relayed)).await;
        let lost = || {
            failed(format!(
                "the leader cannot reach it, nor can the manager at {address}"
            ))
        };
        answer
            .ok()
            .flatten()
            .map(tonic::Response::into_inner)
            .ok_or_else(lost)
    }
}

/// Sends a request for the leader, but only to a provider that this manager knows too.
pub(crate) async fn relay(
    here: &LocalControl,
    request: ProviderRequest,
) -> Result<ProviderAnswer, Undelivered> {
    let cluster = here.machine.view().cluster().cloned();
    let provider = cluster
        .as_ref()
        .and_then(|it| it.routing.provider(&request.provider));
    if !provider.is_some_and(|it| leads_to(&request, &it.spec)) {
        return Err(failed("this manager knows no such provider".into()));
    }
    send(&client(&request.url).await?, request).await
}

fn leads_to(request: &ProviderRequest, spec: &ProviderSpec) -> bool {
    request.url == spec.url && request.path.starts_with('/')
}

async fn client(url: &str) -> Result<Client, Undelivered> {
    connect(Url::parse(url).map_err(|it| broken(&it))?).await
}

async fn send(client: &Client, next: ProviderRequest) -> Result<ProviderAnswer, Undelivered> {
    let unreached = |error: reqwest::Error| broken(&error.without_url());
    let method: Method = next.method.parse().map_err(|it| broken(&it))?;
    let mut request = client
        .request(method, format!("{}{}", next.url, next.path))
        .timeout(REQUEST_TIMEOUT);
    for (name, value) in next.header_names.into_iter().zip(next.header_values) {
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
    let retry_after = answer
        .headers()
        .get(RETRY_AFTER)
        .and_then(|it| it.to_str().ok());
    Ok(ProviderAnswer {
        status: answer.status().as_u16().into(),
        retry_after: retry_after.unwrap_or_default().into(),
        data: body.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_sends_the_leaders_request_only_to_the_providers_url() {
        let spec = ProviderSpec {
            url: "https://api.test".into(),
            ..ProviderSpec::default()
        };
        for (url, path, is_sent) in [
            ("https://api.test", "/servers", true),
            ("https://other.test", "/servers", false),
            ("https://api.test", ".other.test/", false),
        ] {
            let request = ProviderRequest {
                url: url.into(),
                path: path.into(),
                ..ProviderRequest::default()
            };
            assert_eq!(leads_to(&request, &spec), is_sent);
        }
    }
}
