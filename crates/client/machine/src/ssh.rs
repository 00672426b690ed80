//! Runs commands on a host with the system's `ssh`, so that the user's keys, agent, jump hosts and known hosts apply.

use client::{Error, SharedSsh};
use notation::words::quote;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use tokio::io::AsyncWriteExt;

pub(crate) const DEFAULT_PORT: u16 = 22;
/// The daemon's socket on a machine.
pub(crate) const SOCKET: &str = "/run/starling.sock";
/// The exit code of ssh's own errors.
const SSH_FAILED: i32 = 255;
/// The characters of a host's output that a message quotes: a few sentences.
const MAX_EXCERPT: usize = 300;
/// The further options of commands that ask no questions. A host that is silent for 10 s at the start is given up.
const UNATTENDED: [&str; 3] = ["-T", "-oConnectTimeout=10", "-oLogLevel=ERROR"];

/// An SSH login.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Login {
    pub(crate) address: String,
    pub(crate) user: String,
    /// `None` leaves the port to ssh's configuration.
    pub(crate) port: Option<u16>,
    pub(crate) key: Option<PathBuf>,
    /// Whether the URL has the socket's path. That is needed where dockerd has the default socket, and avoided elsewhere,
    /// because older Docker clients refuse a path.
    pub(crate) names_socket: bool,
}

/// Why a command did not succeed.
#[derive(Debug, PartialEq)]
pub(crate) enum Failure {
    /// Nothing accepts connections on the SSH port.
    Unreachable(String),
    /// The login failed, or the connection broke.
    Ssh(String),
    /// The command failed on the host.
    Command(String),
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        match failure {
            Failure::Unreachable(why) => Error::Unreachable(why),
            Failure::Ssh(why) | Failure::Command(why) => Error::Failed(why),
        }
    }
}

/// The standard output of a command.
type Outcome = Result<String, Failure>;

impl Login {
    pub(crate) fn port(&self) -> u16 {
        self.port.unwrap_or(DEFAULT_PORT)
    }

    /// Returns the address as URLs, scp and rsync write it.
    pub(crate) fn bracketed(&self) -> String {
        match self.address.contains(':') {
            true => format!("[{}]", self.address),
            false => self.address.clone(),
        }
    }

    /// Returns `:PORT`, or nothing for the default port.
    pub(crate) fn port_suffix(&self) -> String {
        self.port.map(|port| format!(":{port}")).unwrap_or_default()
    }

    /// Returns the URL of the host's daemon.
    pub(crate) fn url(&self) -> String {
        let socket = if self.names_socket { SOCKET } else { "" };
        format!(
            "ssh://{}@{}{}{socket}",
            self.user,
            self.bracketed(),
            self.port_suffix()
        )
    }

    fn unattended(&self, options: &[&str]) -> Command {
        let shared = SharedSsh::unattended_options();
        let shared = Vec::from_iter(shared.iter().map(String::as_str));
        self.ssh(&[options, &UNATTENDED, &shared].concat())
    }

    /// Ends the shared connection, so that the next one has the user's new groups.
    pub(crate) async fn reconnect(&self) {
        if self.user != "root" && SharedSsh::includes_unattended() {
            // It fails if the connection has ended already.
            let _ = finish(self.unattended(&["-Oexit"]), Stdio::null(), "").await;
        }
    }

    fn ssh(&self, options: &[&str]) -> Command {
        let mut ssh = Command::new("ssh");
        ssh.args(options).arg(format!("-l{}", self.user));
        ssh.args(self.port.map(|port| format!("-p{port}")));
        if let Some(key) = &self.key {
            ssh.arg("-i").arg(key);
        }
        ssh.arg(&self.address);
        ssh
    }

    /// Returns the command for `machine ssh`. ssh reads further options after the address.
    pub(crate) fn interactive(&self, words: &[String]) -> Command {
        let mut ssh = self.ssh(&[]);
        ssh.args(words);
        ssh
    }

    /// Runs a script as the user.
    pub(crate) async fn run(&self, script: &str) -> Outcome {
        self.script(&[], "sh -s", script).await
    }

    /// Like [`Login::run`], but records the key of an unknown host, unless the user's configuration forbids that. A host
    /// whose key has changed is refused.
    pub(crate) async fn run_first(&self, script: &str) -> Outcome {
        let settings = finish(self.ssh(&["-G"]), Stdio::null(), "").await?;
        let is_strict = settings
            .lines()
            .any(|line| line == "stricthostkeychecking true");
        let accept: &[&str] = if is_strict {
            &[]
        } else {
            &["-oStrictHostKeyChecking=accept-new"]
        };
        match self.script(accept, "sh -s", script).await {
            // Cloud images let root log in only to name the right user.
            Err(Failure::Command(why)) => Err(Failure::Command(format!(
                "{why}\nThe host ran no script for the user {}: name another with --generic-ssh-user.",
                self.user
            ))),
            outcome => outcome,
        }
    }

    /// Runs a script as root.
    pub(crate) async fn run_as_root(&self, script: &str) -> Outcome {
        self.script(&[], &self.as_root("sh -s"), script).await
    }

    /// Reads the first `limit` bytes of a file as root.
    pub(crate) async fn read(&self, path: &str, limit: usize) -> Result<Vec<u8>, Failure> {
        let script = format!("head -c {limit} <{}", quote(path));
        self.output(&[], &self.as_root("sh -s"), &script).await
    }

    /// Runs a command without single quotes as root, with a file as its input.
    pub(crate) async fn send(&self, command: &str, input: File) -> Outcome {
        let mut ssh = self.unattended(&[]);
        ssh.arg(self.as_root(&format!("sh -c '{command}'")));
        finish(ssh, input.into(), "").await
    }

    fn as_root(&self, command: &str) -> String {
        let sudo = if self.user == "root" { "" } else { "sudo -n " };
        format!("{sudo}{command}")
    }

    /// The script is the shell's input, so it appears in no process's arguments, and the login shell does not parse it.
    /// The braces keep a script that arrives in part from running.
    async fn script(&self, options: &[&str], shell: &str, script: &str) -> Outcome {
        self.output(options, shell, script).await.map(lossy)
    }

    async fn output(
        &self,
        options: &[&str],
        shell: &str,
        script: &str,
    ) -> Result<Vec<u8>, Failure> {
        let mut ssh = self.unattended(options);
        ssh.arg(shell);
        let script = format!("{{\nPATH=$PATH:/usr/sbin:/sbin\n{script}\n}} </dev/null\n");
        output_of(ssh, Stdio::piped(), &script).await
    }
}

fn lossy(bytes: Vec<u8>) -> String {
    String::from_utf8_lossy(&bytes).into_owned()
}

async fn finish(ssh: Command, input: Stdio, text: &str) -> Outcome {
    output_of(ssh, input, text).await.map(lossy)
}

/// Runs ssh to its end. `text` is written to its input if that is a pipe.
async fn output_of(ssh: Command, input: Stdio, text: &str) -> Result<Vec<u8>, Failure> {
    let cannot = |err| {
        Failure::Ssh(format!(
            "cannot run ssh, which is part of OpenSSH's client: {err}"
        ))
    };
    let mut ssh = tokio::process::Command::from(ssh);
    ssh.stdin(input)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = ssh.kill_on_drop(true).spawn().map_err(cannot)?;
    if let Some(mut pipe) = child.stdin.take() {
        // If ssh has exited, its own error is the better one.
        let _ = pipe.write_all(text.as_bytes()).await;
    }
    let output = child.wait_with_output().await.map_err(cannot)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let said = String::from_utf8_lossy(&output.stderr)
        .trim()
        .replace('\r', "");
    Err(match output.status.code() {
        Some(SSH_FAILED) => explain(said),
        _ if said.is_empty() => {
            let printed = String::from_utf8_lossy(&output.stdout);
            let colon = if printed.trim().is_empty() { "" } else { ": " };
            Failure::Command(format!(
                "a command on the host failed ({}){colon}{}",
                output.status,
                excerpt(&printed)
            ))
        }
        _ => Failure::Command(said),
    })
}

/// Shortens a host's output to one line of a message.
pub(crate) fn excerpt(output: &str) -> String {
    let line = notation::text::printable(output.trim());
    console::table::ellipsis(&line, MAX_EXCERPT)
}

/// Adds what to do to an error of ssh.
fn explain(said: String) -> Failure {
    use notation::reason::released::{SshFailure, ssh_failure};
    Failure::Ssh(match ssh_failure(&said) {
        Some(SshFailure::Unreachable) => return Failure::Unreachable(said),
        Some(SshFailure::KeyChanged) => "the host's SSH key has changed, so it may be another host: if it was reinstalled, remove the old key with 'ssh-keygen -R'".into(),
        Some(SshFailure::KeyUnknown) => "the host's SSH key is unknown: log in once with ssh to verify it".into(),
        Some(SshFailure::Denied) => format!(
            "{said} Check --generic-ssh-user and --generic-ssh-key. Passwords are not used, and a key with a passphrase needs 'ssh-add'."
        ),
        None if said.is_empty() => "the SSH connection was closed".into(),
        None => said,
    })
}

/// Replaces this process with the command, which then has the terminal, the signals and the exit code.
pub(crate) fn exec(mut command: Command) -> Error {
    let source = command.exec();
    let what = format!("cannot run {}", command.get_program().display());
    Error::File { what, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failure_quotes_standard_output_if_there_is_no_error_text() {
        let failure = async |script: &str| {
            let mut shell = Command::new("sh");
            shell.args(["-c", script]);
            Error::from(finish(shell, Stdio::null(), "").await.unwrap_err()).to_string()
        };
        let said = failure("echo 'Please login as the user \"ubuntu\"'; echo; exit 142").await;
        assert!(
            said.ends_with("142): Please login as the user \"ubuntu\""),
            "{said}"
        );
        assert_eq!(failure("echo out; echo why >&2; exit 1").await, "why");
        assert!(failure("exit 1").await.ends_with("(exit status: 1)"));
    }
}
