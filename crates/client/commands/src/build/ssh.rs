//! `--ssh`: an SSH agent that build steps may use. Keys never leave this host.

use buildkit::Status;
use buildkit::grpc::Call;
use client::{Error, Result};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use tokio::io::AsyncWriteExt;

const SOCKET: &str = "SSH_AUTH_SOCK";
/// A script that stops the agent when the client's end of a pipe closes, which also happens if the client is killed.
const KEEPER: &str = r#"echo "$SSH_AUTH_SOCK"; read -r line; kill "$SSH_AGENT_PID""#;

pub(super) struct Agent {
    socket: PathBuf,
    /// The process that keeps alive an agent started for key files.
    keeper: Option<Child>,
}

impl Agent {
    /// Parses `ID`, `ID=SOCKET` or `ID=KEY[,KEY]`.
    pub(super) fn parse(text: &str) -> Result<(String, Agent)> {
        let (id, paths) = text.split_once('=').unwrap_or((text, ""));
        let paths: Vec<PathBuf> = match (paths, std::env::var_os(SOCKET)) {
            ("", Some(socket)) if !socket.is_empty() => vec![socket.into()],
            ("", _) => {
                return Err(Error::usage(format!(
                    "invalid empty ssh agent socket: make sure {SOCKET} is set, or name a key with --ssh {id}=FILE"
                )));
            }
            _ => paths.split(',').map(PathBuf::from).collect(),
        };
        let mut has_socket = false;
        for path in &paths {
            let found = path.metadata().map_err(Error::file(format!(
                "--ssh {id}: cannot use {}",
                path.display()
            )))?;
            has_socket |= found.file_type().is_socket();
        }
        let agent = match (&paths[..], has_socket) {
            ([socket], true) => Agent {
                socket: socket.clone(),
                keeper: None,
            },
            (_, true) => {
                return Err(Error::usage(format!(
                    "--ssh {id}: specify either one socket or only keys"
                )));
            }
            (keys, false) => Agent::start(keys).map_err(Error::file(format!(
                "--ssh {id}: cannot load the keys with OpenSSH's ssh-agent and ssh-add"
            )))?,
        };
        Ok((id.to_owned(), agent))
    }

    fn start(keys: &[PathBuf]) -> io::Result<Agent> {
        let mut keeper = Command::new("ssh-agent")
            .args(["sh", "-c", KEEPER])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let printed = keeper
            .stdout
            .take()
            .and_then(|out| BufReader::new(out).lines().next()?.ok());
        let agent = Agent {
            socket: printed.unwrap_or_default().into(),
            keeper: Some(keeper),
        };
        let added = Command::new("ssh-add")
            .args(["-q", "--"])
            .args(keys)
            .env(SOCKET, &agent.socket)
            .stdin(Stdio::inherit())
            .output()?;
        match added.status.success() {
            true => Ok(agent),
            false => Err(io::Error::other(
                String::from_utf8_lossy(&added.stderr).trim(),
            )),
        }
    }

    pub(super) async fn forward(&self, mut call: Call) -> std::result::Result<(), Status> {
        let (mut from, mut to) = tokio::net::UnixStream::connect(&self.socket)
            .await?
            .into_split();
        let asking = async {
            call.input.copy_to(&mut to).await?;
            Ok::<(), Status>(to.shutdown().await?)
        };
        tokio::select! {
            Err(status) = asking => Err(status),
            done = call.output.copy_from(&mut from) => done,
        }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if let Some(keeper) = &mut self.keeper {
            // This closes the pipe first.
            let _ = keeper.wait();
        }
    }
}
