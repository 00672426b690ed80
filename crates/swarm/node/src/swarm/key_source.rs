//! The file or the command from which a locked manager takes its unlock key.

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use pki::UNLOCK_KEY_PREFIX;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

/// How long an attempt may take. A command usually asks a service over the network.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The bytes that are read of a file or an output: hundreds of keys.
const MAX_BYTES: u64 = 64 << 10;
/// The characters of a command's error output that are shown.
const MAX_REASON: usize = 200;

/// Where the daemon gets the unlock key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// A file that holds it.
    File(PathBuf),
    /// A shell command that prints it.
    Command(String),
}

/// Omits the command, which may contain a password.
impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeySource::File(path) => write!(f, "unlock-key-file {}", path.display()),
            KeySource::Command(_) => f.write_str("unlock-key-command"),
        }
    }
}

impl KeySource {
    /// The words that look like unlock keys, or the reason for a failure.
    pub(super) async fn keys(&self) -> Result<Vec<String>, String> {
        self.keys_within(TIMEOUT).await
    }

    async fn keys_within(&self, limit: Duration) -> Result<Vec<String>, String> {
        let read = async {
            match self {
                KeySource::File(path) => text(Some(tokio::fs::File::open(path).await?)).await,
                KeySource::Command(command) => run(command).await,
            }
        };
        let text = tokio::time::timeout(limit, read).await;
        let text = text.map_err(|_| format!("it did not finish within {limit:?}"))?;
        let text = text.map_err(|error| error.to_string())?;
        let words = text.split_whitespace();
        let keys = words.filter(|word| word.starts_with(UNLOCK_KEY_PREFIX));
        Ok(keys.map(str::to_owned).collect())
    }
}

/// Reads the ASCII characters, which drops a byte order mark and the zeros of UTF-16.
async fn text(from: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(from) = from {
        from.take(MAX_BYTES).read_to_end(&mut bytes).await?;
    }
    bytes.retain(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
    Ok(bytes.into_iter().map(char::from).collect())
}

/// Kills the processes of a command that has not finished, so that attempts do not pile up.
struct ProcessGroup(Option<i32>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // They may have exited meanwhile.
            let _ = killpg(Pid::from_raw(group), Signal::SIGKILL);
        }
    }
}

async fn run(command: &str) -> io::Result<String> {
    let mut child = Command::new("/bin/sh")
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()?;
    let mut group = ProcessGroup(child.id().and_then(|id| id.try_into().ok()));
    let (output, errors) = tokio::try_join!(text(child.stdout.take()), text(child.stderr.take()))?;
    let status = child.wait().await?;
    group.0 = None;
    if status.success() {
        return Ok(output);
    }
    let is_shown = |line: &&str| !line.trim().is_empty() && !line.contains(UNLOCK_KEY_PREFIX);
    let last = errors
        .lines()
        .rfind(is_shown)
        .unwrap_or("no message")
        .trim();
    let reason = format!("it failed ({status}): {last:.MAX_REASON$}");
    Err(io::Error::other(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_may_have_several_keys_in_any_usual_encoding() {
        let dir = tempfile::tempdir().unwrap();
        let source = KeySource::File(dir.path().join("key"));
        assert!(source.keys().await.unwrap_err().contains("No such file"));
        let text = "\u{feff}SWMKEY-1-new\r\n# previous\r\n  SWMKEY-1-old";
        let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [Vec::from(text), little, big] {
            std::fs::write(dir.path().join("key"), bytes).unwrap();
            let keys = source.keys().await.unwrap();
            assert_eq!(keys, ["SWMKEY-1-new", "SWMKEY-1-old"]);
        }
    }

    #[tokio::test]
    async fn a_failed_command_gives_its_reason_without_a_key() {
        let script = "echo SWMKEY-1-a; echo access denied >&2; echo got SWMKEY-1-a >&2; exit 3";
        let reason = KeySource::Command(script.into()).keys().await.unwrap_err();
        assert_eq!(reason, "it failed (exit status: 3): access denied");
    }

    #[tokio::test]
    async fn a_command_that_hangs_is_killed_with_its_children() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        let script = format!("sleep 1000 & echo $! > {}; wait", file.display());
        let source = KeySource::Command(script);
        let child = test_support::eventually_some("the command has started its child", || async {
            let reason = source.keys_within(Duration::from_millis(300)).await;
            assert_eq!(reason.unwrap_err(), "it did not finish within 300ms");
            std::fs::read_to_string(&file)
                .ok()?
                .trim()
                .parse::<u32>()
                .ok()
        });
        let line = format!("/proc/{}/cmdline", child.await);
        let is_gone = || std::fs::read(&line).unwrap_or_default().is_empty();
        test_support::eventually("the child is gone", is_gone).await;
    }
}
