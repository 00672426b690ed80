//! Source policies are refused. But newer versions of buildx look for one unasked whenever the context is no directory, and those
//! builds must work.

use super::client::Client;
use super::control::Door;
use super::job::Job;
use api_types::StringMap;
use builder::{ContextSource, Error, Progress, Result};
use buildkit::proto::{Definition, Op, PolicyResponse, SourcePolicy, StatFileRequest};
use buildkit::{Message, names};

/// Before its address, in the id of a context that can only be searched for a policy.
const REMOTE: &str = "remote:";
/// The client checks for each of these before it sends the graph of [`remote_context`].
pub(super) const ABILITIES: &[&str] = &[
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

pub(super) fn refuse_rules(policies: &[SourcePolicy]) -> Result<()> {
    policies
        .iter()
        .all(|policy| policy.rules.is_empty())
        .then_some(())
        .ok_or_else(refusal)
}

/// Refuses a session that has a policy. Asked about no source at all, only one that has none allows it.
pub(super) async fn refuse_verifier(door: &Door, session: &str) -> Result<()> {
    if session.is_empty() {
        return Ok(());
    }
    let client = Client::find(&door.builds, session, &StringMap::new()).await?;
    match client.ask(names::CHECK_POLICY, "").await {
        Ok(Some(PolicyResponse {
            decision: Some(decision),
        })) if decision.action == 0 => Ok(()),
        _ => Err(refusal()),
    }
}

/// An id for a graph that only fetches a repository, or fetches and unpacks a tar.
pub(super) fn remote_context(graph: &Definition) -> Option<String> {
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

/// `LLBBridge/StatFile`. The answer is always an error; the client goes on when it says that there is no such file.
pub(super) async fn search(door: &Door, job: &Job, request: StatFileRequest) -> Error {
    let Some(address) = request.reference.strip_prefix(REMOTE) else {
        return Error::unsupported(
            "the files of a result cannot be read here: use an output of type local",
        );
    };
    // After an error here buildx 0.34 closes its display but still listens: progress that arrives then makes it panic.
    let silent = Progress::new(drop);
    let found = async {
        let (context, client) = (
            ContextSource::Remote(address.to_owned()),
            job.client(door, &StringMap::new()).await?,
        );
        door.builds
            .builder
            .require_file(&context, &request.path, client, &silent)
            .await
    };
    found.await.err().unwrap_or_else(refusal)
}
