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

pub(crate) struct Session {
    stream: File,
    /// Bytes that were read but not consumed yet.
    buffer: Vec<u8>,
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

impl Session {
    /// Docker's command line on a terminal of 31 rows and 101 columns.
    pub(crate) fn terminal(host: &Host, line: &str, more: &[&str]) -> Result<Session> {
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
        Ok(Session {
            stream: pty.master.into(),
            buffer: Vec::new(),
            client: Some(command.spawn()?),
        })
    }

    /// Sends a request, and returns the connection and the response head.
    pub(crate) fn request(
        host: &Host,
        line: &str,
        headers: &str,
        body: &str,
    ) -> Result<(Session, String)> {
        let socket = UnixStream::connect(host.dir().join("starling.sock"))?;
        let mut talk = Session {
            stream: OwnedFd::from(socket).into(),
            buffer: Vec::new(),
            client: None,
        };
        let length = body.len();
        talk.write(format!(
            "{line} HTTP/1.1\r\nHost: d\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
        ))?;
        let head = talk.read_until("\r\n\r\n")?;
        Ok((talk, head))
    }

    fn upgraded(host: &Host, path: &str, body: &str) -> Result<Session> {
        let (talk, head) = Session::request(host, &format!("POST {path}"), UPGRADE, body)?;
        ensure!(head.starts_with("HTTP/1.1 101 UPGRADED\r\n"), "{head}");
        Ok(talk)
    }

    pub(crate) fn attach(host: &Host, container: &str, query: &str) -> Result<Session> {
        Session::upgraded(host, &format!("/containers/{container}/attach?{query}"), "")
    }

    pub(crate) fn start(host: &Host, exec: &str, tty: bool) -> Result<Session> {
        Session::upgraded(
            host,
            &format!("{exec}/start"),
            &format!("{{\"Tty\":{tty}}}"),
        )
    }

    pub(crate) fn write(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        Ok(self.stream.write_all(bytes.as_ref())?)
    }

    pub(crate) fn close_input(&self) -> Result<()> {
        Ok(shutdown(self.stream.as_raw_fd(), Shutdown::Write)?)
    }

    fn recent_output(&self) -> String {
        self.buffer[self.buffer.len().saturating_sub(1000)..]
            .escape_ascii()
            .to_string()
    }

    /// Returns whether more data arrived.
    fn read_more(&mut self) -> Result<bool> {
        let mut poll_fds = [PollFd::new(self.stream.as_fd(), PollFlags::POLLIN)];
        ensure!(
            poll(&mut poll_fds, PollTimeout::try_from(DEADLINE)?)? > 0,
            "timed out after: {}",
            self.recent_output()
        );
        let mut bytes = vec![0; 64 << 10];
        let count = self.stream.read(&mut bytes).unwrap_or(0);
        self.buffer.extend_from_slice(&bytes[..count]);
        Ok(count > 0)
    }

    /// Reads up to and including the given text.
    pub(crate) fn read_until(&mut self, expected: &str) -> Result<String> {
        loop {
            if let Some(at) = self
                .buffer
                .windows(expected.len())
                .position(|part| part == expected.as_bytes())
            {
                let text: Vec<u8> = self.buffer.drain(..at + expected.len()).collect();
                return Ok(String::from_utf8_lossy(&text).into_owned());
            }
            ensure!(
                self.read_more()?,
                "no {expected:?} in: {}",
                self.recent_output()
            );
        }
    }

    pub(crate) fn read_rest(mut self) -> Result<Vec<u8>> {
        while self.read_more()? {}
        Ok(self.buffer)
    }

    /// Reads the remaining frames and returns stdout and stderr.
    pub(crate) fn outputs(self) -> Result<[String; 2]> {
        let (all, mut outputs) = (self.read_rest()?, [String::new(), String::new()]);
        let mut rest = all.as_slice();
        while let [stream @ (1 | 2), 0, 0, 0, a, b, c, d, more @ ..] = rest {
            let (bytes, more) = more.split_at(u32::from_be_bytes([*a, *b, *c, *d]) as usize);
            outputs[usize::from(stream - 1)] += std::str::from_utf8(bytes)?;
            rest = more;
        }
        ensure!(
            rest.is_empty(),
            "not a valid frame: {}",
            rest.escape_ascii()
        );
        Ok(outputs)
    }

    pub(crate) fn exit_code(mut self) -> Result<Option<i32>> {
        let client = self.client.as_mut().context("no client process")?;
        let status = eventually("the client exits", DEADLINE, || {
            client.try_wait()?.context("still running")
        })?;
        Ok(status.code())
    }
}
