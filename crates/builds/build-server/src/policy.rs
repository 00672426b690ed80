//! Source policies are rejected. However, newer versions of buildx search for one by default whenever the context is
//! not a directory, and those builds must work.

use crate::client::Client;
use crate::control::Connection;
use crate::job::Job;
use api_types::StringMap;
use builder::{ContextSource, Error, Progress, Result};
use buildkit::proto::{Definition, Op, PolicyResponse, SourcePolicy, StatFileRequest};
use buildkit::{Message, names};

/// The prefix before the address in the ID of a remote context, which can only be searched for a policy.
const REMOTE: &str = "remote:";
/// The client checks for each of these before it sends the graph of [`remote_context`].
pub(crate) const CAPS: &[&str] = &[
    "constraints",
    "platform",
    "meta.description",
    "file.base",
    "source.http",
    "source.git",
    "source.git.checksum",
    "source.git.fullurl",
    "source.git.httpauth",
    "source.git.keepgitdir",
    "source.git.knownsshhosts",
    "source.git.mountsshsock",
    "source.git.skipsubmodules",
    "source.git.subdir",
];

fn refusal() -> Error {
    Error::unsupported(
        "source policies are not supported: build without one (--policy disabled=true), and pin images by their digests",
    )
}

pub(crate) fn refuse_rules(policies: &[SourcePolicy]) -> Result<()> {
    policies
        .iter()
        .all(|policy| policy.rules.is_empty())
        .then_some(())
        .ok_or_else(refusal)
}

/// Rejects a session that has a policy. Only a session without one allows a request that names no source.
pub(crate) async fn refuse_verifier(connection: &Connection, session: &str) -> Result<()> {
    if session.is_empty() {
        return Ok(());
    }
    let client = Client::find(&connection.server, session, &StringMap::new()).await?;
    match client.ask(names::CHECK_POLICY, "").await {
        Ok(Some(PolicyResponse {
            decision: Some(decision),
        })) if decision.action == 0 => Ok(()),
        _ => Err(refusal()),
    }
}

/// An id for a graph that only fetches a repository, or fetches and unpacks a tar.
pub(crate) fn remote_context(graph: &Definition) -> Option<String> {
    let source = Op::decode(graph.def.first()?.clone()).ok()?.source?;
    match (source.identifier.split_once("://")?, graph.def.len()) {
        (("git", rest), 2) => {
            let fragment = rest.find('#').map_or("", |at| &rest[at..]);
            Some(format!(
                "{REMOTE}{}{fragment}",
                source.attrs.get("git.fullurl")?
            ))
        }
        (("http" | "https", _), 3) => Some(format!("{REMOTE}{}", source.identifier)),
        _ => None,
    }
}

/// `LLBBridge/StatFile`. Always returns an error. The client continues if the error is that the file does not exist.
pub(crate) async fn search(connection: &Connection, job: &Job, request: StatFileRequest) -> Error {
    let Some(address) = request.reference.strip_prefix(REMOTE) else {
        return Error::unsupported(
            "the files of a result cannot be read here: use an output of type local",
        );
    };
    // After an error here, buildx 0.34 closes its display but keeps listening, and panics on further progress.
    let silent = Progress::new(drop);
    let found = async {
        let (context, client) = (
            ContextSource::Remote(address.to_owned()),
            job.client(connection, &StringMap::new()).await?,
        );
        connection
            .server
            .builder
            .require_file(&context, &request.path, client, &silent)
            .await
    };
    found.await.err().unwrap_or_else(refusal)
}
