//! Interactive use on a terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::process::Child;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::eventually;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::pty::openpty;
use nix::sys::signal::{Signal, kill};
use nix::sys::termios::{LocalFlags, tcgetattr};
use nix::unistd::{Pid, ttyname};

use super::{DEADLINE, Shell};

struct Terminal {
    keyboard: File,
    device: File,
    client: Child,
}

impl Terminal {
    /// Returns once the client has put the terminal in raw mode.
    fn open(shell: &Shell, line: &str) -> Result<Terminal> {
        let pty = openpty(None, None)?;
        fcntl(&pty.master, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        let device = File::from(pty.slave);
        let client = shell
            .command("sh")?
            .args(["-c", &format!("stty rows 31 cols 97; exec $S {line}")])
            .stdin(device.try_clone()?)
            .stdout(device.try_clone()?)
            .spawn()?;
        let terminal = Terminal {
            keyboard: pty.master.into(),
            device,
            client,
        };
        eventually(line, DEADLINE, || terminal.is_raw(true))?;
        Ok(terminal)
    }

    fn is_raw(&self, raw: bool) -> Result<()> {
        let flags = tcgetattr(&self.device)?.local_flags;
        ensure!(
            flags.contains(LocalFlags::ICANON | LocalFlags::ECHO) != raw,
            "{flags:?}"
        );
        Ok(())
    }

    fn has_size(&mut self, size: &str) -> Result<()> {
        let line =
            format!("until [ \"$(stty size)\" = '{size}' ]; do sleep 0.1; done; echo fi''ts\r");
        self.keyboard.write_all(line.as_bytes())?;
        let mut screen = Vec::new();
        eventually(size, DEADLINE, || {
            // The read fails with `WouldBlock` once it has drained the available output.
            let _ = self.keyboard.read_to_end(&mut screen);
            let screen = String::from_utf8_lossy(&screen);
            ensure!(screen.contains("fits"), "{screen:?}");
            Ok(())
        })
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.client.id().try_into()?), signal)?)
    }

    /// Sends `keys`, then checks the client's exit code and that the terminal mode is restored.
    fn ensure_exits(mut self, keys: &str, code: i32) -> Result<()> {
        self.keyboard.write_all(keys.as_bytes())?;
        let status = eventually("the client exits", DEADLINE, || {
            self.client.try_wait()?.context("still running")
        })?;
        ensure!(status.code() == Some(code), "after {keys:?}: {status}");
        self.is_raw(false)
    }
}

#[test]
fn terminal_is_passed_to_the_container_and_restored() -> Result<()> {
    let shell = Shell::new()?;
    for line in ["run -it --name a $I sh", "exec -it a sh", "attach a"] {
        let mut terminal = Terminal::open(&shell, line)?;
        terminal.has_size("31 97")?;
        shell.says(
            &format!(
                "stty -F {} rows 40 cols 120",
                ttyname(&terminal.device)?.display()
            ),
            "",
        )?;
        terminal.signal(Signal::SIGWINCH)?;
        terminal.has_size("40 120")?;
        terminal.ensure_exits("\x10\x11", 0)?;
    }
    Terminal::open(&shell, "attach --detach-keys ctrl-a,d a")?.ensure_exits("\x01d", 0)?;
    Terminal::open(&shell, "exec -it a sh")?.ensure_exits("exit 4\r", 4)?;
    let terminal = Terminal::open(&shell, "attach a")?;
    terminal.signal(Signal::SIGTERM)?;
    terminal.ensure_exits("", 143)?;
    Terminal::open(&shell, "attach a")?.ensure_exits("exit 3\r", 3)?;
    let terminal = Terminal::open(&shell, "start -ai a")?;
    shell.cluster.host("m1").kill_daemon()?;
    terminal.ensure_exits("", 1)?;
    shell.cluster.take_down()
}
