//! The `LLBBridge` service, without LLB: the only supported graphs name a result or a remote context.

use crate::control::Connection;
use crate::job::{Job, once};
use crate::report::{self, status};
use crate::{attributes, policy};
use builder::{Error, Result, Solved};
use buildkit::proto::{
    ApiCap, BridgeResult, BridgeSolveRequest, BridgeSolveResponse, Definition, Empty,
    EvaluateRequest, Op, OpInput, PongResponse, Ref, SourceOp, WorkerRecord,
};
use buildkit::{Message, Status};
use images::Digest;

const BRIDGE_CAPS: &[&str] = &[
    "solve.base",
    "return",
    "returnmap",
    "importcaches",
    "statfile",
    "proto.refarray",
    "reference.output",
    "frontend.inputs",
    "gateway.evaluate",
    "gateway.solve.evaluate",
];
/// The two caches are advertised so that using them causes a warning. Otherwise clients would drop them silently.
const BUILDER_CAPS: &[&str] = &[
    "exporter.multiple",
    "gc.freespacefilter",
    "cache.gha",
    "cache.s3",
];
/// The prefix of a result ID that is used as the source of a graph.
const RESULT_SCHEME: &str = "starling-result://";

pub(crate) fn pong(worker: WorkerRecord) -> PongResponse {
    let enabled = |ids: &[&str]| {
        ids.iter()
            .map(|id| ApiCap {
                id: (*id).to_owned(),
                enabled: true,
            })
            .collect()
    };
    PongResponse {
        frontend_api_caps: enabled(BRIDGE_CAPS),
        llb_caps: enabled(&[BUILDER_CAPS, policy::CAPS].concat()),
        workers: vec![worker],
    }
}

pub(crate) async fn solve(
    connection: &Connection,
    job: &Job,
    call: BridgeSolveRequest,
) -> Result<BridgeSolveResponse, Status> {
    tokio::select! {
        biased;
        why = once(&job.ended) => Err(why),
        result = build(connection, job, call) => Ok(BridgeSolveResponse { result: Some(result.map_err(status)?) }),
    }
}

async fn build(
    connection: &Connection,
    job: &Job,
    call: BridgeSolveRequest,
) -> Result<BridgeResult> {
    if let Some(id) = call.definition.as_ref().and_then(policy::remote_context) {
        return Ok(BridgeResult {
            reference: Some(Ref { id, def: None }),
            ..BridgeResult::default()
        });
    }
    let request = job.request(connection, &call).await?;
    let client = job.client(connection, &call.frontend_opt).await?;
    let (builder, progress) = (&connection.server.builder, job.feed.progress());
    if attributes::is_check(&call.frontend_opt)? {
        let checked = client
            .while_connected(builder.check(request, client.clone(), &progress))
            .await?;
        let metadata = report::checked(&checked)
            .into_iter()
            .map(|(key, text)| (key, text.into()));
        return Ok(BridgeResult {
            metadata: metadata.collect(),
            ..BridgeResult::default()
        });
    }
    let solved = client
        .while_connected(builder.solve(request, client.clone(), &progress))
        .await?;
    let metadata = [(
        "containerimage.config".to_owned(),
        solved.config().to_vec().into(),
    )]
    .into();
    let mut results = isolation::lock(&job.results);
    let id = format!("{}/{}", job.solve_request.reference, results.len());
    results.push(solved);
    Ok(BridgeResult {
        reference: Some(Ref {
            def: Some(graph(&id)),
            id,
        }),
        refs: None,
        metadata,
    })
}

/// Evaluation is never lazy: a result that has an ID is already built.
pub(crate) fn evaluate(connection: &Connection, request: &EvaluateRequest) -> Result<()> {
    result(connection, &request.reference).map(drop)
}

pub(crate) fn result(connection: &Connection, id: &str) -> Result<Solved> {
    let found = id.rsplit_once('/').and_then(|(job, number)| {
        let job = connection.jobs.get(job)?;
        let results = isolation::lock(&job.results);
        results.get(number.parse::<usize>().ok()?).cloned()
    });
    found.ok_or_else(|| {
        Error::not_found(format!(
            "the result {id:?} of another build no longer exists: build again"
        ))
    })
}

/// The graph that the client sends back to use the result as another build's context: a source and the terminal op.
fn graph(id: &str) -> Definition {
    let source = SourceOp {
        identifier: format!("{RESULT_SCHEME}{id}"),
        ..SourceOp::default()
    };
    let source = Op {
        source: Some(source),
        ..Op::default()
    }
    .encode_to_vec();
    let input = OpInput {
        digest: Digest::of(&source).to_string(),
        index: 0,
    };
    let steps = [
        source,
        Op {
            inputs: vec![input],
            ..Op::default()
        }
        .encode_to_vec(),
    ];
    Definition {
        metadata: steps
            .iter()
            .map(|step| (Digest::of(step).to_string(), Empty {}))
            .collect(),
        def: steps.into_iter().map(Into::into).collect(),
        source: None,
    }
}

/// The result that a [`graph`] names.
pub(crate) fn input(
    connection: &Connection,
    name: &str,
    graph: Option<&Definition>,
) -> Result<Solved> {
    let graph = graph.ok_or_else(|| Error::invalid(format!("the input {name:?} was not sent")))?;
    if let [source, _] = graph.def.as_slice()
        && let Ok(Op {
            source: Some(source),
            ..
        }) = Op::decode(source.clone())
        && let Some(id) = source.identifier.strip_prefix(RESULT_SCHEME)
    {
        return result(connection, id);
    }
    Err(no_llb())
}

pub(crate) fn refuse_llb(graph: Option<&Definition>) -> Result<()> {
    match graph {
        Some(graph) if !graph.def.is_empty() => Err(no_llb()),
        _ => Ok(()),
    }
}

fn no_llb() -> Error {
    Error::unsupported("LLB is not supported: send a Dockerfile to the frontend dockerfile.v0")
}
