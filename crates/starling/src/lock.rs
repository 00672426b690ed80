//! One daemon per data directory, and the pid file.

use anyhow::{Context, anyhow, bail};
use std::fs::{File, OpenOptions, TryLockError};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// An exclusive lock on the data directory. The kernel releases it when the process exits for any reason.
pub(crate) struct DataLock {
    _file: File,
}

impl DataLock {
    /// Locks the directory.
    pub(crate) fn take(data_root: &Path) -> anyhow::Result<DataLock> {
        let path = data_root.join("lock");
        let open = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&path);
        let file = open.with_context(|| format!("cannot open {}", path.display()))?;
        match file.try_lock() {
            Ok(()) => Ok(DataLock { _file: file }),
            Err(TryLockError::WouldBlock) => bail!(
                "another daemon uses the data directory {}: stop it, or give this one another --data-root",
                data_root.display()
            ),
            Err(TryLockError::Error(error)) => {
                Err(error).with_context(|| format!("cannot lock {}", path.display()))
            }
        }
    }
}

/// The PID file, which is removed on drop. A file left by a killed daemon is overwritten: only its lock counts, and the
/// kernel releases that.
pub(crate) struct PidFile {
    path: PathBuf,
    _file: File,
}

impl PidFile {
    /// Writes the file. Fails if another daemon holds it.
    pub(crate) fn write(path: &Path) -> anyhow::Result<PidFile> {
        let cannot = || format!("cannot write the pid file {}", path.display());
        loop {
            let open = OpenOptions::new()
                .create(true)
                .truncate(false)
                .read(true)
                .write(true)
                .mode(0o644)
                .open(path);
            let mut file = open.with_context(cannot)?;
            match file.try_lock() {
                Ok(()) => {}
                Err(TryLockError::WouldBlock) => return Err(taken(path)),
                Err(TryLockError::Error(error)) => return Err(error).with_context(cannot),
            }
            // A daemon that just exited may have unlinked the file that we locked.
            let same = |there: std::fs::Metadata| {
                let ours = file.metadata()?;
                Ok::<_, std::io::Error>((ours.dev(), ours.ino()) == (there.dev(), there.ino()))
            };
            if !std::fs::metadata(path).is_ok_and(|there| same(there).unwrap_or(false)) {
                continue;
            }
            if names_a_daemon_without_lock(path) {
                return Err(taken(path));
            }
            let written = file
                .set_len(0)
                .and_then(|()| file.write_all(std::process::id().to_string().as_bytes()));
            written.with_context(cannot)?;
            return Ok(PidFile {
                path: path.into(),
                _file: file,
            });
        }
    }
}

fn taken(path: &Path) -> anyhow::Error {
    let pid = std::fs::read_to_string(path).unwrap_or_default();
    anyhow!(
        "another daemon (process {}) has the pid file {}: stop it, or give this one another --pidfile",
        pid.trim(),
        path.display()
    )
}

/// dockerd and Starling 0.1.0 write the file but do not lock it. The PID may also have been reused by an unrelated
/// process after the daemon was killed.
fn names_a_daemon_without_lock(path: &Path) -> bool {
    let pid = std::fs::read_to_string(path).unwrap_or_default();
    let Ok(pid) = pid.trim().parse::<u32>() else {
        return false;
    };
    // After a restart in a container, the PID may be our own.
    pid != std::process::id()
        && std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| is_daemon(&line))
}

fn is_daemon(command_line: &[u8]) -> bool {
    let mut words = command_line.split(|byte| *byte == 0);
    let program = words.next().unwrap_or_default();
    match program.rsplit(|byte| *byte == b'/').next() {
        Some(b"dockerd") => true,
        Some(b"starling") => words.any(|word| word == b"daemon"),
        _ => false,
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // The file may already be gone, and a stale one is harmless.
        let _ = std::fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::CommandExt;
    use std::process::Command;
    use std::time::{Duration, Instant};

    #[test]
    fn a_pid_file_has_one_daemon() {
        let path = std::env::temp_dir().join(format!("starling-pid-{}", std::process::id()));
        // A file left by a killed daemon.
        std::fs::write(&path, "4000000000").unwrap();
        let first = PidFile::write(&path).unwrap();
        let me = std::process::id().to_string();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), me);
        let second = PidFile::write(&path)
            .err()
            .expect("it is taken")
            .to_string();
        assert!(second.contains(&format!("(process {me})")), "{second}");
        assert!(path.exists(), "the second one took it away");
        drop(first);
        assert!(!path.exists());
        drop(PidFile::write(&path).unwrap());
    }

    #[test]
    fn a_daemon_that_does_not_lock_its_pid_file_keeps_it() {
        assert!(is_daemon(b"/usr/bin/dockerd\0-H\0fd://\0"));
        assert!(is_daemon(b"starling\0daemon\0"));
        assert!(!is_daemon(b"starling\0service\0ls\0"));
        assert!(!is_daemon(b"/bin/sh\0daemon\0"));
        assert!(!is_daemon(b""));
        let path = std::env::temp_dir().join(format!("starling-pid-of-{}", std::process::id()));
        let mut daemon = Command::new("sleep")
            .arg0("dockerd")
            .arg("60")
            .spawn()
            .unwrap();
        let pid = daemon.id().to_string();
        // The kernel shows a new process's arguments shortly after it starts.
        let shown = || std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let end = Instant::now() + Duration::from_secs(10);
        while shown().is_empty() && Instant::now() < end {
            std::thread::yield_now();
        }
        std::fs::write(&path, &pid).unwrap();
        let refused = PidFile::write(&path).err();
        let kept = std::fs::read_to_string(&path).unwrap();
        daemon.kill().unwrap();
        daemon.wait().unwrap();
        assert!(refused.expect("it is taken").to_string().contains(&pid));
        assert_eq!(kept, pid);
        drop(PidFile::write(&path).unwrap());
    }
}
