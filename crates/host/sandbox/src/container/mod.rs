//! Sets up a container in its first process, from clone to exec.
//!
//! The supervisor only clones the child and creates a [new network namespace](network). All that may block runs in the
//! child, which is a copy of the single-threaded supervisor and keeps only its streams and the pipe on which it reports.

pub(crate) mod apparmor;
pub(crate) mod capabilities;
mod chownable;
pub(crate) mod console;
pub(crate) mod devices;
pub(crate) mod error;
pub(crate) mod exec;
mod exec_failure;
pub(crate) mod files;
pub(crate) mod filesystems;
mod hooks;
mod init;
pub(crate) mod labels;
pub(crate) mod limits;
pub(crate) mod mounts;
pub(crate) mod namespaces;
pub(crate) mod network;
mod process;
pub(crate) mod program;
mod propagation;
mod root;
mod trees;
mod user;
mod userns;
pub(crate) mod view;

use std::convert::Infallible;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::rc::Rc;

use crate::cgroup::{self, DeviceAccess, Group, Layout};
use crate::seccomp::{self, Filter};
use crate::spec::{ContainerSpec, Network, Rootfs, Seccomp};
use crate::sys::check;
use apparmor::AppArmor;
use capabilities::CapabilitySet;
use devices::Node;
use error::{Context, SetupError};
use init::Init;
use root::{Kind, Root};
use userns::Users;

use process::{ChildFds, ForkMode, Program};
pub(crate) use process::{ChildStreams, IGNORED_SIGNALS, REPORT_EXEC, REPORT_FAILURE, REPORT_PID};

/// What all containers of this host have in common.
pub(crate) struct Host {
    pub(crate) layout: Layout,
    /// The open file limit that the supervisor started with. It may have raised its own since.
    pub(crate) open_files: libc::rlimit,
    pub(crate) default_filters: seccomp::DefaultFilters,
    pub(crate) users: userns::Namespaces,
}

/// A validated container spec and the settings derived from it for the container's processes.
pub(crate) struct ContainerPlan {
    pub(crate) spec: Box<ContainerSpec>,
    pub(crate) group: Group,
    pub(crate) capabilities: CapabilitySet,
    pub(crate) filter: FilterChoice,
    /// The container's root directory, known once its command has been executed.
    pub(crate) root: Option<RootId>,
    /// For a member of a gate, the socket to its gate process.
    pub(crate) gate: Option<std::os::fd::OwnedFd>,
}

/// Identifies a container's root directory by device and inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RootId(pub(crate) u64, pub(crate) u64);

impl RootId {
    /// The ID of this process's root directory.
    fn own() -> Result<RootId, SetupError> {
        let status = rustix::fs::stat("/").context(|| "cannot read the root directory")?;
        Ok(RootId(status.st_dev, status.st_ino))
    }
}

/// Runs the checks that need only the spec, and returns the capabilities and seccomp filter for its processes.
/// `available` is the supervisor's own capability set.
pub(crate) fn validate(
    spec: &ContainerSpec,
    available: CapabilitySet,
) -> Result<(CapabilitySet, FilterChoice), String> {
    program::validate(spec)?;
    limits::validate(spec)?;
    mounts::validate(spec)?;
    devices::validate(spec)?;
    files::validate(spec)?;
    hooks::validate(spec)?;
    labels::validate(spec)?;
    userns::validate(spec)?;
    namespaces::validate(spec)?;
    let asked = capabilities::resolve(&spec.cap_add, &spec.cap_drop, available)?;
    let capabilities = match spec.privileged {
        true => available,
        false => asked,
    };
    let filter = match &spec.seccomp {
        Seccomp::Unconfined => FilterChoice::None,
        Seccomp::Default if spec.privileged => FilterChoice::None,
        Seccomp::Default => FilterChoice::Default,
        Seccomp::Custom(json) => {
            let filter = seccomp::compile_profile(json, capabilities)?;
            FilterChoice::Custom(Rc::new(filter))
        }
    };
    Ok((capabilities, filter))
}

/// The seccomp filter to install.
pub(crate) enum FilterChoice {
    None,
    /// Docker's default filter for the container's capabilities.
    Default,
    Custom(Rc<Filter>),
}

impl ContainerPlan {
    /// Drops the data that only the start needs, including secrets.
    pub(crate) fn shrink(&mut self) {
        let spec = &mut self.spec;
        spec.files = Vec::new();
        spec.mounts = Vec::new();
        spec.devices = Vec::new();
        spec.hooks = None;
        spec.mount_restrictions.clear();
        spec.sysctls = Vec::new();
        spec.args = Vec::new();
        spec.seccomp = Seccomp::Default;
        let Rootfs::Overlay { lower, .. } = &mut spec.rootfs;
        *lower = Vec::new();
    }
}

/// The child's entry point. Its extra descriptor is the socket on which it receives its network namespace and sends its
/// terminal, if it needs either.
pub(crate) fn run(host: &Host, plan: &ContainerPlan, streams: &ChildStreams) -> ! {
    process::run(streams, |child_fds| set_up_and_exec(host, plan, child_fds))
}

fn set_up_and_exec(
    host: &Host,
    plan: &ContainerPlan,
    child_fds: &mut ChildFds,
) -> Result<Infallible, SetupError> {
    let spec = &plan.spec;
    process::prepare(host, spec)?;
    let devices = devices::gather(spec)?;
    // Do this before the container's limits apply, because it may run a host command.
    let profile = labels::choose(spec, &AppArmor::new())?;
    enter_cgroups(host, plan, &devices)?;
    namespaces::settle(spec)?;
    if let Network::Joined(path) = &spec.network {
        network::join(path)
            .context(|| format!("cannot enter the network namespace {}", path.display()))?;
    }
    let init = spec.init.then(Init::prepare).transpose()?;
    let socket = child_fds.extra.take();
    let users = Users::of(host, plan)?;
    if let Some(terminal) = build_root(host, plan, &users, &devices, socket, profile)? {
        console::take(&terminal)?;
    }
    let program = Program {
        args: &spec.args,
        env: &spec.env,
        cwd: &spec.cwd,
        user: &spec.user,
        without_input: !spec.tty && !spec.open_stdin,
        users,
        capabilities: plan.capabilities,
        fork_mode: init.map_or(ForkMode::NoFork, ForkMode::Init),
    };
    process::exec_command(host, plan, program, child_fds)
}

fn enter_cgroups(host: &Host, plan: &ContainerPlan, devices: &[Node]) -> Result<(), SetupError> {
    let mut rules =
        cgroup::devices::parse_rules(&plan.spec.device_rules).map_err(SetupError::new)?;
    let access = if plan.spec.privileged {
        DeviceAccess::All
    } else if plan.spec.has_usual_devices() {
        DeviceAccess::Default
    } else {
        rules.extend(devices.iter().map(|node| node.rule));
        DeviceAccess::More(&rules)
    };
    cgroup::enter(&host.layout, &plan.group, &plan.spec.resources, access)
        .map_err(|error| SetupError::new(error.to_string()))?;
    if plan.spec.namespaces.host_cgroup {
        return Ok(());
    }
    // SAFETY: takes no pointers.
    check(unsafe { libc::unshare(libc::CLONE_NEWCGROUP) })
        .context(|| "cannot create a cgroup namespace")?;
    Ok(())
}

/// Returns the container's terminal, if it has one.
fn build_root(
    host: &Host,
    plan: &ContainerPlan,
    users: &Users<'_>,
    devices: &[Node],
    socket: Option<OwnedFd>,
    profile: Option<&str>,
) -> Result<Option<OwnedFd>, SetupError> {
    let spec = &plan.spec;
    let prepared = mounts::prepare(spec)?;
    root::separate_from_host()?;
    let shm = namespaces::shared_memory(spec).context(|| "cannot share /dev/shm")?;
    users.map_layers(&spec.rootfs)?;
    users.create_as_root()?;
    let root = Root::mount(&spec.rootfs, spec.volatile).map_err(|error| users.explain(error))?;
    if spec.network == Network::Loopback {
        // As late as possible, but sysfs shows the devices of the namespace in which it is mounted.
        network::enter_new(socket.as_ref()).context(|| "cannot create a network namespace")?;
    }
    let mounted = filesystems::mount_all(&root, plan, &host.layout, users, shm)?;
    for mount in prepared {
        mount.for_users(users)?.attach(&root)?;
    }
    let trees = trees::mount(&root, &mounted.dev, spec, users)?;
    files::mount(&root, &mounted.dev, &spec.files, users)?;
    // After the files, which may include `/etc/passwd`.
    devices::make(&root, devices, &spec.user, users)?;
    let socket = socket.filter(|_| spec.tty);
    let terminal = socket.map(|socket| console::make(&root, socket.as_fd(), spec.terminal_size));
    let terminal = terminal.transpose()?;
    limits::apply_sysctls(spec, &mounted.proc)?;
    hooks::run(spec)?;
    // After the hooks, which would inherit the request, and which the container's profile would forbid to mount.
    labels::request_profile(profile)?;
    if !spec.privileged {
        filesystems::protect(&root, spec, &mounted)?;
    }
    if !spec.cwd.is_empty() && spec.cwd != "/" {
        root.target(Path::new(&spec.cwd), Kind::Directory)?;
    }
    trees.seal()?;
    if spec.readonly_root {
        root.make_readonly()?;
    }
    root.enter()?;
    Ok(terminal)
}
