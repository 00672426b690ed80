//! Requests other than plain JSON calls: hijacked connections, HEAD requests, and calls to the engines of other hosts.

use super::{Body, BoxedFuture, Client, Query, boxed, empty, refusal, request, transport};
use crate::error::{Error, Result};
use http::header::{CONNECTION, CONTENT_TYPE, HeaderName, UPGRADE};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde::Serialize;

/// A connection upgraded from HTTP that carries a process's input and output.
pub type Hijacked = TokioIo<Upgraded>;

impl Client {
    /// Returns a client for the same daemon that prepends `prefix` to each path.
    pub fn under(&self, prefix: impl Into<String>) -> Client {
        Client {
            prefix: prefix.into(),
            greeting: self.greeting.clone(),
            accepts_any_release: self.accepts_any_release,
            failover: self.failover.clone(),
            ..Client::new(self.host.clone(), self.fixed_version.clone())
        }
    }

    /// Sends a POST on a new connection and returns the upgraded connection.
    pub async fn hijack(
        &self,
        path: &str,
        query: Query<'_>,
        body: Option<&impl Serialize>,
    ) -> Result<Hijacked> {
        let json = body.map(serde_json::to_vec).transpose();
        let json = json.map_err(|err| Error::Transport(err.to_string()))?;
        self.hijack_with(path, query, json.unwrap_or_default())
            .await
    }

    fn hijack_with<'a>(
        &'a self,
        path: &'a str,
        query: Query<'a>,
        json: Vec<u8>,
    ) -> BoxedFuture<'a, Hijacked> {
        Box::pin(async move {
            let body = Full::new(json.into()).map_err(|never| match never {});
            let mut request = request(
                Method::POST,
                &self.uri(path, query).await?,
                body.boxed_unsync(),
            )?;
            let headers = [
                (CONNECTION, "Upgrade"),
                (UPGRADE, "tcp"),
                (CONTENT_TYPE, "application/json"),
                (HeaderName::from_static(api_types::IMMEDIATE_STREAM), "1"),
            ];
            request
                .headers_mut()
                .extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
            self.upgrade(request, "tcp").await
        })
    }

    /// Opens an HTTP/2 connection. These paths have no API version prefix.
    pub async fn http2(&self, path: &str, headers: &[(&'static str, &str)]) -> Result<Hijacked> {
        let mut request = request(Method::POST, path, empty())?;
        for (name, value) in [("connection", "Upgrade"), ("upgrade", "h2c")]
            .iter()
            .chain(headers)
        {
            let value =
                HeaderValue::from_str(value).map_err(|err| Error::Transport(err.to_string()))?;
            request.headers_mut().append(*name, value);
        }
        self.upgrade(request, "h2c").await
    }

    fn upgrade<'a>(
        &'a self,
        request: Request<Body>,
        protocol: &'a str,
    ) -> BoxedFuture<'a, Hijacked> {
        Box::pin(async move {
            let mut sender = self.connect_for(request.method(), request.uri()).await?;
            let response = sender.send_request(request).await.map_err(transport)?;
            match response.status() {
                StatusCode::SWITCHING_PROTOCOLS => hyper::upgrade::on(response)
                    .await
                    .map(TokioIo::new)
                    .map_err(transport),
                status if status.is_success() => Err(Error::Failed(format!(
                    "unable to upgrade to {protocol}, received {status}: a proxy in front of the daemon must forward the Upgrade header"
                ))),
                _ => Err(refusal(response.map(boxed)).await),
            }
        })
    }

    /// Sends a HEAD and returns the response headers.
    pub fn head<'a>(&'a self, path: &'a str, query: Query<'a>) -> BoxedFuture<'a, HeaderMap> {
        Box::pin(async move {
            let uri = self.uri(path, query).await?;
            let response = self.send(request(Method::HEAD, &uri, empty())?).await?;
            if !response.status().is_success() {
                return Err(refusal(response).await);
            }
            Ok(response.into_parts().0.headers)
        })
    }

    /// Sends a POST without a body and discards the response. 304 Not Modified counts as success.
    pub async fn post_action(&self, path: &str, query: Query<'_>) -> Result<()> {
        match self.post(path, query, None::<&()>).await {
            Ok(_) | Err(Error::Api { status: 304, .. }) => Ok(()),
            Err(err) => Err(err),
        }
    }
}
