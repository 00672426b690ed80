//! Executes a process in a running container.

use std::convert::Infallible;
use std::os::fd::AsRawFd;

use super::apparmor::AppArmor;
use super::error::{Context, SetupError};
use super::init::Init;
use super::process::{self, ChildFds, ChildStreams, ForkMode, Program};
use super::userns::Users;
use super::{ContainerPlan, FilterChoice, Host, RootId, capabilities, console, labels};
use crate::cgroup;
use crate::spec::ExecSpec;
use crate::sys::check;

/// The namespaces to enter. Entering one that the container shares with the host has no effect. The PID namespace
/// applies only to this process's children.
const NAMESPACES: libc::c_int = libc::CLONE_NEWNS
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWCGROUP;

/// Validates the request. The error is a message for the user.
pub(crate) fn validate(exec: &ExecSpec) -> Result<(), String> {
    if exec.args.is_empty() {
        return Err("no command specified".into());
    }
    let texts = exec.args.iter().chain(&exec.env);
    let mut texts = texts.chain([&exec.cwd, &exec.user]);
    if texts.any(|text| text.contains('\0')) {
        return Err("an argument, variable, user or working directory contains a NUL byte".into());
    }
    if !exec.cwd.is_empty() && !exec.cwd.starts_with('/') {
        return Err(format!(
            "the working directory '{}' is invalid, it needs to be an absolute path",
            exec.cwd
        ));
    }
    Ok(())
}

/// The child's entry point. It was cloned into the v2 cgroup of the container's first process, and its extra
/// descriptor refers to that process. A command that `may_be_killed` gets a [reaper](crate::ending).
pub(crate) fn run(
    host: &Host,
    plan: &ContainerPlan,
    exec: &ExecSpec,
    may_be_killed: bool,
    streams: &ChildStreams,
) -> ! {
    process::run(streams, |child_fds| {
        // A custom profile may forbid the reaper's calls.
        let has_reaper =
            may_be_killed && !exec.tty && !matches!(plan.filter, FilterChoice::Custom(_));
        let reaper = has_reaper.then(Init::prepare).and_then(Result::ok);
        join(host, plan, exec, reaper, child_fds)
    })
}

fn join(
    host: &Host,
    plan: &ContainerPlan,
    exec: &ExecSpec,
    reaper: Option<Init>,
    child_fds: &mut ChildFds,
) -> Result<Infallible, SetupError> {
    let spec = &plan.spec;
    process::prepare(host, spec)?;
    cgroup::join(&host.layout, &plan.group).map_err(|error| SetupError::new(error.to_string()))?;
    labels::request(spec, &AppArmor::new())?;
    let users = Users::of(host, plan)?;
    let capabilities = match exec.privileged {
        true => capabilities::available().context(|| "cannot read the capabilities")?,
        false => plan.capabilities,
    };
    let first = child_fds.extra.take();
    let first = first.ok_or_else(|| SetupError::new("the container's process is not known"))?;
    // SAFETY: takes no pointers.
    check(unsafe { libc::setns(first.as_raw_fd(), NAMESPACES) })
        .context(|| "cannot enter the container's namespaces")?;
    // If the supervisor runs in a chroot, the container's root is not the root of its mount namespace, and this
    // process would now be in a host directory.
    if plan.root != Some(RootId::own()?) {
        return Err(SetupError::new(
            "the container's root cannot be entered: it was mounted over, or Starling runs in a chroot",
        ));
    }
    if exec.tty {
        console::make_inside(exec.terminal_size)?;
    }
    let env = environment(&spec.env, &exec.env);
    // Create the pipe before the container's seccomp filter, which may forbid it, is installed.
    let pipe = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC);
    let (sync_reader, sync_writer) = pipe.context(|| "cannot create a pipe")?;
    let program = Program {
        args: &exec.args,
        env: &env,
        cwd: if exec.cwd.is_empty() {
            &spec.cwd
        } else {
            &exec.cwd
        },
        user: if exec.user.is_empty() {
            &spec.user
        } else {
            &exec.user
        },
        without_input: !exec.tty && !exec.open_stdin,
        users,
        capabilities,
        fork_mode: ForkMode::Sibling {
            sync_reader,
            sync_writer,
            terminal: exec.tty,
            reaper,
        },
    };
    process::exec_command(host, plan, program, child_fds)
}

/// The container's environment, overridden by the request's. A name without a value removes the variable.
fn environment(container: &[String], asked: &[String]) -> Vec<String> {
    let name = |entry: &str| entry.split('=').next().unwrap_or_default().to_owned();
    let replaced: std::collections::HashSet<String> = asked.iter().map(|e| name(e)).collect();
    let kept = container
        .iter()
        .filter(|entry| !replaced.contains(&name(entry)));
    let set = asked.iter().filter(|entry| entry.contains('='));
    kept.chain(set).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requested_variables_override_the_containers() {
        let list = |entries: &[&str]| entries.iter().map(|e| e.to_string()).collect::<Vec<_>>();
        let container = list(&["A=1", "B=2", "AB=3"]);
        let both = environment(&container, &list(&["B=x=y", "C="]));
        assert_eq!(both, list(&["A=1", "AB=3", "B=x=y", "C="]));
    }

    #[test]
    fn invalid_requests_are_rejected() {
        let exec = ExecSpec {
            args: vec!["true".into()],
            ..ExecSpec::default()
        };
        assert_eq!(validate(&exec), Ok(()));
        let refused = |change: fn(&mut ExecSpec)| {
            let mut exec = exec.clone();
            change(&mut exec);
            validate(&exec).unwrap_err()
        };
        assert_eq!(refused(|e| e.args.clear()), "no command specified");
        assert!(refused(|e| e.user = "a\0".into()).contains("NUL byte"));
        assert!(refused(|e| e.cwd = "tmp".into()).contains("absolute path"));
    }
}
