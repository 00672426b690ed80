//! The server's two processes. The *worker* answers the kernel. Its parent, the *watchdog*, ends the worker if it hangs, which
//! frees all processes that wait for it. Neither needs the daemon, and each ends when the other does.

use crate::control::{self, MOUNT, SOCKET};
use crate::end::End;
use crate::fuse::FileSystem;
use crate::tree::{self, Handle};
use crate::volume::Volume;
use rustix::fs::{FlockOperation, Mode, OFlags, StatVfsMountFlags};
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags};
use rustix::process::{Resource, Rlimit, Signal};
use std::ffi::{CString, OsString};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// The first argument of the program that runs [`main`].
pub const COMMAND: &str = "volume-server";
const WORKER: &str = "worker";
/// The interval between the watchdog's probes, and between the worker's checks for killed writers. Both must poll, because the
/// kernel has no event for either.
const PERIOD: Duration = Duration::from_millis(500);
/// The periods without an answer after which the worker counts as hung: 30 s, the kernel's limit for a disk's command. Periods
/// are counted instead of time, so that a suspended host does not reach the limit.
const HANG_PERIODS: u32 = 60;
/// The periods after which the worker returns free memory to the kernel. Otherwise each thread would keep as much as it has
/// ever queued.
const TRIM_PERIODS: u64 = 10;
/// How long the watchdog waits for a worker that has closed its device to exit, before it kills the worker.
const EXIT_PATIENCE: Duration = Duration::from_millis(100);
/// How long a worker waits for its predecessor's end.
const LOCK_PATIENCE: Duration = Duration::from_secs(3);

/// Runs a server until it is unmounted. Prints an empty line once it serves, or else the reason. Returns the exit code.
pub fn main(args: &[OsString]) -> i32 {
    let ran = match args {
        [directory, content] => watch(directory.as_ref(), content.as_ref()),
        [directory, content, role] if role == WORKER => work(directory.as_ref(), content.as_ref()),
        _ => Err(io::Error::other("only the daemon runs this command")),
    };
    let Err(error) = ran else {
        return 0;
    };
    // The daemon reads only the first line of the output, so an error after the start reaches it through the log.
    let _ = writeln!(io::stderr(), "{error}");
    let _ = writeln!(io::stdout(), "{error}");
    1
}

pub(crate) fn random() -> io::Result<u64> {
    let mut bytes = [0; 8];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u64::from_ne_bytes(bytes))
}

/// What the watchdog learns about the worker.
enum Event {
    Answered,
    /// The FUSE connection has ended.
    Disconnected,
    Exited,
}

fn watch(directory: &Path, content: &Path) -> io::Result<()> {
    rustix::process::setsid()?;
    let (output, writer) = io::pipe()?;
    let mut worker = Command::new("/proc/self/exe")
        .arg0("starling")
        .arg(COMMAND)
        .args([directory, content])
        .arg(WORKER)
        // This turns off glibc's cache of up to 448 free blocks for each thread. Each block would keep a page of a former queue
        // from being returned.
        .env("GLIBC_TUNABLES", "glibc.malloc.tcache_count=0")
        .stdin(Stdio::null())
        .stdout(writer)
        .spawn()?;
    let (mut said, mut output) = (String::new(), BufReader::new(output));
    output.read_line(&mut said)?;
    if said != "\n" {
        return Err(io::Error::other(said));
    }
    // The watchdog uses a descriptor of the mount, because a later server may be mounted at the same path.
    let mount = rustix::fs::open(directory.join(MOUNT), OFlags::PATH, Mode::empty())?;
    let own_directory = File::open(directory)?;
    writeln!(io::stdout())?;
    let ((sender, events), probed) = (mpsc::channel(), mount.try_clone()?);
    let exited = sender.clone();
    thread::spawn(move || {
        let _ = io::copy(&mut output, &mut io::sink());
        exited.send(Event::Exited)
    });
    thread::spawn(move || {
        while rustix::fs::fstatfs(&probed).is_ok() && sender.send(Event::Answered).is_ok() {
            thread::sleep(PERIOD);
        }
        sender.send(Event::Disconnected)
    });
    let mut missed = 0;
    let end = loop {
        match events.recv_timeout(PERIOD) {
            Ok(Event::Answered) => missed = 0,
            Ok(Event::Exited) => break End::of(worker.wait()?),
            Ok(Event::Disconnected) => match events.recv_timeout(EXIT_PATIENCE) {
                Ok(_) => break End::of(worker.wait()?),
                Err(_) => break End::Unmounted,
            },
            Err(_) if missed + 1 == HANG_PERIODS => break End::Hung(PERIOD * HANG_PERIODS),
            Err(_) => missed += 1,
        }
    };
    // This comes first, because the unmount makes the containers fail. An exec root that is full or hangs must not keep them
    // waiting.
    let (written, has_written) = mpsc::channel();
    let _ = thread::Builder::new().spawn(move || written.send(end.write(&own_directory)));
    let _ = has_written.recv_timeout(PERIOD);
    // The unmount aborts the FUSE connection, even if the worker waits for a disk. It then fails as expected, because the mount
    // is in use.
    let _ = rustix::mount::unmount(rooted::proc_path(&mount, b""), UnmountFlags::FORCE);
    worker.kill()?;
    worker.wait().map(drop)
}

fn work(directory: &Path, content: &Path) -> io::Result<()> {
    // The limit of descriptors is raised, because each deleted file that is still open takes one.
    let limit = rustix::process::getrlimit(Resource::Nofile);
    rustix::process::setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            ..limit
        },
    )?;
    // As an I/O flusher, the worker never waits for memory that only its own answers would free. The call may fail, because it
    // needs a capability that some hosts lack.
    let _ = rustix::process::configure_io_flusher_behavior(true);
    // With huge pages, each thread would get 2 MiB for the few pages of its buffer that it uses.
    rustix::thread::disable_transparent_huge_pages(true)?;
    sandbox::return_freed_memory();
    let (root, began) = (Handle::of_directory(content)?, Instant::now());
    while let Err(error) = rustix::fs::flock(&root.file, FlockOperation::NonBlockingLockExclusive) {
        if error != Errno::WOULDBLOCK || began.elapsed() > LOCK_PATIENCE {
            return Err(io::Error::other(format!(
                "its last server may still be running: {error}"
            )));
        }
        thread::sleep(PERIOD / 10);
    }
    let device = mount(&directory.join(MOUNT), &root)?;
    let listener = File::open(directory)
        .and_then(|open| UnixListener::bind(rooted::proc_path(&open, SOCKET)))?;
    tree::prepare_thread()?;
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    let volume = Arc::new(Volume::new(root, random()?)?);
    let session = FileSystem::session(Arc::clone(&volume), device)?;
    let controlled = Arc::clone(&volume);
    thread::spawn(move || control::serve(&controlled, &listener));
    // The session gets a thread of its own. Creating files changes a thread's file system UID, which clears its signal for the
    // parent's death, and the main thread must keep that signal.
    let session = thread::spawn(move || session.run());
    writeln!(io::stdout())?;
    let mut urges = None;
    for period in (1_u64..).take_while(|_| !session.is_finished()) {
        let end = Instant::now() + PERIOD;
        while let left = end - Instant::now()
            && !left.is_zero()
        {
            // Whatever waits at the gate makes the senders send what they have.
            match volume.marks() {
                Some(marks) => {
                    let seen = marks.urges().count();
                    if urges.replace(seen) != Some(seen) {
                        volume.wake_senders();
                    }
                    marks.urges().wait(seen, left);
                }
                None => thread::sleep(left),
            }
        }
        volume.release_killed();
        if period.is_multiple_of(TRIM_PERIODS) {
            sandbox::trim_heap();
        }
    }
    session.join().expect("a panic aborts")
}

/// Opens FUSE's device.
///
/// # Errors
/// When this host cannot run a server.
pub fn open_device() -> io::Result<File> {
    let device = File::options().read(true).write(true).open("/dev/fuse");
    device.map_err(|error| {
        io::Error::other(format!(
            "cannot open /dev/fuse ({error}): run 'modprobe fuse' on this host"
        ))
    })
}

fn mount(at: &Path, root: &Handle) -> io::Result<File> {
    let device = open_device()?;
    let options = format!(
        "fd={},rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions",
        device.as_raw_fd()
    );
    let (own, mut flags) = (
        rustix::fs::fstatvfs(&root.file)?.f_flag,
        MountFlags::NOATIME,
    );
    flags.set(MountFlags::NOSUID, own.contains(StatVfsMountFlags::NOSUID));
    flags.set(MountFlags::NODEV, own.contains(StatVfsMountFlags::NODEV));
    flags.set(MountFlags::NOEXEC, own.contains(StatVfsMountFlags::NOEXEC));
    rustix::mount::mount(
        "starling",
        at,
        "fuse.starling",
        flags,
        &*CString::new(options)?,
    )?;
    Ok(device)
}
