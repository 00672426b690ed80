//! Starts `starling router` so that it outlives the daemon.

use super::untrusted;
use crate::protocol::{Program, READY};
use sandbox::systemd::{in_own_scope, warn_of_missing_scope};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::process::Child;

/// How long a router may take to listen on its control socket. It takes milliseconds, unless systemd is busy.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// The most bytes that are read of a starting router's output.
const MAX_START_OUTPUT: u64 = 4 << 10;

/// Starts a router, and waits until it listens on the socket `name` in `dir`.
pub(super) async fn launch(dir: &Path, name: &str) -> io::Result<Child> {
    let (program, dir) = (own_executable()?, std::path::absolute(dir)?);
    let unit = name.trim_end_matches(super::SOCKET_SUFFIX);
    let unit = format!("starling-{unit}.scope");
    if let Some(mut scoped) = in_own_scope(&program, &unit, "Starling's HTTP router", &[]) {
        scoped.env_clear();
        scoped.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        match spawn(scoped, &dir, name).await {
            Ok(child) => return Ok(child),
            Err(error) => warn_of_missing_scope("the router", &error),
        }
    }
    let mut direct = Command::new(program);
    direct.env_clear();
    spawn(direct, &dir, name).await
}

/// A path to this daemon's executable. A package upgrade may have put another one in its place.
fn own_executable() -> io::Result<PathBuf> {
    let (path, own) = (std::env::current_exe()?, Program::own()?);
    Ok(match Program::at(&path).is_ok_and(|found| found == own) {
        true => path,
        false => format!("/proc/{}/exe", std::process::id()).into(),
    })
}

async fn spawn(mut command: Command, dir: &Path, name: &str) -> io::Result<Child> {
    command.arg("router").arg(dir).arg(name);
    let mut child = tokio::process::Command::from(command)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    let output = child.stdout.take().expect("standard output is a pipe");
    let (mut output, mut printed) = (output.take(MAX_START_OUTPUT), String::new());
    let read = tokio::time::timeout(START_TIMEOUT, output.read_to_string(&mut printed)).await;
    let reason = match (read, printed.trim()) {
        (Ok(Ok(_)), READY) => return Ok(child),
        (Err(_), _) => format!("it is not ready after {} s", START_TIMEOUT.as_secs()),
        (_, "") => "it exited without a message".into(),
        (_, words) => untrusted(words),
    };
    // The router may have exited already. Tokio reaps it.
    let _ = child.start_kill();
    Err(io::Error::other(reason))
}
