//! These tests change owners and mount, so they need root.

mod cold;
pub(crate) mod random;
mod seals;

use super::metadata::Metadata;
use super::*;
use rustix::fs::{CWD, FileType, Mode, RenameFlags, XattrFlags};
use rustix::mount::{MountFlags, UnmountFlags};
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, Write};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

const MIB: usize = 1 << 20;

/// The directories `source` and `receiver/copy`, and `outside`, which must stay as it is.
struct Pair {
    sender: Sender,
    receiver: Receiver,
    transfer: Transfer,
    is_mounted: bool,
    scratch: tempfile::TempDir,
}

/// The current time, once the coarse clock of file systems has passed it.
pub(crate) fn past_tick() -> SystemTime {
    let (now, probe) = (SystemTime::now(), tempfile::tempfile().unwrap());
    while probe.metadata().unwrap().modified().unwrap() <= now {
        std::thread::sleep(Duration::from_millis(1));
        probe.write_all_at(b"x", 0).unwrap();
    }
    now
}

/// Describes a tree by paths, without the code under test. Each entry names the first path of its inode.
pub(crate) fn describe(root: &Path) -> Vec<String> {
    let (mut lines, mut left, mut inodes) = (Vec::new(), vec![root.to_owned()], BTreeMap::new());
    while let Some(path) = left.pop() {
        let (it, name) = (
            path.symlink_metadata().unwrap(),
            path.strip_prefix(root).unwrap(),
        );
        let first = inodes.entry(it.ino()).or_insert(name.to_owned());
        let content = it.is_file().then(|| fs::read(&path).unwrap());
        let content = content.map(|bytes| (bytes.len(), crc32c::crc32c(&bytes)));
        let mut names = vec![0_u8; 4096];
        let length = rustix::fs::llistxattr(&path, &mut names).unwrap();
        let mut attributes = BTreeMap::new();
        for name in names[..length]
            .split(|it| *it == 0)
            .filter(|it| !it.is_empty())
        {
            let mut value = vec![0_u8; 4096];
            let length = rustix::fs::lgetxattr(&path, name, &mut value).unwrap();
            attributes.insert(name.escape_ascii().to_string(), value[..length].to_vec());
        }
        let stat = (
            it.mode(),
            it.uid(),
            it.gid(),
            it.rdev(),
            it.modified().unwrap(),
        );
        let link = fs::read_link(&path).ok();
        lines.push(format!(
            "{name:?} {first:?} {stat:?} {content:?} {link:?} {attributes:?}"
        ));
        if it.is_dir() {
            let entries = fs::read_dir(&path).unwrap().map(|it| it.unwrap().path());
            left.extend(entries.collect::<std::collections::BTreeSet<_>>());
        }
    }
    lines
}

impl Pair {
    fn new() -> Pair {
        Pair::with_receiver_on(None)
    }

    /// With `options`, the receiver's directory is a tmpfs.
    fn with_receiver_on(options: Option<&std::ffi::CStr>) -> Pair {
        assert!(
            rustix::process::geteuid().is_root(),
            "run this test as root"
        );
        let scratch = tempfile::tempdir().unwrap();
        let make = |name| {
            fs::create_dir(scratch.path().join(name)).unwrap();
            File::open(scratch.path().join(name)).unwrap()
        };
        drop(["source", "receiver", "outside"].map(make));
        fs::write(scratch.path().join("outside/secret"), "secret").unwrap();
        if options.is_some() {
            let at = scratch.path().join("receiver");
            rustix::mount::mount("tmpfs", at, "tmpfs", MountFlags::empty(), options).unwrap();
        }
        Pair {
            sender: Sender::default(),
            receiver: Receiver::new(make("receiver/copy"), make("receiver/inodes")),
            transfer: Transfer::default(),
            is_mounted: options.is_some(),
            scratch,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    fn send(&mut self, settled: Option<SystemTime>) -> io::Result<Vec<u8>> {
        let (root, mut stream) = (File::open(self.path("source"))?, Vec::new());
        self.sender.pass(&root, settled, true, &mut stream)?;
        Ok(stream)
    }

    fn receive(&mut self, mut stream: &[u8], is_last: bool) -> io::Result<()> {
        self.receiver.pass(&mut stream, is_last, &self.transfer)
    }

    /// Returns the bytes of content that were sent.
    fn pass(&mut self, settled: Option<SystemTime>) -> u64 {
        let (before, stream) = (
            self.transfer.bytes.load(Relaxed),
            self.send(settled).unwrap(),
        );
        self.receive(&stream, true).unwrap();
        self.transfer.bytes.load(Relaxed) - before
    }

    fn assert_equal(&self) {
        assert_eq!(
            describe(&self.path("source")),
            describe(&self.path("receiver/copy"))
        );
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        if self.is_mounted {
            let _ = rustix::mount::unmount(self.path("receiver"), UnmountFlags::DETACH);
        }
    }
}

#[test]
fn modes_capabilities_acls_times_and_holes_are_kept() {
    let mut pair = Pair::new();
    let (root, program) = (pair.path("source"), pair.path("source/program"));
    let set = |path: &Path, name: &str, value: &[u8]| {
        rustix::fs::setxattr(path, name, value, XattrFlags::empty()).unwrap();
    };
    fs::write(&program, "code").unwrap();
    lchown(&program, Some(100_999), Some(7)).unwrap();
    fs::set_permissions(&program, Permissions::from_mode(0o6751)).unwrap();
    let capability = [0x0200_0001_u32, 1 << 10, 0, 0, 0]
        .map(u32::to_le_bytes)
        .concat();
    set(&program, "security.capability", &capability);
    set(&program, "user.empty", b"");
    // The version, and entries for the owner, user 5, the group, the mask and others.
    let acl = [
        2, 0x7_0001, !0, 0x5_0002, 5, 0x5_0004, !0, 0x5_0010, !0, 0x20, !0_u32,
    ];
    let acl = acl.map(u32::to_le_bytes).concat();
    let sparse = File::create(root.join("sparse")).unwrap();
    sparse.write_all_at(&vec![0; MIB], 0).unwrap();
    sparse.write_all_at(b"middle", 9 << 20).unwrap();
    sparse.set_len(20 << 20).unwrap();
    let time = SystemTime::UNIX_EPOCH + Duration::new(1_000_000_000, 123_456_789);
    sparse
        .set_times(fs::FileTimes::new().set_accessed(time).set_modified(time))
        .unwrap();
    set(&root, "system.posix_acl_access", &acl);
    set(&root, "system.posix_acl_default", &acl);
    lchown(&root, Some(70), Some(70)).unwrap();
    fs::set_permissions(&root, Permissions::from_mode(0o3750)).unwrap();
    pair.pass(None);
    // A write clears the capability, and a new file inherits the ACL and the group.
    fs::write(&program, "more").unwrap();
    set(&program, "security.capability", &capability);
    fs::write(pair.path("late"), "").unwrap();
    fs::rename(pair.path("late"), root.join("late")).unwrap();
    pair.pass(None);
    let copy = pair.path("receiver/copy/sparse").metadata().unwrap();
    assert_eq!(copy.accessed().unwrap(), time);
    assert!(
        (2048..2048 + 64).contains(&copy.blocks()),
        "{}",
        copy.blocks()
    );
    pair.assert_equal();
}

#[test]
fn only_changed_blocks_travel_even_after_a_rename() {
    let mut pair = Pair::new();
    fs::create_dir(pair.path("source/old")).unwrap();
    fs::write(pair.path("source/old/table"), vec![1; 4 * MIB]).unwrap();
    assert_eq!(pair.pass(Some(past_tick())), 4 << 20);
    assert_eq!(pair.pass(Some(past_tick())), 0);
    let table = File::options()
        .write(true)
        .open(pair.path("source/old/table"));
    table.unwrap().write_all_at(b"row", 3 << 20).unwrap();
    fs::rename(pair.path("source/old"), pair.path("source/renamed")).unwrap();
    assert_eq!(pair.pass(None), BLOCK);
    pair.assert_equal();
    fs::remove_file(pair.path("source/renamed/table")).unwrap();
    pair.pass(None);
    assert_eq!(
        fs::read_dir(pair.path("receiver/inodes")).unwrap().count(),
        0
    );
}

#[test]
fn writes_through_a_mapping_are_found() {
    const WRITER: &str = "import mmap, sys
file = open(sys.argv[1], 'r+b')
pages = mmap.mmap(file.fileno(), 0)
for line in sys.stdin:
    pages[0] += 1
    print(flush=True)";
    let mut pair = Pair::new();
    fs::write(pair.path("source/mapped"), [0; 4096]).unwrap();
    let mut python = Command::new("python3");
    python.args(["-c", WRITER]).arg(pair.path("source/mapped"));
    let Ok(mut writer) = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn() else {
        return test_support::not_checked("python", "writes through a mapping: python3 is missing");
    };
    let mut answers = io::BufReader::new(writer.stdout.take().unwrap()).lines();
    let mut write = || {
        writeln!(writer.stdin.as_ref().unwrap()).unwrap();
        answers.next().unwrap().unwrap();
    };
    // The page is dirty from here on, so further writes set no time.
    write();
    pair.pass(None);
    write();
    assert_eq!(pair.pass(None), 4096);
    // The same holds if the file counts as unchanged for as long as its change time is.
    let (now, root) = (past_tick(), File::open(pair.path("source")).unwrap());
    assert_eq!(pair.pass(settle(&root).unwrap().map(|_| now)), 0);
    write();
    assert_eq!(pair.pass(None), 4096);
    writer.wait().unwrap();
    pair.assert_equal();
}

#[test]
fn a_tree_may_be_deeper_than_a_path_is_long() {
    const DEPTH: usize = 1500;
    let mut pair = Pair::new();
    let enter = |at: File| File::open(rooted::proc_path(&at, b"deep")).unwrap();
    let mut at = File::open(pair.path("source")).unwrap();
    for _ in 0..DEPTH {
        fs::create_dir(rooted::proc_path(&at, b"deep")).unwrap();
        fs::write(rooted::proc_path(&at, b"later"), "").unwrap();
        at = enter(at);
    }
    pair.pass(None);
    let mut at = File::open(pair.path("receiver/copy")).unwrap();
    for _ in 0..DEPTH {
        assert!(
            rooted::proc_path(&at, b"later")
                .metadata()
                .unwrap()
                .is_file()
        );
        at = enter(at);
    }
    rooted::remove_tree(&pair.path("source/deep")).unwrap();
    pair.pass(None);
    pair.assert_equal();
}

/// Runs a function when the sender writes the name `trigger`.
struct When<F>(F, Vec<u8>);

impl<F: FnMut()> Write for When<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes == b"trigger" {
            self.0();
        }
        self.1.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_directory_that_becomes_a_symlink_is_not_followed() {
    let mut pair = Pair::new();
    let source = pair.path("source");
    let swap = || {
        for name in ["trigger", "upcoming"] {
            fs::remove_dir(source.join(name)).unwrap();
            symlink("../outside", source.join(name)).unwrap();
        }
    };
    fs::create_dir(source.join("trigger")).unwrap();
    fs::create_dir(source.join("upcoming")).unwrap();
    let (root, mut out) = (File::open(&source).unwrap(), When(swap, Vec::new()));
    pair.sender.pass(&root, None, false, &mut out).unwrap();
    assert!(!out.1.windows(6).any(|it| it == b"secret"));
}

#[test]
fn the_last_pass_fails_if_a_file_changes_under_it() {
    let mut pair = Pair::new();
    let (root, file) = (
        File::open(pair.path("source")).unwrap(),
        pair.path("source/trigger"),
    );
    fs::write(&file, "short").unwrap();
    let mut out = When(|| fs::write(&file, "longer").unwrap(), Vec::new());
    let error = pair.sender.pass(&root, None, true, &mut out).unwrap_err();
    assert!(
        error.to_string().starts_with("/trigger: it changed"),
        "{error}"
    );
}

#[test]
fn a_mount_in_the_tree_is_refused() {
    let mut pair = Pair::new();
    let point = pair.path("source/share");
    fs::create_dir(&point).unwrap();
    rustix::mount::mount_bind(pair.path("outside"), &point).unwrap();
    let sent = pair.send(None);
    rustix::mount::unmount(&point, UnmountFlags::DETACH).unwrap();
    assert_eq!(
        sent.unwrap_err().to_string(),
        "/share: it is a mount point: unmount it"
    );
}

#[test]
fn a_full_disk_and_a_damaged_block_are_errors() {
    let mut pair = Pair::with_receiver_on(Some(c"size=1m"));
    fs::write(pair.path("source/large"), vec![1; 2 * MIB]).unwrap();
    let stream = pair.send(None).unwrap();
    let error = pair.receive(&stream, false).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);

    let mut pair = Pair::new();
    fs::write(pair.path("source/file"), vec![1; MIB]).unwrap();
    let mut stream = pair.send(None).unwrap();
    stream[1000] ^= 1;
    let error = pair.receive(&stream, false).unwrap_err();
    assert_eq!(error.to_string(), "/file: the copy differs from the source");
}

#[test]
fn no_stream_reaches_outside_the_copy() {
    let metadata = |mode, link: &str| Metadata {
        mode,
        link: link.into(),
        ..Metadata::default()
    };
    let file = |name: &str, key, mode, link: &str| Frame::File {
        name: name.into(),
        key: [key; 16],
        is_inode: false,
        metadata: metadata(mode, link),
    };
    let enter = |name: &str| Frame::Enter {
        name: name.into(),
        metadata: metadata(0o40_777, ""),
    };
    let (regular, link, end) = (0o100_666, 0o120_777, || Frame::End(digest(&[])));
    let (directory, secret) = ("../../outside", "../../outside/secret");
    let streams = [
        (vec![enter("..")], false),
        (vec![enter("")], false),
        (vec![file(secret, 1, regular, ""), end()], false),
        (
            vec![Frame::Link {
                name: "a".into(),
                key: [1; 16],
            }],
            false,
        ),
        (
            vec![file("a", 1, regular, ""), Frame::Hole(u64::MAX), end()],
            false,
        ),
        // A known file is said to be where a symlink is.
        (
            vec![file("a", 1, link, secret), file("a", 1, regular, ""), end()],
            false,
        ),
        // These replace the symlink.
        (
            vec![file("a", 1, link, secret), file("a", 2, regular, ""), end()],
            true,
        ),
        (
            vec![file("a", 1, link, directory), enter("a"), Frame::Leave],
            true,
        ),
    ];
    for (frames, is_valid) in streams {
        let (mut pair, mut stream) = (Pair::new(), Vec::new());
        let before = describe(&pair.path("outside"));
        for frame in [enter("")].iter().chain(&frames).chain(&[Frame::Leave]) {
            frame.write(&mut stream).unwrap();
        }
        assert_eq!(pair.receive(&stream, true).is_ok(), is_valid, "{frames:?}");
        assert_eq!(describe(&pair.path("outside")), before, "{frames:?}");
    }
}

#[test]
fn only_the_last_pass_clones_busy_files_and_only_those() {
    let pair = Pair::new();
    let open = |name| File::open(pair.path(name)).unwrap();
    let mut cloner = Cloner::new(open("receiver/copy"), open("receiver/inodes"));
    let text = |name| fs::read_to_string(pair.path("receiver/copy").join(name)).ok();
    fs::write(pair.path("source/idle"), "12345").unwrap();
    let settled = Some(past_tick());
    fs::write(pair.path("source/busy"), "1234").unwrap();
    cloner.fill = |_, to| to.write_all_at(b"first", 0);
    cloner
        .pass(&open("source"), settled, false, &|| Ok(()))
        .unwrap();
    assert_eq!(text("busy"), None);
    cloner.fill = |_, to| to.write_all_at(b"last", 0);
    cloner
        .pass(&open("source"), None, true, &|| Ok(()))
        .unwrap();
    assert_eq!(text("idle").unwrap(), "first");
    assert_eq!(text("busy").unwrap(), "last");
    // A write may have followed within the same tick, so the next snapshot does not trust that change time.
    cloner.fill = |_, to| to.write_all_at(b"next", 0);
    cloner
        .pass(&open("source"), None, true, &|| Ok(()))
        .unwrap();
    assert_eq!(text("busy").unwrap(), "next");
}

#[test]
fn much_is_left_only_while_the_last_pass_would_have_to_read_it() {
    let mut pair = Pair::new();
    fs::write(pair.path("source/large"), vec![1; 5 * MIB]).unwrap();
    let root = File::open(pair.path("source")).unwrap();
    let has_much_left = |pair: &Pair| pair.sender.has_much_left(&root, 5 << 20).unwrap();
    pair.pass(None);
    assert!(has_much_left(&pair));
    pair.pass(Some(past_tick()));
    fs::write(pair.path("source/small"), "new").unwrap();
    assert!(!has_much_left(&pair));
    (0..64).for_each(|it| fs::write(pair.path(&format!("source/{it}")), "").unwrap());
    assert!(has_much_left(&pair));
}
