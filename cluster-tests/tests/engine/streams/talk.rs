//! The user's end of a stream: Docker's command line on a terminal or on pipes, or a hijacked connection.

use super::DEADLINE;
use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Host, eventually};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::pty::{Winsize, openpty};
use nix::sys::socket::{Shutdown, shutdown};
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Output, Stdio};

const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: tcp\r\n";

pub(crate) struct Talk {
    stream: File,
    /// Bytes that were read but not consumed yet.
    heard: Vec<u8>,
    client: Option<Child>,
}

fn docker(host: &Host, line: &str, more: &[&str]) -> Command {
    let mut command = Command::new("timeout");
    command.args([
        "--foreground",
        "-sKILL",
        &DEADLINE.as_secs().to_string(),
        "docker",
    ]);
    command
        .args(line.split_whitespace())
        .args(more)
        .env("DOCKER_HOST", host.docker_host());
    command
}

/// Runs Docker's command line with this input.
pub(crate) fn piped(host: &Host, line: &str, more: &[&str], input: &[u8]) -> Result<Output> {
    let mut command = docker(host, line, more);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut stdin = child.stdin.take().context("no input")?;
    std::thread::scope(|scope| {
        scope.spawn(move || stdin.write_all(input));
        Ok(child.wait_with_output()?)
    })
}

impl Talk {
    /// Docker's command line on a terminal of 31 rows and 101 columns.
    pub(crate) fn terminal(host: &Host, line: &str, more: &[&str]) -> Result<Talk> {
        let size = Winsize {
            ws_row: 31,
            ws_col: 101,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        let pty = openpty(&size, None)?;
        let mut command = docker(host, line, more);
        command
            .stdin(pty.slave.try_clone()?)
            .stdout(pty.slave.try_clone()?)
            .stderr(pty.slave);
        Ok(Talk {
            stream: pty.master.into(),
            heard: Vec::new(),
            client: Some(command.spawn()?),
        })
    }

    /// With the head of the answer.
    pub(crate) fn request(
        host: &Host,
        line: &str,
        headers: &str,
        body: &str,
    ) -> Result<(Talk, String)> {
        let socket = UnixStream::connect(host.dir().join("starling.sock"))?;
        let mut talk = Talk {
            stream: OwnedFd::from(socket).into(),
            heard: Vec::new(),
            client: None,
        };
        let length = body.len();
        talk.say(format!(
            "{line} HTTP/1.1\r\nHost: d\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
        ))?;
        let head = talk.until("\r\n\r\n")?;
        Ok((talk, head))
    }

    fn upgraded(host: &Host, path: &str, body: &str) -> Result<Talk> {
        let (talk, head) = Talk::request(host, &format!("POST {path}"), UPGRADE, body)?;
        ensure!(head.starts_with("HTTP/1.1 101 UPGRADED\r\n"), "{head}");
        Ok(talk)
    }

    pub(crate) fn attach(host: &Host, container: &str, query: &str) -> Result<Talk> {
        Talk::upgraded(host, &format!("/containers/{container}/attach?{query}"), "")
    }

    pub(crate) fn start(host: &Host, exec: &str, tty: bool) -> Result<Talk> {
        Talk::upgraded(
            host,
            &format!("{exec}/start"),
            &format!("{{\"Tty\":{tty}}}"),
        )
    }

    pub(crate) fn say(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        Ok(self.stream.write_all(bytes.as_ref())?)
    }

    pub(crate) fn close_input(&self) -> Result<()> {
        Ok(shutdown(self.stream.as_raw_fd(), Shutdown::Write)?)
    }

    fn lately(&self) -> String {
        self.heard[self.heard.len().saturating_sub(1000)..]
            .escape_ascii()
            .to_string()
    }

    /// Returns whether more data arrived.
    fn listen(&mut self) -> Result<bool> {
        let mut asked = [PollFd::new(self.stream.as_fd(), PollFlags::POLLIN)];
        ensure!(
            poll(&mut asked, PollTimeout::try_from(DEADLINE)?)? > 0,
            "silence after: {}",
            self.lately()
        );
        let mut bytes = vec![0; 64 << 10];
        let count = self.stream.read(&mut bytes).unwrap_or(0);
        self.heard.extend_from_slice(&bytes[..count]);
        Ok(count > 0)
    }

    /// Reads up to and including these words.
    pub(crate) fn until(&mut self, words: &str) -> Result<String> {
        loop {
            if let Some(at) = self
                .heard
                .windows(words.len())
                .position(|part| part == words.as_bytes())
            {
                let said: Vec<u8> = self.heard.drain(..at + words.len()).collect();
                return Ok(String::from_utf8_lossy(&said).into_owned());
            }
            ensure!(self.listen()?, "no {words:?} in: {}", self.lately());
        }
    }

    pub(crate) fn rest(mut self) -> Result<Vec<u8>> {
        while self.listen()? {}
        Ok(self.heard)
    }

    /// Standard output and error out of the frames that are still to come.
    pub(crate) fn outputs(self) -> Result<[String; 2]> {
        let (all, mut outputs) = (self.rest()?, [String::new(), String::new()]);
        let mut rest = all.as_slice();
        while let [stream @ (1 | 2), 0, 0, 0, a, b, c, d, more @ ..] = rest {
            let (bytes, more) = more.split_at(u32::from_be_bytes([*a, *b, *c, *d]) as usize);
            outputs[usize::from(stream - 1)] += std::str::from_utf8(bytes)?;
            rest = more;
        }
        ensure!(rest.is_empty(), "no frame: {}", rest.escape_ascii());
        Ok(outputs)
    }

    pub(crate) fn exit_code(mut self) -> Result<Option<i32>> {
        let client = self.client.as_mut().context("no command line")?;
        let status = eventually("the command line ends", DEADLINE, || {
            client.try_wait()?.context("it runs")
        })?;
        Ok(status.code())
    }
}
