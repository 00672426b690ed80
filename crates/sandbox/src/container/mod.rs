//! One container, from the clone to its program: what its first process does to itself.
//!
//! All of this runs in the child, so that the supervisor never waits for it. The child is a copy of
//! the single-threaded supervisor; it keeps only its standard streams and the pipe on which it
//! reports.

pub(crate) mod apparmor;
pub(crate) mod capabilities;
pub(crate) mod console;
pub(crate) mod devices;
pub(crate) mod error;
pub(crate) mod exec;
pub(crate) mod files;
pub(crate) mod filesystems;
mod init;
pub(crate) mod labels;
pub(crate) mod limits;
pub(crate) mod mounts;
pub(crate) mod namespaces;
mod network;
mod process;
pub(crate) mod program;
mod propagation;
mod refusal;
mod root;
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

use process::{Birth, Given, Program};
pub(crate) use process::{ChildStreams, REPORT_EXEC, REPORT_FAILURE, REPORT_PID};

/// What all containers of this host have in common.
pub(crate) struct Host {
    pub(crate) layout: Layout,
    /// The limit of open files that the supervisor was started with; it may have raised its own.
    pub(crate) open_files: libc::rlimit,
    /// The filter for Docker's default capabilities, compiled once.
    pub(crate) default_filter: Filter,
    pub(crate) users: userns::Namespaces,
}

/// A container as it was checked: what its processes get.
pub(crate) struct Plan {
    pub(crate) spec: Box<ContainerSpec>,
    pub(crate) group: Group,
    pub(crate) capabilities: CapabilitySet,
    pub(crate) filter: FilterChoice,
    /// Once its program was executed.
    pub(crate) root: Option<RootId>,
}

/// Names a container's root directory: its device and inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RootId(pub(crate) u64, pub(crate) u64);

impl RootId {
    /// Of the root directory of this process.
    fn own() -> Result<RootId, SetupError> {
        let status = rustix::fs::stat("/").context(|| "cannot read the root directory")?;
        Ok(RootId(status.st_dev, status.st_ino))
    }
}

/// In words, what of the spec cannot be, as far as it says itself; otherwise the capabilities and the filter of its
/// processes. `available` is what the supervisor has.
pub(crate) fn validate(
    spec: &ContainerSpec,
    available: CapabilitySet,
) -> Result<(CapabilitySet, FilterChoice), String> {
    program::validate(spec)?;
    limits::validate(spec)?;
    mounts::validate(spec)?;
    devices::validate(spec)?;
    files::validate(spec)?;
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

/// Which system call filter.
pub(crate) enum FilterChoice {
    None,
    /// Docker's, for the container's capabilities.
    Default,
    Custom(Rc<Filter>),
}

impl Plan {
    /// Lets go of what only the start needs, secrets among it.
    pub(crate) fn shrink(&mut self) {
        let spec = &mut self.spec;
        spec.files = Vec::new();
        spec.mounts = Vec::new();
        spec.devices = Vec::new();
        spec.sysctls = Vec::new();
        spec.args = Vec::new();
        spec.seccomp = Seccomp::Default;
        let Rootfs::Overlay { lower, .. } = &mut spec.rootfs;
        *lower = Vec::new();
    }
}

/// The whole life of the child. Its extra stream is the socket for the terminal, if it gets one.
pub(crate) fn run(host: &Host, plan: &Plan, streams: &ChildStreams) -> ! {
    process::run(streams, |given| set_up_and_exec(host, plan, given))
}

fn set_up_and_exec(host: &Host, plan: &Plan, given: &mut Given) -> Result<Infallible, SetupError> {
    let spec = &plan.spec;
    process::prepare(host, spec)?;
    let devices = devices::gather(spec)?;
    // Before the container's limits hold: this may start a program of the host.
    labels::request(spec, &AppArmor::new())?;
    enter_cgroups(host, plan, &devices)?;
    namespaces::settle(spec)?;
    match &spec.network {
        Network::Host => {}
        Network::Loopback => {
            network::raise_loopback().context(|| "cannot raise the loopback device")?;
        }
        Network::Joined(path) => network::join(path)
            .context(|| format!("cannot enter the network namespace {}", path.display()))?,
    }
    let init = spec.init.then(Init::prepare).transpose()?;
    let socket = given.extra.take();
    let users = Users::of(host, plan)?;
    if let Some(terminal) = build_root(host, spec, &users, &devices, socket)? {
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
        birth: init.map_or(Birth::Here, Birth::Init),
    };
    process::become_program(host, plan, program, given)
}

fn enter_cgroups(host: &Host, plan: &Plan, devices: &[Node]) -> Result<(), SetupError> {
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
        .context(|| "cannot make a cgroup namespace")?;
    Ok(())
}

/// Returns the container's terminal, if there is a socket for it.
fn build_root(
    host: &Host,
    spec: &ContainerSpec,
    users: &Users<'_>,
    devices: &[Node],
    socket: Option<OwnedFd>,
) -> Result<Option<OwnedFd>, SetupError> {
    let prepared = mounts::prepare(spec)?;
    root::separate_from_host()?;
    let shm = namespaces::shared_memory(spec).context(|| "cannot share /dev/shm")?;
    users.map_layers(&spec.rootfs)?;
    users.create_as_root()?;
    let root = Root::mount(&spec.rootfs, spec.volatile).map_err(|error| users.explain(error))?;
    let mounted = filesystems::mount_all(&root, spec, &host.layout, users, shm)?;
    for mount in prepared {
        mount.for_users(users)?.attach(&root)?;
    }
    devices::make(&root, devices)?;
    files::mount(&root, &mounted.dev, &spec.files, users)?;
    let terminal = socket.map(|socket| console::make(&root, socket.as_fd(), spec.terminal_size));
    let terminal = terminal.transpose()?;
    limits::apply_sysctls(spec, &mounted.proc)?;
    if !spec.privileged {
        filesystems::protect(&root, spec, &mounted)?;
    }
    if !spec.cwd.is_empty() && spec.cwd != "/" {
        root.target(Path::new(&spec.cwd), Kind::Directory)?;
    }
    if spec.readonly_root {
        root.make_readonly()?;
    }
    root.enter()?;
    Ok(terminal)
}
