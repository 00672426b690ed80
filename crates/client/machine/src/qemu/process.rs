//! The QEMU process of a machine.

use super::flags::Port;
use super::seed::{SEED, USER_MAC};
use super::{DISK, Vm, relay, require, run};
use crate::failed;
use crate::progress::Progress;
use crate::store::{Machine, Store};
use client::{Error, Result};
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::signal::{Signal, kill as signal};
use nix::unistd::Pid;
use std::fs::{self, File};
use std::io;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

const QEMU: &str = "qemu-system-x86_64";
/// The first version with the `stream` backend.
const OLDEST_QEMU: [u32; 2] = [7, 2];
/// QEMU's default network is inside the swarm's default address pool.
const USER_NETWORK: &str = "192.168.98.0/24";
/// The files in the machine's directory.
pub(super) const CONSOLE: &str = "console.log";
const PID_FILE: &str = "qemu.pid";
const MONITOR: &str = "qmp";
const ADAPTER: &str = "eth1";
/// A killed process ends sooner than this unless its disk hangs.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);
const KILL_POLL: Duration = Duration::from_millis(20);

/// Fails unless this computer has the programs of the driver.
pub(super) fn check_programs() -> Result<()> {
    if !cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        return Err(failed(
            "the driver qemu needs Linux on x86-64: start a virtual machine yourself, and use --driver generic",
        ));
    }
    require(QEMU, "qemu-system-x86")?;
    require("qemu-img", "qemu-utils (Debian, Ubuntu) or qemu-img")?;
    require("ssh-keygen", "openssh-client")?;
    check_version(&run(Command::new(QEMU).arg("--version"))?)
}

fn check_version(said: &str) -> Result<()> {
    let version = said.split_whitespace().nth(3).unwrap_or_default();
    let numbers = version.split('.').map_while(|it| it.parse::<u32>().ok());
    if numbers.lt(OLDEST_QEMU) {
        let [major, minor] = OLDEST_QEMU;
        return Err(failed(format!(
            "QEMU {version} is too old: install {major}.{minor} or later"
        )));
    }
    Ok(())
}

/// Fails if a socket of the machine would have too long a path.
pub(super) fn check_paths(store: &Store, directory: &Path) -> Result<()> {
    let relay = relay::directory(store).join(u8::MAX.to_string());
    let mut sockets = [directory.join(ADAPTER), relay].into_iter();
    match sockets.find(|path| SocketAddr::from_pathname(path).is_err()) {
        None => Ok(()),
        Some(path) => Err(failed(format!(
            "{} is too long for a socket: choose a shorter name or --storage-path",
            path.display()
        ))),
    }
}

fn forwards(vm: &Vm) -> impl Iterator<Item = Port> {
    let ssh = Port {
        local: vm.login.port(),
        target: crate::ssh::DEFAULT_PORT,
        is_udp: false,
    };
    [ssh].into_iter().chain(vm.ports.clone())
}

/// Fails if QEMU could not listen on the machine's ports, for which its own error has no reason.
pub(super) fn check_ports(vm: &Vm) -> Result<()> {
    let (address, mut tcp, mut udp) = (vm.login.address.as_str(), Vec::new(), Vec::new());
    for (at, Port { local, is_udp, .. }) in forwards(vm).enumerate() {
        let advice = match at {
            0 => "It is the machine's SSH port: end the program that uses it",
            _ => "Free the port, or choose another, as in --qemu-publish 8080:80",
        };
        let bound = match is_udp {
            true => UdpSocket::bind((address, local)).map(|it| udp.push(it)),
            false => TcpListener::bind((address, local)).map(|it| tcp.push(it)),
        };
        bound.map_err(|err| {
            failed(format!(
                "cannot listen on {address}:{local}: {err}. {advice}"
            ))
        })?;
    }
    Ok(())
}

/// Returns why the machine runs without KVM, if it does.
pub(super) fn why_emulated(vm: &Vm) -> Option<String> {
    let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    match vm.is_emulated {
        true => Some("it was created with --qemu-no-kvm".into()),
        false => kvm_obstacle(&cpuinfo, Path::new("/dev/kvm")),
    }
}

/// Returns why KVM cannot be used. Some hosts offer a `/dev/kvm` without the processor's virtualization, such as PVM's, in
/// which an ordinary kernel hangs.
fn kvm_obstacle(cpuinfo: &str, device: &Path) -> Option<String> {
    let flags = cpuinfo.lines().find(|line| line.starts_with("flags"));
    let mut flags = flags.unwrap_or_default().split_whitespace();
    if !flags.any(|flag| flag == "vmx" || flag == "svm") {
        return Some("the processor offers neither VT-x nor AMD-V".into());
    }
    let err = File::options().read(true).write(true).open(device).err()?;
    let advice = match err.kind() {
        io::ErrorKind::PermissionDenied => "; join the group kvm",
        _ => "",
    };
    Some(format!("cannot open {}: {err}{advice}", device.display()))
}

fn arguments(directory: &Path, vm: &Vm, has_kvm: bool) -> Vec<String> {
    // In an option's value, a comma is written twice.
    let file = |name| directory.join(name).display().to_string();
    let value = |name| file(name).replace(',', ",,");
    let forwards: String = forwards(vm)
        .map(|port| {
            let protocol = if port.is_udp { "udp" } else { "tcp" };
            let (address, local, target) = (&vm.login.address, port.local, port.target);
            format!(",hostfwd={protocol}:{address}:{local}-:{target}")
        })
        .collect();
    let (disk, seed, mac) = (value(DISK), value(SEED), relay::mac(vm.number));
    let (console, monitor, adapter) = (value(CONSOLE), value(MONITOR), value(ADAPTER));
    let options = [
        ("-machine", "q35".to_owned()),
        ("-accel", if has_kvm { "kvm" } else { "tcg" }.into()),
        ("-cpu", "max".into()),
        ("-smp", vm.cpus.to_string()),
        ("-m", vm.memory.to_string()),
        ("-display", "none".into()),
        // The GRUB of Debian's images does not boot without a graphics adapter.
        ("-device", "VGA".into()),
        ("-device", "virtio-rng-pci".into()),
        (
            "-drive",
            format!("if=virtio,format=qcow2,discard=unmap,file={disk}"),
        ),
        (
            "-drive",
            format!(
                "if=virtio,format=raw,readonly=on,file.driver=vvfat,file.label=cidata,file.dir={seed}"
            ),
        ),
        (
            "-netdev",
            format!("user,id=eth0,ipv6=off,net={USER_NETWORK}{forwards}"),
        ),
        (
            "-device",
            format!("virtio-net-pci,netdev=eth0,romfile=,mac={USER_MAC}"),
        ),
        (
            "-netdev",
            format!("stream,id=eth1,server=on,addr.type=unix,addr.path={adapter}"),
        ),
        (
            "-device",
            format!("virtio-net-pci,netdev=eth1,romfile=,mac={mac}"),
        ),
        ("-chardev", format!("file,id=console,path={console}")),
        ("-serial", "chardev:console".into()),
        (
            "-chardev",
            format!("socket,id=monitor,server=on,wait=off,path={monitor}"),
        ),
        ("-mon", "monitor,mode=control".into()),
        ("-pidfile", file(PID_FILE)),
    ];
    let options = options.into_iter().flat_map(|(a, b)| [a.to_owned(), b]);
    let switches = ["-nodefaults", "-no-user-config", "-daemonize"].map(String::from);
    switches.into_iter().chain(options).collect()
}

/// Starts the machine's QEMU and its relay, each unless it is running.
pub(super) fn start(
    progress: &mut Progress<'_>,
    store: &Store,
    machine: &Machine,
    vm: &Vm,
) -> Result<()> {
    let directory = &machine.directory;
    if !is_running(directory)? {
        check_programs()?;
        check_ports(vm)?;
        let obstacle = why_emulated(vm);
        progress.step(&match &obstacle {
            None => "Starting the virtual machine with KVM...".to_owned(),
            Some(why) => format!(
                "Starting the virtual machine with software emulation, which is much slower than KVM: {why}"
            ),
        })?;
        run(Command::new(QEMU).args(arguments(directory, vm, obstacle.is_none())))?;
    } else if relay::is_running(store, vm.number) {
        return Ok(());
    }
    relay::start(store, vm.number, &directory.join(ADAPTER))
        .map_err(Error::file("cannot connect it to the common network"))
}

/// Returns the process that holds the lock on the pid file, as QEMU does while it runs. The number in that file is never
/// used, since it may belong to another process by now.
fn holder(directory: &Path) -> Result<Option<libc::pid_t>> {
    let path = directory.join(PID_FILE);
    let mut lock = libc::flock {
        l_type: libc::F_WRLCK as _,
        l_whence: libc::SEEK_SET as _,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    };
    match File::open(&path).and_then(|file| Ok(fcntl(&file, FcntlArg::F_GETLK(&mut lock))?)) {
        Ok(_) => Ok((lock.l_type != libc::F_UNLCK as libc::c_short).then_some(lock.l_pid)),
        Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(err) => Err(Error::file(format!("cannot read {}", path.display()))(err)),
    }
}

/// Whether the machine with this directory has a QEMU process.
pub(crate) fn is_running(directory: &Path) -> Result<bool> {
    Ok(holder(directory)?.is_some())
}

/// Cuts the power of the machine with this directory, if it has a QEMU process, and waits until that has ended.
pub(crate) async fn kill(directory: &Path) -> Result<()> {
    let begun = Instant::now();
    while let Some(pid) = holder(directory)? {
        // For `kill`, these numbers would mean whole groups of processes.
        if pid <= 0 {
            return Err(failed(
                "its QEMU runs in another PID namespace: run this command there",
            ));
        }
        let why = match signal(Pid::from_raw(pid), Signal::SIGKILL) {
            Err(err @ nix::Error::EPERM) => err.desc(),
            _ if begun.elapsed() >= KILL_TIMEOUT => "it does not end",
            _ => {
                tokio::time::sleep(KILL_POLL).await;
                continue;
            }
        };
        return Err(failed(format!("cannot kill QEMU (process {pid}): {why}")));
    }
    Ok(())
}

/// Presses the power button, which asks the operating system to shut down.
pub(crate) async fn press_power_button(directory: &Path) -> io::Result<()> {
    let mut monitor = UnixStream::connect(directory.join(MONITOR)).await?;
    let commands = r#"{"execute":"qmp_capabilities"}{"execute":"system_powerdown","id":"button"}"#;
    monitor.write_all(commands.as_bytes()).await?;
    // QEMU discards the commands of a closed connection.
    let mut lines = BufReader::new(monitor).lines();
    while let Some(line) = lines.next_line().await?
        && !line.contains("button")
    {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::qemu::QemuFlags;

    #[tokio::test]
    async fn a_stale_pid_file_gets_nothing_killed() {
        let directory = tempfile::tempdir().unwrap();
        let mut other = tokio::process::Command::new("sleep");
        let mut other = other.arg("1000").kill_on_drop(true).spawn().unwrap();
        let pid = other.id().unwrap();
        fs::write(directory.path().join(PID_FILE), format!("{pid}\n")).unwrap();
        assert!(!is_running(directory.path()).unwrap());
        kill(directory.path()).await.unwrap();
        signal(Pid::from_raw(pid.cast_signed()), Signal::SIGTERM).unwrap();
        let status = other.wait().await.unwrap();
        let cause = std::os::unix::process::ExitStatusExt::signal(&status);
        assert_eq!(cause, Some(libc::SIGTERM));
    }

    #[test]
    fn kvm_needs_the_processor_and_the_device() {
        let device = tempfile::NamedTempFile::new().unwrap();
        let obstacle = |cpuinfo, device| kvm_obstacle(cpuinfo, device).unwrap_or_default();
        assert_eq!(obstacle("a: b\nflags\t: fpu svm", device.path()), "");
        assert!(obstacle("flags\t: fpu hypervisor", device.path()).contains("VT-x"));
        assert!(obstacle("flags\t: vmx", Path::new("/nowhere")).contains("cannot open"));
    }

    #[test]
    fn versions_are_compared_as_numbers() {
        let check = |version| check_version(&format!("QEMU emulator version {version} (x)"));
        assert!(check("7.2.0").is_ok() && check("10.0.2").is_ok());
        assert!(check("7.1.9").is_err() && check("6.2.0").is_err());
    }

    #[test]
    fn ports_stay_on_loopback_and_commas_stay_in_paths() {
        let mut vm = QemuFlags::default().vm(None);
        (vm.login.address, vm.login.port) = ("127.1.2.100".into(), Some(4000));
        let line = arguments(Path::new("/a,b"), &vm, false).join(" ");
        for part in [
            "hostfwd=tcp:127.1.2.100:4000-:22 ",
            "file=/a,,b/disk.qcow2 ",
            "-pidfile /a,b/qemu.pid",
        ] {
            assert!(line.contains(part), "{line}");
        }
    }

    #[test]
    fn a_taken_ssh_port_is_named_as_such() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut vm = QemuFlags::default().vm(None);
        vm.login.address = "127.0.0.1".into();
        vm.login.port = Some(taken.local_addr().unwrap().port());
        let refusal = check_ports(&vm).unwrap_err().to_string();
        assert!(refusal.contains("SSH port"), "{refusal}");
    }
}
