//! Adds the last output of the task that failed to the error of a deployment.

use super::given_up;
use api_types::Filters;
use api_types::service::Service;
use api_types::task::Task;
use client::{Error, FrameDecoder, Result, Stream};
use console::program;
use console::session::{Session, object};
use http::Method;
use std::time::Duration;

/// The number of lines: the end of a stack trace, without hiding the error.
pub(super) const LINES: usize = 10;
/// The bytes that are read, and the characters that are shown of a line. A line of a log has no limit.
const MAX_BYTES: usize = 256 << 10;
const MAX_LINE: usize = 300;
/// How long the error waits for the lines. The task's node may not respond.
const PATIENCE: Duration = Duration::from_secs(5);

/// Extends the error if it is the failure of a deployment.
pub(super) async fn add_to(error: Error, session: &Session, service: &str) -> Error {
    match error {
        Error::Failed(why) => Error::Failed(why + &of(session, service).await),
        other => other,
    }
}

/// Text to append to a message. It is empty if no task has exited, or if the daemon does not tell.
pub(super) async fn of(session: &Session, service: &str) -> String {
    last_lines_of_task(session, service, "").await
}

/// Text to append to a message, with the output of this task or else of the service's last one that failed.
pub async fn last_lines_of_task(session: &Session, service: &str, task: &str) -> String {
    let found = tokio::time::timeout(PATIENCE, find(session, service, task)).await;
    let Ok(Ok(Some((name, task)))) = found else {
        return String::new();
    };
    let output = tokio::time::timeout(PATIENCE, read(session, &task)).await;
    let lines = output.ok().and_then(Result::ok).map(|it| quoted(&it));
    let command = format!("{} service logs {service}", program::name());
    match lines.filter(|it| !it.is_empty()) {
        Some(lines) => format!("\nThe last lines of task {name} ('{command}' has more):{lines}"),
        None => format!("\nThe output of its tasks: {command}"),
    }
}

async fn find(session: &Session, name: &str, id: &str) -> Result<Option<(String, Task)>> {
    let service: Service = session
        .client
        .get(&object("/services", name, "")?, &[])
        .await?;
    let mut filters = Filters::new();
    filters.add("service", &service.id);
    let filters = filters.to_json();
    let tasks: Vec<Task> = session
        .client
        .get("/tasks", &[("filters", &filters)])
        .await?;
    let named = tasks.iter().find(|it| it.id == id).cloned();
    let task = named.or_else(|| last_failed(&service, tasks));
    Ok(task.map(|task| (given_up::name(&service, &task), task)))
}

/// The newest task that has exited by itself since the last update that a client requested.
fn last_failed(service: &Service, tasks: Vec<Task>) -> Option<Task> {
    let revisions = service.starling.iter().flat_map(|it| &it.revisions);
    let requested = revisions.filter(|it| it.cause != "failed update");
    let since = requested.map(|it| it.created_at).max();
    let has_failed = |task: &Task| match task.status.state.as_str() {
        "failed" => true,
        "complete" => service.job_status.is_none(),
        _ => false,
    };
    let failed = tasks.into_iter().filter(|task| {
        has_failed(task) && task.status.container_status.is_some() && Some(task.created_at) >= since
    });
    failed.max_by_key(|task| task.created_at)
}

async fn read(session: &Session, task: &Task) -> Result<Vec<u8>> {
    let (path, tail) = (object("/tasks", &task.id, "/logs")?, LINES.to_string());
    let query = [("stdout", "1"), ("stderr", "1"), ("tail", tail.as_str())];
    let mut stream = session.client.stream(Method::GET, &path, &query).await?;
    let mut bytes = Vec::new();
    while bytes.len() < MAX_BYTES
        && let Some(chunk) = stream.next().await?
    {
        bytes.extend_from_slice(&chunk);
    }
    if task.spec.container_spec.as_ref().is_some_and(|it| it.tty) {
        return Ok(bytes);
    }
    let frames = FrameDecoder::default().push(&bytes)?.into_iter();
    let own = frames.filter(|frame| frame.stream != Stream::System);
    Ok(own.flat_map(|frame| frame.bytes).collect())
}

/// Each line indented on a new line, without the characters that control a terminal.
pub(super) fn quoted(output: &[u8]) -> String {
    let mut text = String::new();
    for line in String::from_utf8_lossy(output).lines().take(LINES) {
        text.push_str("\n  | ");
        let shown = line.chars().filter(|c| *c == '\t' || !c.is_control());
        text.extend(shown.take(MAX_LINE));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_task_is_one_of_this_deployment_also_after_its_rollback() {
        let at = |minute: u32| format!("2027-01-01T00:{minute:02}:00Z");
        let revision = |minute, cause: &str| json!({"CreatedAt": at(minute), "Cause": cause});
        let revisions = [
            revision(0, "create"),
            revision(10, "update"),
            revision(20, "failed update"),
        ];
        let service: Service =
            api_types::from_value(json!({"Starling": {"Revisions": revisions}})).unwrap();
        let task = |minute: u32, state: &str| -> Task {
            let status = json!({"State": state, "ContainerStatus": {"ExitCode": 1}});
            api_types::from_value(json!({"CreatedAt": at(minute), "Status": status})).unwrap()
        };
        assert_eq!(last_failed(&service, vec![task(5, "failed")]), None);
        let tasks = vec![task(5, "failed"), task(11, "failed"), task(21, "running")];
        assert_eq!(last_failed(&service, tasks), Some(task(11, "failed")));
    }

    #[test]
    fn lines_are_limited_and_cannot_control_the_terminal() {
        assert_eq!(quoted(b"a\x1b[2J\r\n\tb\n"), "\n  | a[2J\n  | \tb");
        let long = quoted(format!("{}\n", "x".repeat(1000)).repeat(100).as_bytes());
        assert_eq!(long.matches('x').count(), LINES * MAX_LINE);
    }
}
