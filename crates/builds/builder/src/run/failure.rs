//! Explains a failed command, and creates the container for `--keep-failed`.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use engine::step::{Step, StepError};
use engine::{Engine, State};
use images::Images;
use rustix::fs::OFlags;
use sandbox::View;

use crate::cancel::cancelable;
use crate::error::{Error, ErrorKind};
use crate::snapshot::{Snapshot, view};

/// The maximum number of words in a command that are looked up as files. Each costs a few system calls.
const MAX_WORDS: usize = 256;
/// The number of bytes inspected per file: as many as the kernel reads of a script's first line.
const BEGINNING: u64 = 256;
/// The shells for a kept step. The first that exists is used.
const SHELLS: [&str; 3] = ["/bin/bash", "/bin/sh", "/busybox/sh"];
/// The `e_machine` values of binaries that this host can run.
const OWN_MACHINES: &[[u8; 2]] = match cfg!(target_arch = "x86_64") {
    true => &[[62, 0], [3, 0]],
    false => &[[183, 0]],
};

/// The message's first line is the same as Docker's, because tools match it. `files` is the snapshot to keep.
pub(super) async fn explain(
    engine: &Engine,
    step: Step,
    state: &State,
    files: Option<Result<Snapshot, StepError>>,
) -> Error {
    let command = dockerfile::without_credentials(&step.config.command.join(" "));
    let code = state.exit_code.max(1);
    let mut lines = vec![format!(
        "process {command:?} did not complete successfully: exit code: {code}"
    )];
    let (images, seen) = (engine.images().clone(), step.clone());
    let found = cancelable(move |_| {
        let files = Files::of(&images, &seen)?;
        let shell = SHELLS
            .into_iter()
            .find(|shell| files.first_bytes(Path::new(shell)).is_some());
        Ok((files.hint(), shell))
    });
    // Report the failure even if the diagnosis fails.
    let (hint, shell) = found.await.unwrap_or_default();
    if state.oom_killed {
        lines.push(
            "the process ran out of memory: give the build more memory, or run fewer jobs at once"
                .into(),
        );
    } else if state.error.is_empty() {
        lines.extend(hint);
    } else {
        lines.push(state.error.clone());
    }
    if let Some(files) = files {
        let name = keep(engine, step, files, shell).await;
        lines.push(match (&name, shell) {
            (Ok(name), Some(_)) => format!("the step is kept as a container; open it with: starling start -ai {name}"),
            (Ok(name), None) => format!("the step is kept as a container without a shell; get its files with: starling cp {name}:/ DIRECTORY"),
            (Err(error), _) => format!("the step cannot be kept: {}", notation::error::with_causes(error)),
        });
    }
    Error::new(ErrorKind::Exited { command, code }, lines.join("\n"))
}

async fn keep(
    engine: &Engine,
    mut step: Step,
    files: Result<Snapshot, StepError>,
    shell: Option<&str>,
) -> Result<String, StepError> {
    step.root = files?;
    if let Some(shell) = shell {
        let config = &mut step.config;
        config.command = vec![shell.to_owned()];
        (config.tty, config.open_stdin, config.stdin_once) = (true, true, true);
        (
            config.attach_stdin,
            config.attach_stdout,
            config.attach_stderr,
        ) = (true, true, true);
        // An interactive shell ignores SIGTERM.
        config.stop_signal = "SIGHUP".into();
    }
    engine.keep_step(step).await
}

/// The files that a step saw when it started.
struct Files<'a> {
    step: &'a Step,
    root: View,
    trees: Vec<View>,
}

impl<'a> Files<'a> {
    fn of(images: &Images, step: &'a Step) -> io::Result<Self> {
        let trees = step.trees.iter().map(|tree| view(images, &tree.from));
        Ok(Self {
            step,
            root: view(images, &step.root)?,
            trees: trees.collect::<io::Result<_>>()?,
        })
    }

    /// Inspects the files that the command names: a shell reports only "not found" or "syntax error" if it cannot run
    /// one.
    fn hint(&self) -> Option<String> {
        let config = &self.step.config;
        let search = config
            .env
            .iter()
            .rev()
            .find_map(|variable| variable.strip_prefix("PATH="));
        let is_between = |c: char| c.is_whitespace() || ";&|()<>\"'`".contains(c);
        let words = config
            .command
            .iter()
            .flat_map(|argument| argument.split(is_between));
        words
            .filter(|word| !word.is_empty())
            .take(MAX_WORDS)
            .find_map(|word| {
                let search = search
                    .filter(|_| !word.contains('/'))
                    .into_iter()
                    .flat_map(|all| all.split(':'));
                let mut directories = [config.working_dir.as_str()].into_iter().chain(search);
                let first_bytes = directories
                    .find_map(|directory| self.first_bytes(&Path::new(directory).join(word)))?;
                Some(format!("hint: {word} {}", diagnose(word, &first_bytes)?))
            })
    }

    /// Reads the first bytes of a regular file.
    fn first_bytes(&self, path: &Path) -> Option<Vec<u8>> {
        let mounted = self
            .step
            .trees
            .iter()
            .zip(&self.trees)
            .rev()
            .find_map(|(tree, view)| {
                let rest = path.strip_prefix(&tree.target).ok()?;
                Some((
                    view,
                    Path::new(&tree.source)
                        .iter()
                        .chain(rest)
                        .collect::<PathBuf>(),
                ))
            });
        let (view, path) = mounted.unwrap_or((&self.root, path.to_owned()));
        let found =
            File::from(rooted::open(view.root(), path, OFlags::PATH, rooted::Links::InRoot).ok()?);
        found.metadata().ok().filter(|it| it.is_file())?;
        let mut bytes = Vec::new();
        let file = File::open(rooted::proc_path(&found, b"")).ok()?;
        file.take(BEGINNING).read_to_end(&mut bytes).ok()?;
        Some(bytes)
    }
}

/// Returns why a file with this name and these first bytes cannot run.
fn diagnose(name: &str, first_bytes: &[u8]) -> Option<&'static str> {
    let is_script = name.ends_with(".sh") || first_bytes.starts_with(b"#!");
    let first_line = first_bytes.split(|byte| *byte == b'\n').next()?;
    Some(match first_bytes {
        [0x7f, b'E', b'L', b'F', ..]
            if !OWN_MACHINES
                .iter()
                .any(|own| first_bytes.get(18..20) == Some(&own[..])) =>
        {
            "is a binary for a different architecture than this host's: use a binary for this host, or install an emulator (binfmt_misc)"
        }
        [0xef, 0xbb, 0xbf, b'#', b'!', ..] => {
            "has a byte-order mark before its #! line: save it as UTF-8 without one"
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] if is_script => "is saved as UTF-16: save it as UTF-8",
        _ if is_script && first_line.ends_with(b"\r") => {
            "has Windows line endings (CRLF): save it with Unix line endings (LF)"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unrunnable_files_get_a_hint() {
        let program = |machine: [u8; 2]| [&b"\x7fELF"[..], &[0; 14], &machine].concat();
        for (name, first_bytes, word) in [
            ("a", &b"#!/bin/sh\r\n"[..], "CRLF"),
            ("a.sh", b"set -e\r\n", "CRLF"),
            ("a", b"\xef\xbb\xbf#!/bin/sh\n", "byte-order"),
            ("a.sh", b"\xff\xfe#\0", "UTF-16"),
            ("a", &program([243, 0]), "architecture"),
        ] {
            assert!(
                diagnose(name, first_bytes).is_some_and(|hint| hint.contains(word)),
                "{word}"
            );
        }
        assert_eq!(diagnose("a", &program(OWN_MACHINES[0])), None);
        assert_eq!(diagnose("a.sh", b"#!/bin/sh\n"), None);
        assert_eq!(diagnose("requirements.txt", b"flask\r\n"), None);
    }
}
