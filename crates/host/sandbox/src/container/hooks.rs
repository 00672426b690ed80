//! `createContainer` hooks: programs of the host that edit the container's root before it becomes `/`.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus};

use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::fs::{MemfdFlags, Mode};
use rustix::process::{Pid, PidfdFlags, Signal};

use super::error::{Context, SetupError};
use crate::spec::{ContainerSpec, Hook, Rootfs};

/// The bytes at the end of a failed hook's output that its error shows: a few lines.
const SHOWN_OUTPUT: u64 = 1024;

pub(super) fn validate(spec: &ContainerSpec) -> Result<(), String> {
    let Some(hooks) = &spec.hooks else {
        return Ok(());
    };
    if spec.remap.is_some() {
        return Err("the hooks of a CDI device cannot run when user namespaces are enabled: add --userns host".into());
    }
    match hooks.programs.iter().find(|hook| !hook.path.is_absolute()) {
        Some(hook) => Err(format!(
            "the hook {} is not an absolute path",
            hook.path.display()
        )),
        None => Ok(()),
    }
}

/// Runs the hooks in order, each with the container's OCI state as its input.
pub(super) fn run(spec: &ContainerSpec) -> Result<(), SetupError> {
    let Some(hooks) = &spec.hooks else {
        return Ok(());
    };
    let Rootfs::Overlay { merged, .. } = &spec.rootfs;
    // This is still the host's /proc, so the link has the PID that the host sees.
    let own = std::fs::read_link("/proc/self").context(|| "cannot read the container's PID")?;
    let state = serde_json::json!({
        "ociVersion": "1.0.2",
        "id": spec.id,
        "status": "creating",
        "pid": own.to_string_lossy().parse::<i32>().ok(),
        "bundle": hooks.bundle.to_string_lossy(),
        "root": merged.to_string_lossy(),
    });
    // The setup has an empty umask, with which a hook's files would be writable for everyone.
    let umask = rustix::process::umask(Mode::from_raw_mode(0o022));
    for hook in &hooks.programs {
        let action = hook.args.get(1).map(|word| format!(" {word}"));
        let name = format!("{}{}", hook.path.display(), action.unwrap_or_default());
        run_one(hook, &state.to_string()).context(|| format!("the CDI hook {name} failed"))?;
    }
    rustix::process::umask(umask);
    Ok(())
}

fn run_one(hook: &Hook, state: &str) -> io::Result<()> {
    // Files instead of pipes, so that a hook that neither reads nor ends its output blocks nobody.
    let memory = |name: &str| rustix::fs::memfd_create(name, MemfdFlags::CLOEXEC).map(File::from);
    let (mut input, output) = (memory("state")?, memory("output")?);
    input.write_all(state.as_bytes())?;
    input.rewind()?;
    let mut command = Command::new(&hook.path);
    if let Some((name, args)) = hook.args.split_first() {
        command.arg0(name).args(args);
    }
    command
        // The container's variables, such as LD_PRELOAD, would run the image's code as the host's root.
        .env_clear()
        .envs(hook.env.iter().filter_map(|it| it.split_once('=')))
        .current_dir("/")
        .process_group(0)
        .stdin(input)
        .stdout(output.try_clone()?)
        .stderr(output.try_clone()?);
    let ending = match run_within(&mut command, hook.timeout)? {
        Some(status) if status.success() => return Ok(()),
        Some(status) => status.to_string(),
        None => format!("it did not finish within {} s", hook.timeout),
    };
    let length = output.metadata()?.len();
    let start = length.saturating_sub(SHOWN_OUTPUT);
    let mut said = vec![0; (length - start) as usize];
    output.read_exact_at(&mut said, start)?;
    Err(io::Error::other(
        match String::from_utf8_lossy(&said).trim() {
            "" => ending,
            said => format!("{ending}: {said}"),
        },
    ))
}

/// Returns `None` if the time ran out.
fn run_within(command: &mut Command, seconds: u32) -> io::Result<Option<ExitStatus>> {
    let mut child = command.spawn()?;
    let pid = Pid::from_child(&child);
    let limit = Timespec {
        tv_sec: seconds.into(),
        tv_nsec: 0,
    };
    let exited = rustix::process::pidfd_open(pid, PidfdFlags::empty()).and_then(|process| {
        let mut asked = [PollFd::new(&process, PollFlags::IN)];
        rustix::io::retry_on_intr(|| rustix::event::poll(&mut asked, Some(&limit)))
    });
    // What a hook leaves running would stay in the container with the host's rights. These fail if nothing is left.
    let _ = rustix::process::kill_process_group(pid, Signal::KILL);
    let _ = child.kill();
    let status = child.wait()?;
    Ok((exited? > 0).then_some(status))
}
