//! One-off tasks. A client creates one on a manager, and then attaches to it and holds it on its node. Those routes name
//! the task, because the swarm learns of a container only after its start.

use super::{attach, services};
use crate::ApiError;
use crate::body::{self, Body};
use crate::hijack::{self, send};
use crate::router::Call;
use api_types::starling::{OneOffCreated, OneOffEnd, OneOffRequest};
use engine::{ContainerView, Phase, State};
use http::{Response, StatusCode};
use model::control::{Write, Written};
use model::one_off::OneOff;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};

/// How long a client may send nothing before it counts as gone. A connection does not show that a network is lost.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);
/// The label in which a task's container has the task's ID.
const TASK_ID_LABEL: &str = "com.docker.swarm.task.id";

/// Route `service.run`: Creates a job with one task from a service's spec. The task starts when a client holds it, and the
/// swarm removes the job afterwards. Lists of services omit it.
/// - Body (`starling::OneOffRequest`)
/// - Response 201 (`starling::OneOffCreated`)
pub(crate) async fn create(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let request: OneOffRequest = body::read_json(&call.headers, call.body).await?;
    let service = services::find(&call.api, id).await?;
    let mounts = service.spec.data_mounts().into_iter();
    let left_out = mounts
        .filter(|_| !request.volumes)
        .map(|it| it.target.clone());
    let left_out = left_out.collect();
    let asked = OneOff {
        entrypoint: request.entrypoint,
        args: request.cmd,
        env: request.env.into_iter().map(as_text).collect(),
        user: request.user,
        dir: request.working_dir,
        tty: request.tty,
        stdin: request.open_stdin,
        with_data: request.volumes,
    };
    let id = service.id.clone();
    let Written::Service(job) = call.api.write(Write::RunOneOff { id, asked }).await? else {
        return Err(ApiError::internal(
            "the leader has not named the one-off task",
        ));
    };
    let id = job.to_string();
    Ok(body::json_with(
        StatusCode::CREATED,
        &OneOffCreated { id, left_out },
    ))
}

/// Escapes the braces of a variable that is not a template of a service, so that it arrives as it does with an exec.
fn as_text(variable: String) -> String {
    let is_ours = |path: &String| {
        [".Service.", ".Task.", ".Node."]
            .iter()
            .any(|it| path.starts_with(it))
    };
    match notation::template::service::fields(&variable) {
        Ok(paths) if paths.iter().all(is_ours) => variable,
        _ => variable.replace("{{", r#"{{"{{"}}"#),
    }
}

/// The container of a one-off task of this node.
fn container(call: &Call, task: &str) -> Result<ContainerView, ApiError> {
    let is_meant = |it: &ContainerView| {
        let config = &it.record.config;
        config.is_for_one_client()
            && config
                .labels
                .get(TASK_ID_LABEL)
                .is_some_and(|it| it == task)
    };
    let found = call.engine()?.list().into_iter().find(is_meant);
    found.ok_or_else(|| ApiError::not_found(format!("this node has no one-off task {task}")))
}

/// Route `task.attach`: As `attach` of a container, for a one-off task of this node that has not started.
/// - Response 200 (`*/*`): The output, as in Docker.
pub(crate) async fn attach(call: Call, task: &str) -> Result<Response<Body>, ApiError> {
    let found = container(&call, task)?;
    if found.state.phase != Phase::Created {
        let text = format!("the one-off task {task} has another client");
        return Err(ApiError::new(StatusCode::CONFLICT, text));
    }
    Ok(attach::attach(call, &found.record.id).await)
}

/// Route `task.resize`: Resizes the terminal of a one-off task of this node.
/// - Query `h` (`u64`): The height.
/// - Query `w` (`u64`): The width.
/// - Response 200
pub(crate) async fn resize(call: Call, task: &str) -> Result<Response<Body>, ApiError> {
    let found = container(&call, task)?;
    attach::resize(call, &found.record.id).await
}

/// Route `task.hold`: Starts a one-off task of this node, and upgrades the connection. The task is stopped when the
/// client closes that, or sends no byte for 30 s.
/// - Query `h` (`u64`): The height of the terminal.
/// - Query `w` (`u64`): Its width.
/// - Response 200 (`starling::OneOffEnd`): One line on the upgraded connection, when the process has ended.
pub(crate) fn hold(mut call: Call, task: &str) -> Result<Response<Body>, ApiError> {
    let (engine, id) = (call.engine()?, container(&call, task)?.record.id.clone());
    let size = (!call.query.get("h").is_empty()).then(|| attach::size(&call.query));
    let (size, upgrade) = (size.transpose()?, hijack::upgrade(&mut call)?);
    let (mut states, holder) = (engine.follow(&id)?, engine.hold(&id)?);
    isolation::spawn(async move {
        let _holder = holder;
        let Ok(stream) = upgrade.await else { return };
        let (from, mut to) = tokio::io::split(hyper_util::rt::TokioIo::new(stream));
        let report = async {
            drop(
                states
                    .wait_for(|it| it.phase == Phase::Running || is_over(it))
                    .await,
            );
            if let Some(size) = size {
                // It may have exited.
                let _ = engine.resize(&id, size).await;
            }
            drop(states.wait_for(is_over).await);
            let end = end_of(&states.borrow());
            let line = serde_json::to_string(&end).unwrap_or_default() + "\n";
            // The client leaves once it has read all output, and an error means that it has left.
            let _ = send(&mut to, line.as_bytes()).await;
            std::future::pending().await
        };
        tokio::select! {
            () = report => {}
            () = until_silent(from) => {}
        }
    });
    Ok(hijack::switching_to("tcp"))
}

fn is_over(state: &State) -> bool {
    state.failed_starts > 0 || matches!(state.phase, Phase::Exited | Phase::Removed)
}

fn end_of(state: &State) -> OneOffEnd {
    let has_code = state.failed_starts > 0 || state.finished_at > 0;
    OneOffEnd {
        exit_code: has_code.then_some(state.exit_code.into()),
        error: match state.ended_by_oom() {
            true => "the command was killed for lack of memory".into(),
            false => state.error.clone(),
        },
    }
}

async fn until_silent(mut from: impl AsyncRead + Unpin) {
    let mut bytes = [0; 64];
    while let Ok(Ok(1..)) = tokio::time::timeout(SILENCE_LIMIT, from.read(&mut bytes)).await {}
}

#[cfg(test)]
mod tests {
    use notation::template::service::expand;

    #[test]
    fn only_the_templates_of_services_are_expanded() {
        let context = serde_json::json!({"Task": {"Slot": "1"}});
        let arrives = |text: &str| expand(&super::as_text(text.into()), &context).unwrap();
        for text in [
            "T=plain",
            "T=Hello {{name}}",
            "T={{ .user }}",
            "T={{{",
            "T=}} {{",
        ] {
            assert_eq!(arrives(text), text);
        }
        assert_eq!(arrives("T={{.Task.Slot}}"), "T=1");
    }
}
