//! The command that runs in a writer before a snapshot.

use super::area::Area;
use super::refusal;
use crate::container::Container;
use crate::contents::FilesError;
use crate::engine::Engine;
use crate::record::Phase;
use model::Labels;
use model::volume::backup::{BEFORE_LABEL, SnapshotOptions};
use sandbox::spec::MAX_EXEC_OUTPUT;
use sandbox::{ExecResult, ExecSpec};
use std::sync::Arc;
use std::time::Duration;

/// The time after which the command is killed. It suffices for the dump of a large database.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(3600);
/// How often a running command is counted as a step of work, so that the snapshot shows progress.
pub(super) const SIGN_PERIOD: Duration = Duration::from_secs(1);
/// The most bytes of the command's output in an error, which is stored in the swarm's state.
pub(super) const SHOWN_BYTES: usize = 400;

/// A label's key and value.
pub(super) type Label = (&'static str, String);

/// Whether a command may run in a container: in a managed one with the `wanted` label, or in a standalone one if no label is
/// wanted. Whoever has set the command may have no right to the other writers of the volumes.
pub(super) fn may_run_in(wanted: Option<&Label>, is_managed: bool, labels: &Labels) -> bool {
    match wanted {
        None => !is_managed,
        Some((key, value)) => is_managed && labels.get(*key) == Some(value),
    }
}

/// Runs the command in a writer that suits `wanted`, preferably the one that has the command as a label. The command is skipped
/// if no such writer runs, and killed if the future is dropped.
pub(super) async fn run(
    engine: &Engine,
    writers: &[Arc<Container>],
    options: &SnapshotOptions,
    wanted: Option<Label>,
    area: &Area,
) -> Result<(), FilesError> {
    let suited = writers.iter().filter(|writer| {
        let config = &writer.record().config;
        writer.phase() == Phase::Running
            && may_run_in(wanted.as_ref(), config.managed, &config.labels)
    });
    let writer = suited.max_by_key(|writer| {
        let config = &writer.record().config;
        let label = config.labels.get(BEFORE_LABEL);
        let has_label = label.is_some_and(|it| it.trim() == options.before);
        (has_label, config.name.clone())
    });
    let Some(writer) = writer else {
        return Ok(());
    };
    if writer.state.borrow().paused {
        let why = format!("is paused, so the command of {BEFORE_LABEL} cannot run: unpause it");
        return Err(refusal(writer, &why));
    }
    let spec = ExecSpec {
        args: vec!["/bin/sh".into(), "-c".into(), options.before.clone()],
        max_output: MAX_EXEC_OUTPUT,
        ..ExecSpec::default()
    };
    let supervisor = engine.0.supervisor();
    let signs = async {
        while area.step().is_ok() {
            tokio::time::sleep(SIGN_PERIOD).await;
        }
    };
    let ran = tokio::select! {
        ran = tokio::time::timeout(TIME_LIMIT, supervisor.exec(&writer.id, spec)) => ran,
        () = signs => return area.check(),
    };
    let how = match ran {
        Ok(Ok(result)) if result.exit_code == 0 => return Ok(()),
        Ok(Ok(result)) => engine.gate_of(writer).screen(failure(&result)).await,
        Ok(Err(error)) => format!("cannot be run there: {error}"),
        Err(_) => format!("was killed after {} minutes", TIME_LIMIT.as_secs() / 60),
    };
    Err(refusal(
        writer,
        &format!("the command of {BEFORE_LABEL} {how}"),
    ))
}

pub(super) fn failure(result: &ExecResult) -> String {
    let output = result.output.trim_ascii();
    let end = String::from_utf8_lossy(&output[output.len().saturating_sub(SHOWN_BYTES)..]);
    let lead = match (end.is_empty(), result.truncated) {
        (true, _) => "",
        (false, true) => "; the first MiB of its output ends with: ",
        (false, false) => ": ",
    };
    let end = end.replace(char::is_control, " ");
    format!("exited with code {}{lead}{end}", result.exit_code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_of_a_service_runs_only_in_its_own_tasks() {
        let [db, web] = ["db", "web"].map(|value| ("owner", value.to_owned()));
        let labels = Labels::from([("owner".to_owned(), "db".to_owned())]);
        assert!(may_run_in(Some(&db), true, &labels));
        assert!(!may_run_in(Some(&web), true, &labels));
        assert!(!may_run_in(Some(&db), false, &labels));
        assert!(!may_run_in(None, true, &labels));
        assert!(may_run_in(None, false, &Labels::new()));
    }

    #[test]
    fn a_failure_shows_the_end_of_the_output_on_one_line() {
        let result = ExecResult {
            exit_code: 3,
            output: [&[b'x'; 9000][..], b"\nno such table\n"].concat(),
            truncated: false,
        };
        let text = failure(&result);
        assert!(text.starts_with("exited with code 3: xx") && text.ends_with("x no such table"));
        assert!(text.len() < 2 * SHOWN_BYTES);
    }
}
