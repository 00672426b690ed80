//! The commit and the message that a deploy records.

use api_types::stack::StackSource;
use notation::release::MAX_MESSAGE_CHARS;
use tokio::process::Command;

async fn git(directory: &str, arguments: &[&str]) -> Option<String> {
    let mut git = Command::from(super::git::command(directory));
    git.args(arguments).kill_on_drop(true);
    let output = git.output().await.ok().filter(|it| it.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The commit of the work tree that has `directory`, with its subject. `None` without Git or without a commit.
pub(super) async fn of_directory(directory: &str) -> Option<StackSource> {
    let log = [
        "log",
        "-1",
        "--no-show-signature",
        "--encoding=UTF-8",
        "--format=%H %s",
    ];
    let line = git(directory, &log).await?;
    let (commit, subject) = line.split_once(' ')?;
    let subject = subject.trim().replace(char::is_control, " ");
    // A build may copy files that Git does not track.
    let changes = git(
        directory,
        &["status", "--porcelain", "--untracked-files=normal"],
    )
    .await;
    Some(StackSource {
        commit: commit.into(),
        dirty: changes.is_none_or(|it| !it.is_empty()),
        message: subject.chars().take(MAX_MESSAGE_CHARS).collect(),
    })
}

/// Parses `--message`.
pub(super) fn message(text: &str) -> Result<String, String> {
    notation::release::check("", text).map(|()| text.into())
}
