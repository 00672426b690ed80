//! The driver `qemu`: local virtual machines from a cloud image, without root.
//!
//! Each has two adapters. `eth0` is QEMU's user network, which leads outside and forwards ports from a loopback address of
//! the machine's own. `eth1` is the common network of all machines of the store, which [`relay`] carries.

mod flags;
mod image;
pub(crate) mod process;
pub(crate) mod relay;
mod seed;

pub(crate) use flags::QemuFlags;

use crate::download::Source;
use crate::driver::Driver;
use crate::progress::Progress;
use crate::ssh::Login;
use crate::store::{Machine, Store};
use crate::{failed, ssh_config};
use client::{Error, Result};
use flags::Port;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::{Command, Stdio};

/// The numbers of machines, which are the last byte of their addresses. The first is docker-machine's.
const NUMBERS: RangeInclusive<u8> = 100..=254;
/// The user that cloud-init creates.
const USER: &str = "starling";
/// The overlay disk, and its base. The base is a hard link into the cache, so the cache can be deleted.
const DISK: &str = "disk.qcow2";
const BASE: &str = "base.img";
/// The disk while it is being created.
const NEW_DISK: &str = "disk.new";
/// Exists once a command has seen that the first boot is on the disk. The disk may have been used without it.
const BOOTED: &str = "booted";
/// Succeeds once the first boot is on the disk. cloud-init may restart sshd until it has finished.
const SETTLE: &str =
    "[ -e /run/cloud-init/result.json ] || { echo cloud-init has not finished >&2; exit 1; }; sync";

/// The settings of a virtual machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Vm {
    pub(crate) login: Login,
    pub(crate) number: u8,
    pub(crate) image: String,
    pub(crate) cpus: u16,
    /// In MiB, as is the disk's size.
    pub(crate) memory: u32,
    pub(crate) disk_size: u32,
    pub(crate) ports: Vec<Port>,
    pub(crate) is_emulated: bool,
}

impl Vm {
    /// Returns its address on the common network.
    pub(crate) fn private_address(&self) -> Ipv4Addr {
        Ipv4Addr::new(192, 168, 99, self.number)
    }
}

/// Checks what a virtual machine needs, and records it with addresses that no other machine has.
pub(crate) fn reserve(
    store: &Store,
    machine: &mut Machine,
    earlier: Option<&Machine>,
    flags: &QemuFlags,
) -> Result<()> {
    process::check_programs()?;
    process::check_paths(store, &machine.directory)?;
    ssh_config::check(store)?;
    let _lock = lock_directory(&relay::directory(store))?;
    let old = earlier.and_then(|earlier| earlier.driver.vm());
    let mut vm = flags.vm(old);
    let is_running = process::is_running(&machine.directory)?;
    match old {
        None => allocate(store, &mut vm, &machine.directory)?,
        Some(old) if is_running && *old != vm => {
            let name = &machine.name;
            return Err(failed(format!(
                "the --qemu flags of a running machine cannot change: run 'machine stop {name}' first"
            )));
        }
        Some(old)
            if has_disk(&machine.directory)?
                && (&old.image, old.disk_size) != (&vm.image, vm.disk_size) =>
        {
            return Err(failed(
                "--qemu-image and --qemu-disk-size cannot change: remove the machine, or omit them",
            ));
        }
        Some(_) => {}
    }
    if !has_disk(&machine.directory)? {
        Source::parse(&vm.image)?.check(vm.disk_size)?;
    }
    if !is_running {
        process::check_ports(&vm)?;
    }
    machine.driver = Driver::Qemu(vm.clone());
    // The rest of an existing record changes only when the daemon has accepted it.
    let mut record = earlier.unwrap_or(machine).clone();
    record.driver = Driver::Qemu(vm);
    record.save()
}

fn allocate(store: &Store, vm: &mut Vm, directory: &Path) -> Result<()> {
    let machines = store.read_all(&store.names()?)?;
    let taken: Vec<u8> = machines
        .iter()
        .filter_map(|machine| Some(machine.driver.vm()?.number))
        .collect();
    let free = NUMBERS.into_iter().find(|number| !taken.contains(number));
    vm.number = free.ok_or_else(|| failed("the common network is full: remove a machine"))?;
    // Each store has its own loopback addresses, so the machines of all users can publish the same ports.
    let hash = ring::digest::digest(
        &ring::digest::SHA256,
        store.root.as_os_str().as_encoded_bytes(),
    );
    let hash = hash.as_ref();
    let address = Ipv4Addr::new(127, hash[0].clamp(1, 254), hash[1], vm.number);
    let port = TcpListener::bind((address, 0)).and_then(|listener| listener.local_addr());
    let port = port.map_err(Error::file(format!("cannot listen on {address}")))?;
    vm.login = Login {
        address: address.to_string(),
        user: USER.into(),
        port: Some(port.port()),
        key: Some(directory.join(seed::CLIENT_KEY)),
        names_socket: false,
    };
    Ok(())
}

/// Whether a command has seen the end of its first boot.
pub(crate) fn has_booted(machine: &Machine) -> Result<bool> {
    exists(&machine.directory.join(BOOTED))
}

/// Whether the machine with this directory has a disk. It may hold the user's data, so only `rm` deletes it.
pub(crate) fn has_disk(directory: &Path) -> Result<bool> {
    exists(&directory.join(DISK))
}

fn exists(path: &Path) -> Result<bool> {
    fs::exists(path).map_err(Error::file(format!("cannot read {}", path.display())))
}

/// Creates the disk if that is still to do, and starts the machine unless it runs.
pub(crate) fn power_on(
    progress: &mut Progress<'_>,
    store: &Store,
    machine: &Machine,
    vm: &Vm,
) -> Result<()> {
    if !has_disk(&machine.directory)? && !has_booted(machine)? {
        let image = Source::parse(&vm.image)?.fetch(progress, store)?;
        progress.step("Creating the keys and the disk...")?;
        seed::write(machine, vm)?;
        create_disk(&image, &machine.directory, vm.disk_size)?;
    }
    ssh_config::register(progress, store, machine)?;
    process::start(progress, store, machine, vm)
}

fn create_disk(image: &Path, directory: &Path, size: u32) -> Result<()> {
    let format =
        image::format(image, size).map_err(|why| failed(format!("--qemu-image: {why}")))?;
    let base = directory.join(BASE);
    let linked = remove_if_exists(&base).and_then(|()| fs::hard_link(image, &base));
    linked.map_err(Error::file(format!("cannot create {}", base.display())))?;
    let mut create = Command::new("qemu-img");
    create.args(["create", "-q", "-f", "qcow2", "-F", format, "-b", BASE]);
    let (new, disk) = (directory.join(NEW_DISK), directory.join(DISK));
    run(create.arg(&new).arg(format!("{size}M")))?;
    fs::rename(new, &disk).map_err(Error::file(format!("cannot create {}", disk.display())))
}

/// Waits until the machine accepts the login.
pub(crate) async fn await_login(
    progress: &mut Progress<'_>,
    machine: &Machine,
    vm: &Vm,
) -> Result<()> {
    let is_new = !has_booted(machine)?;
    let is_up = async || -> Result<bool> {
        if !process::is_running(&machine.directory)? {
            return Ok(false);
        }
        let login = vm.login.run(if is_new { SETTLE } else { "true" }).await;
        login.map(|_| true).map_err(Error::from)
    };
    let why = match progress.quietly("it has booted", is_up).await {
        Ok(true) => return machine.write(BOOTED, ""),
        Ok(false) => "the virtual machine was powered off".to_owned(),
        Err(err) => format!("{err}\nA slow boot needs a longer --timeout."),
    };
    let console = machine.directory.join(process::CONSOLE);
    let mut text = format!("{why}\nIts console is in {}.", console.display());
    if is_new {
        text += "\nThe image needs cloud-init, sshd and a boot loader for BIOS. To change it, or if the first boot lost power, remove the machine and create it again.";
        if process::why_emulated(vm).is_none() {
            text += "\nIf KVM hangs, kill the machine and create it with --qemu-no-kvm.";
        }
    }
    Err(failed(text))
}

/// Runs a program to its end, and returns its output.
fn run(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(Error::file(format!("cannot run {program}")))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(failed(format!("{program} failed: {}", said.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Fails with the package's name if the program is not installed.
fn require(program: &str, package: &str) -> Result<()> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    match std::env::split_paths(&path).any(|directory| directory.join(program).is_file()) {
        true => Ok(()),
        false => Err(failed(format!(
            "{program} is not installed: install the package {package}"
        ))),
    }
}

/// Creates a private directory that all machines share, and waits for its lock.
fn lock_directory(directory: &Path) -> Result<File> {
    let file = disk::create_private_dir(directory).and_then(|()| File::open(directory));
    let locked = file.and_then(|file| file.lock().map(|()| file));
    locked.map_err(Error::file(format!("cannot lock {}", directory.display())))
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machines_get_the_lowest_free_addresses() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(Some(directory.path().into())).unwrap();
        let add = |name: &str| {
            let (_lock, mut vm) = (store.lock(name)?, QemuFlags::default().vm(None));
            allocate(&store, &mut vm, &store.root.join(name))?;
            assert!(vm.login.address.ends_with(&format!(".{}", vm.number)));
            let address = vm.private_address().to_string();
            store
                .draft(name, Driver::Qemu(vm))?
                .save()
                .map(|()| address)
        };
        assert_eq!(add("a").unwrap(), "192.168.99.100");
        assert_eq!(add("b").unwrap(), "192.168.99.101");
        store.remove("a").unwrap();
        assert_eq!(add("c").unwrap(), "192.168.99.100");
        // An unreadable record may hold any address.
        fs::write(store.root.join("b/config.json"), "{").unwrap();
        assert!(add("d").unwrap_err().to_string().contains("cannot read"));
    }
}
