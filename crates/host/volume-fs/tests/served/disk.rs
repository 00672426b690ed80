//! The primary's directory and disk.

use crate::alone::{blocked, ends, worker};
use crate::rig::{Rig, until};
use rustix::process::{Signal, kill_process};
use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use volume_fs::DiskWatch;

/// `content` is on a loop device whose file is on another.
const NESTED_DISKS: &str =
    "truncate -s 64M image; mkfs.ext4 -q image; mkdir outer; mount -o loop image outer
    truncate -s 32M outer/image; mkfs.ext4 -q outer/image; mount -o loop outer/image content";
const COMMIT: &str = "exec dd if=/dev/zero of=mount/file count=1 conv=fsync status=none";
/// More than any limit.
const MANY_LOOKS: usize = 60;

/// A frozen file system. It is thawed even if the test is killed.
struct Frozen(Child);

impl Frozen {
    fn at(rig: &Rig, name: &str) -> Frozen {
        let script = "mountpoint -q $0 && fsfreeze -f $0 && echo && { cat; fsfreeze -u $0; }";
        let mut command = Command::new("sh");
        command.args(["-c", script]).arg(rig.path(name));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut frozen = Frozen(command.process_group(0).spawn().unwrap());
        let output = frozen.0.stdout.as_mut().unwrap();
        output.read_exact(&mut [0]).unwrap();
        frozen
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        // This closes its input.
        drop(self.0.wait());
    }
}

fn watch(rig: &Rig) -> DiskWatch {
    DiskWatch::of(&rig.server, &rig.path("content")).unwrap()
}

#[test]
fn a_disk_hangs_whether_writes_or_only_syncs_wait_for_it() {
    let rig = Rig::new(NESTED_DISKS);
    let mut watch = watch(&rig);
    for file_system in ["outer", "content"] {
        let frozen = Frozen::at(&rig, file_system);
        let writer = rig.spawn(COMMIT);
        until("it hangs", || watch.look() == Some(true));
        drop(frozen);
        assert!(ends(writer).success());
        assert_eq!(watch.look(), Some(false));
    }
    rig.server.stop().unwrap();
    until("the server has ended", || watch.look().is_none());
}

#[test]
fn a_long_wait_for_a_disk_that_completes_other_writes_is_not_a_hang() {
    let rig = Rig::new(NESTED_DISKS);
    // The disk below goes on while the server waits.
    let mut watch = DiskWatch::of(&rig.server, &rig.path("outer")).unwrap();
    let frozen = Frozen::at(&rig, "content");
    let writer = rig.spawn(COMMIT);
    until("it hangs", || watch.look() == Some(true));
    for look in 0..MANY_LOOKS {
        if look % 10 == 0 {
            rig.sh("dd if=/dev/zero of=outer/other count=1 conv=fsync");
        }
        assert_eq!(watch.look(), Some(false));
    }
    drop(frozen);
    assert!(ends(writer).success());
}

#[test]
fn a_server_that_waits_for_a_standby_or_gets_no_cpu_is_not_a_hang() {
    let mut rig = Rig::new("mount -t tmpfs none content");
    rig.connect();
    rig.lists(1);
    rig.disconnect(true).unwrap();
    let (mut watch, worker) = (watch(&rig), worker(&rig));
    let writer = blocked(&rig, COMMIT.trim_start_matches("exec "));
    for signal in [Signal::STOP, Signal::CONT] {
        kill_process(worker, signal).unwrap();
        assert!((0..MANY_LOOKS).all(|_| watch.look() == Some(false)));
    }
    rig.connect();
    assert!(ends(writer).success());
}

#[test]
fn writes_past_the_server_fail_while_its_directory_is_covered() {
    // `other` stands for a container that binds a parent.
    let mut rig = Rig::new(
        "mkdir parent other; mount -t tmpfs none parent; mount --make-shared parent; mkdir parent/data
         mount --bind parent other; mount --make-slave other; rmdir content; ln -s parent/data content; echo old >content/file",
    );
    let (content, inode) = (rig.path("content"), rig.sh("stat -c %d:%i content/file"));
    rig.connect();
    rig.lists(1);
    for _ in 0..2 {
        rig.server.cover(&content).unwrap();
    }
    for data in ["parent/data", "other/data"] {
        for write in [
            "echo new >$d/file",
            "echo new >$d/added",
            "echo new >new; mv new $d/file",
            "rm $d/file",
            "chmod 600 $d/file",
            "mv $d $d.old",
        ] {
            rig.sh(&format!("d={data}; if ({write}); then exit 1; fi"));
        }
    }
    assert_eq!(rig.sh("stat -c %d:%i content/file"), inode);
    assert_eq!(rig.sh("echo new >>mount/file; cat content/*"), "old\nnew\n");
    rig.assert_equal();
    let reader = std::fs::File::open(&content).unwrap();
    rig.server.uncover(&content).unwrap();
    drop(reader);
    rig.sh("touch parent/data/free other/data/free; mount --bind -o ro parent/data content");
    // That mount is an administrator's.
    rig.server.uncover(&content).unwrap();
    rig.sh("umount parent/data; umount -l other parent");
}

#[test]
fn a_user_gets_no_more_of_the_disk_than_in_a_plain_directory() {
    let user = "setpriv --reuid 999 --regid 999 --clear-groups";
    let available = |rig: &Rig| {
        rig.sh("stat -f -c %f content")
            .trim()
            .parse::<u64>()
            .unwrap()
    };
    for fill in [
        "dd if=/dev/zero of=file bs=4k",
        "sh -ec 'for at in $(seq 0 999); do fallocate -o $((at << 16)) -l 64k file; done'",
        "/usr/bin/python3 -c \"import mmap, os; file = os.open('file', os.O_CREAT | os.O_RDWR); os.ftruncate(file, 30 << 20)
pages = mmap.mmap(file, 0); pages[::4096] = b'x' * 7680; pages.flush()\"",
    ] {
        // Root's reserve is 2,048 blocks.
        let rig = Rig::new(
            "truncate -s 32M image; mkfs.ext4 -q -b 4096 -m 25 image; mount -o loop image content; chmod 777 content",
        );
        let said = rig.sh(&format!("cd mount; ! {user} {fill} 2>&1"));
        assert!(said.contains("No space left"), "{said}");
        rig.sh("sync -f content");
        assert!(available(&rig) >= 2048, "{fill}: {}", available(&rig));
        rig.sh("dd if=/dev/zero of=mount/root bs=1M count=4 conv=fsync");
    }
}
