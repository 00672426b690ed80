//! A write that lasts longer than a pass sets no change time when it ends.

use super::*;
use std::os::unix::fs::MetadataExt as _;
use std::process::Child;

/// Joins a cgroup and overwrites a file with one direct write, which may be asynchronous.
const WRITER: &str = "import ctypes, mmap, os, platform, struct, sys
group, path, how = sys.argv[1:]
data = mmap.mmap(-1, os.path.getsize(path))
data.write(os.urandom(len(data)))
file = os.open(path, os.O_WRONLY | os.O_DIRECT)
with open(group + '/cgroup.procs', 'w') as procs:
    procs.write('0')
if how == 'sync':
    sys.exit(os.pwrite(file, data, 0) != len(data))
setup, submit, wait = (206, 209, 208) if platform.machine() == 'x86_64' else (0, 2, 4)
call, context = ctypes.CDLL(None).syscall, ctypes.c_ulong()
address = ctypes.addressof(ctypes.c_char.from_buffer(data))
request = ctypes.create_string_buffer(struct.pack('QIIHhIQQqQII', 0, 0, 0, 1, 0, file, address, len(data), 0, 0, 0, 0))
one = ctypes.c_long(1)
assert call(setup, one, ctypes.byref(context)) == 0
assert call(submit, context, one, ctypes.byref(ctypes.c_void_p(ctypes.addressof(request)))) == 1
assert call(wait, context, one, one, ctypes.create_string_buffer(32), None) == 1";

/// A cgroup in which writing the test's file takes a second.
struct Slow(PathBuf);

impl Slow {
    fn new(disk: &Disk) -> Option<Slow> {
        let device = disk.directory().metadata().unwrap().dev();
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let versions = [
            ("blkio", "blkio.throttle.write_bps_device", ""),
            ("", "io.max", "wbps="),
        ];
        let found = versions.into_iter().find_map(|(controller, file, key)| {
            let name = format!("slow-writes-{}-{minor}", std::process::id());
            let slow = Slow(Path::new("/sys/fs/cgroup").join(controller).join(name));
            fs::create_dir(&slow.0).ok()?;
            fs::write(slow.0.join(file), format!("{major}:{minor} {key}{CHUNK}")).ok()?;
            Some(slow)
        });
        if found.is_none() {
            test_support::not_checked("io-limits", "slow writes: no cgroup can limit a disk");
        }
        found
    }

    /// Returns once the write has begun.
    fn write(&self, path: &Path, how: &str) -> Child {
        let modified = || path.metadata().unwrap().modified().unwrap();
        let (before, begun) = (modified(), Instant::now());
        past_tick();
        let mut python = Command::new("python3");
        let writer = python
            .args(["-c", WRITER])
            .args([&self.0, path])
            .arg(how)
            .spawn()
            .unwrap();
        while modified() == before {
            assert!(
                begun.elapsed() < test_support::DEADLINE,
                "the write has not begun"
            );
            std::thread::sleep(Duration::from_millis(2));
        }
        writer
    }
}

impl Drop for Slow {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

#[test]
fn a_write_that_outlasts_a_pass_reaches_the_copy() {
    let mut wrong = Vec::new();
    // XFS may have been made without reflinks.
    for (kind, copies_blocks) in [("ext4", true), ("xfs", true), ("xfs", false)] {
        let Some(disk) = Disk::new(kind) else { return };
        let Some(slow) = Slow::new(&disk) else { return };
        let (mut primary, mut standby) = (Primary::new(&disk), Standby::new(&disk));
        primary.copies_blocks = copies_blocks;
        primary.write("table", 0, CHUNK, 1);
        primary.snapshot();
        for how in ["sync", "async"] {
            let path = primary.live().join("table");
            let (mut writer, mut passes) = (slow.write(&path, how), 0);
            primary.snapshot_around(|_| {
                passes += 1;
                assert!(passes == 1 || writer.wait().unwrap().success());
            });
            standby.round(&primary);
            if standby.describe() != Some(describe(&primary.live())) {
                wrong.push((kind, copies_blocks, how));
            }
            // The wait has succeeded, so the next snapshot skips the file.
            assert!(
                bytes_read(|| primary.snapshot()) < CHUNK / 2,
                "{kind} {how}"
            );
        }
    }
    assert_eq!(wrong, []);
}

#[test]
fn a_write_that_outlasts_a_live_round_reaches_the_copy() {
    let Some(disk) = Disk::new("ext4") else {
        return;
    };
    let Some(slow) = Slow::new(&disk) else { return };
    let (mut primary, mut receiver) = (Primary::new(&disk), Standby::new(&disk));
    primary.write("table", 0, CHUNK, 1);
    for how in ["sync", "async"] {
        let mut writer = slow.write(&primary.live().join("table"), how);
        live::round(&mut primary, &mut receiver, Kind::Live);
        assert!(writer.wait().unwrap().success());
        live::round(&mut primary, &mut receiver, Kind::Last);
        assert_eq!(
            receiver.describe(),
            Some(describe(&primary.live())),
            "{how}"
        );
    }
}
