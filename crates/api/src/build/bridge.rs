//! The service `LLBBridge`, without LLB: the only graphs that are known name a result or a remote context.

use super::control::Door;
use super::job::{Job, once};
use super::report::{self, status};
use super::{attributes, policy};
use builder::{Error, Result, Solved};
use buildkit::proto::{
    ApiCap, BridgeResult, BridgeSolveRequest, BridgeSolveResponse, Definition, Empty,
    EvaluateRequest, Op, OpInput, PongResponse, Ref, SourceOp, WorkerRecord,
};
use buildkit::{Message, Status};
use images::Digest;
use std::sync::PoisonError;

const BRIDGE_ABILITIES: &[&str] = &[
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
/// The two caches are refused by name when they are asked for. A client that missed them here would drop them without a word.
const BUILDER_ABILITIES: &[&str] = &[
    "exporter.multiple",
    "gc.freespacefilter",
    "cache.gha",
    "cache.s3",
];
/// Before the id of a result, as the source of a graph.
const RESULT_SCHEME: &str = "starling-result://";

pub(super) fn pong(worker: WorkerRecord) -> PongResponse {
    let enabled = |ids: &[&str]| {
        ids.iter()
            .map(|id| ApiCap {
                id: (*id).to_owned(),
                enabled: true,
            })
            .collect()
    };
    PongResponse {
        frontend_api_caps: enabled(BRIDGE_ABILITIES),
        llb_caps: enabled(&[BUILDER_ABILITIES, policy::ABILITIES].concat()),
        workers: vec![worker],
    }
}

pub(super) async fn solve(
    door: &Door,
    job: &Job,
    call: BridgeSolveRequest,
) -> Result<BridgeSolveResponse, Status> {
    tokio::select! {
        biased;
        why = once(&job.ended) => Err(why),
        result = build(door, job, call) => Ok(BridgeSolveResponse { result: Some(result.map_err(status)?) }),
    }
}

async fn build(door: &Door, job: &Job, call: BridgeSolveRequest) -> Result<BridgeResult> {
    if let Some(id) = call.definition.as_ref().and_then(policy::remote_context) {
        return Ok(BridgeResult {
            reference: Some(Ref { id, def: None }),
            ..BridgeResult::default()
        });
    }
    let request = job.request(door, &call).await?;
    let client = job.client(door, &call.frontend_opt).await?;
    let (builder, progress) = (&door.builds.builder, job.feed.progress());
    if attributes::is_check(&call.frontend_opt)? {
        let checked = client
            .attends(builder.check(request, client.clone(), &progress))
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
        .attends(builder.solve(request, client.clone(), &progress))
        .await?;
    let metadata = [(
        "containerimage.config".to_owned(),
        solved.config().to_vec().into(),
    )]
    .into();
    let mut results = job.results.lock().unwrap_or_else(PoisonError::into_inner);
    let id = format!("{}/{}", job.asked.reference, results.len());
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

/// Nothing here is lazy: a result that has an id is built.
pub(super) fn evaluate(door: &Door, request: &EvaluateRequest) -> Result<()> {
    result(door, &request.reference).map(drop)
}

pub(super) fn result(door: &Door, id: &str) -> Result<Solved> {
    let found = id.rsplit_once('/').and_then(|(job, number)| {
        let job = door.jobs.get(job)?;
        let results = job.results.lock().unwrap_or_else(PoisonError::into_inner);
        results.get(number.parse::<usize>().ok()?).cloned()
    });
    found.ok_or_else(|| {
        Error::not_found(format!(
            "the result {id:?} of another build is gone: build again"
        ))
    })
}

/// What the client sends back when the result is another build's context: a source, and the last step that every graph has.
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
pub(super) fn input(door: &Door, name: &str, graph: Option<&Definition>) -> Result<Solved> {
    let graph = graph.ok_or_else(|| Error::invalid(format!("the input {name:?} was not sent")))?;
    if let [source, _] = graph.def.as_slice()
        && let Ok(Op {
            source: Some(source),
            ..
        }) = Op::decode(source.clone())
        && let Some(id) = source.identifier.strip_prefix(RESULT_SCHEME)
    {
        return result(door, id);
    }
    Err(no_llb())
}

pub(super) fn refuse_llb(graph: Option<&Definition>) -> Result<()> {
    match graph {
        Some(graph) if !graph.def.is_empty() => Err(no_llb()),
        _ => Ok(()),
    }
}

fn no_llb() -> Error {
    Error::unsupported("LLB is not supported: send a Dockerfile to the frontend dockerfile.v0")
}
