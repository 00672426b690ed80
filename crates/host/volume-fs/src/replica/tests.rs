//! Streams that are written by hand. Needs root.

use super::*;
use crate::tree::{Handle, Tree};
use crate::wire::{BLOCK, CHUNK, Change, Id, Name, NewFile, ROOT, Range};
use rustix::fs::{FallocateFlags, FileType};
use serde_bytes::Bytes;
use std::fs;
use std::os::unix::fs::MetadataExt;

fn name(directory: Id, text: &str) -> Name<'_> {
    Name(directory, Bytes::new(text.as_bytes()))
}

fn create<'a>(at: Name<'a>, kind: FileType, target: &'a str) -> Change<'a> {
    let (mode, device) = (kind.as_raw_mode() | 0o600, rustix::fs::makedev(1, 3));
    Change::Create(NewFile {
        at,
        mode,
        owner: (0, 0),
        device,
        target: Bytes::new(target.as_bytes()),
    })
}

fn receive(directory: &Path, changes: &[(Id, Change<'_>)]) -> io::Result<()> {
    let (mut server, standby) = UnixStream::pair()?;
    server.write_all(&wire::greeting(&1_u64))?;
    for (number, (id, change)) in (1_u64..).zip(changes) {
        server.write_all(&wire::frame(&(number, Record::Change(*id, *change))))?;
    }
    server.shutdown(Shutdown::Write)?;
    Replica::new(directory.join("content"), directory.join("scratch")).receive(
        &standby,
        None,
        &mut || Ok(()),
    )
}

#[test]
fn no_stream_leads_a_standby_out_of_its_copy() {
    let (copy, host) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let paths = ["", "file", "new"].map(|it| host.path().join(it).display().to_string());
    let [directory, file, new] = &paths;
    fs::write(file, "the host's").unwrap();
    std::thread::sleep(Duration::from_millis(20));
    let seen = || {
        [directory, file].map(|it| {
            fs::metadata(it)
                .map(|it| (it.ctime(), it.ctime_nsec()))
                .unwrap()
        })
    };
    let before = seen();
    let links = [
        (
            2,
            create(name(ROOT, "directory"), FileType::Symlink, directory),
        ),
        (3, create(name(ROOT, "file"), FileType::Symlink, file)),
        (
            4,
            create(name(ROOT, "device"), FileType::CharacterDevice, ""),
        ),
    ];
    let after_links = |change| receive(copy.path(), &[&links[..], &[change]].concat());
    let (data, regular) = (Bytes::new(b"data"), FileType::RegularFile);
    for refused in [
        (5, create(name(ROOT, new), regular, "")),
        (5, create(name(ROOT, "../new"), regular, "")),
        (5, create(name(ROOT, "directory/new"), regular, "")),
        (5, create(name(ROOT, "file"), regular, "")),
        (5, create(name(2, "new"), regular, "")),
        (3, Change::Remove(name(2, "file"))),
        (3, Change::Link(name(2, "new"))),
        (
            3,
            Change::Rename {
                from: name(ROOT, file),
                to: name(ROOT, "taken"),
                other: None,
                exchanges: false,
            },
        ),
        (3, Change::Write { offset: 0, data }),
        (4, Change::Write { offset: 0, data }),
        (3, Change::Resize(0)),
        (
            3,
            Change::Attribute {
                name: Bytes::new(b"user.a"),
                value: Some(data),
            },
        ),
        (
            ROOT,
            Change::Attribute {
                name: Bytes::new(b"security.selinux"),
                value: Some(data),
            },
        ),
    ] {
        assert!(after_links(refused).is_err(), "{refused:?}");
    }
    for of_the_link in [
        Change::Owner(Some(7), None),
        Change::Times {
            accessed: None,
            modified: Some((7, 0)),
        },
        Change::Link(name(ROOT, "second")),
    ] {
        after_links((3, of_the_link)).unwrap();
    }
    // Kernels differ in whether a symlink has a mode.
    drop(after_links((3, Change::Mode(0o777))));
    assert_eq!(seen(), before);
}

/// Its syncs wait for no other test.
fn in_memory() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").unwrap()
}

/// A session with an old `file` of four blocks, that has caught up with one whose second block is new, except for its end.
fn nearly_caught_up(paths: &CopyPaths) -> (Session, Vec<u8>, Vec<u8>) {
    let old = Vec::from_iter((0..4 * BLOCK).map(|it| (it / 1000) as u8));
    let mut new = old[..4 * BLOCK - 7].to_vec();
    new[BLOCK + 5] ^= 1;
    fs::create_dir(&paths.content).unwrap();
    fs::write(paths.content.join("file"), &old).unwrap();
    let mut session = Session::begin(1, paths, None, None, 0).unwrap();
    let length = new.len() as u64;
    for change in [
        create(name(ROOT, "file"), FileType::RegularFile, ""),
        Change::Resize(length),
    ] {
        session.change(2, change).unwrap();
    }
    let (range, hashes) = (
        Range {
            id: 2,
            offset: 0,
            length,
        },
        Vec::from_iter(new.chunks(BLOCK).map(wire::hash)),
    );
    let rebuild = session.rebuild.as_mut().unwrap();
    let needed = rebuild.reuse(&mut session.tree, &mut session.room, range, &hashes);
    let [Range { offset, .. }] = needed.unwrap()[..] else {
        panic!("one block differs");
    };
    // A writer changes what the old file was to provide.
    new[9] ^= 1;
    for (offset, data) in [(offset, &new[BLOCK..2 * BLOCK]), (9, &new[9..10])] {
        let data = Bytes::new(data);
        session.change(2, Change::Write { offset, data }).unwrap();
    }
    (session, old, new)
}

#[test]
fn an_interruption_at_any_step_leaves_the_old_tree_or_the_new_one() {
    let mut seen = [0, 0];
    for steps in 0.. {
        let copy = in_memory();
        let mut replica = Replica::new(copy.path().join("content"), copy.path().join("scratch"));
        let (mut session, old, new) = nearly_caught_up(&replica.paths);
        let mut left = steps..;
        let mut step = || match left.next() < Some(2 * steps) {
            true => Ok(()),
            false => Err(io::Error::other("interrupted")),
        };
        let completed = session.complete(&replica.paths, &|| false, &mut step);
        replica.settle(Instant::now()).unwrap();
        let found = fs::read(copy.path().join("content/file")).unwrap();
        assert!(found == old || found == new, "after {steps} steps");
        assert_eq!(fs::read_dir(copy.path()).unwrap().count(), 1);
        seen[usize::from(found == new)] += 1;
        if completed.is_ok() {
            break;
        }
    }
    assert!(seen[0] > 0 && seen[1] > 3, "{seen:?}");
}

#[test]
fn a_crash_just_before_the_journal_is_removed_leaves_the_new_tree() {
    let copy = in_memory();
    let mut replica = Replica::new(copy.path().join("content"), copy.path().join("scratch"));
    let paths = &replica.paths;
    let (mut session, _, new) = nearly_caught_up(paths);
    session.complete(paths, &|| false, &mut || Ok(())).unwrap();
    paths.commit(&[]).unwrap();
    replica.settle(Instant::now()).unwrap();
    assert!(fs::read(copy.path().join("content/file")).unwrap() == new);
}

#[test]
fn a_committed_tree_is_kept_while_its_journal_cannot_be_read() {
    let copy = in_memory();
    let path = |name| copy.path().join(name);
    let mut replica = Replica::new(path("content"), path("scratch"));
    let (mut session, _, new) = nearly_caught_up(&replica.paths);
    // From here on, the only copy of the files is in the scratch directory.
    let mut step = || match path("content").try_exists()? {
        true => Ok(()),
        false => Err(io::Error::other("interrupted")),
    };
    let completed = session.complete(&replica.paths, &|| false, &mut step);
    completed.unwrap_err();

    let (journal, aside) = (path("scratch/journal"), path("aside"));
    fs::rename(&journal, &aside).unwrap();
    fs::create_dir(&journal).unwrap();
    replica.settle(Instant::now()).unwrap_err();

    fs::remove_dir(&journal).unwrap();
    fs::rename(&aside, &journal).unwrap();
    replica.settle(Instant::now()).unwrap();
    assert!(fs::read(path("content/file")).unwrap() == new);
}

/// A copy that was interrupted while it applied this journal. Its file is to keep the bytes 0 to 2 and 300 to 302.
fn interrupted_with(journal: &[u8]) -> (tempfile::TempDir, Replica) {
    let copy = in_memory();
    let path = |name| copy.path().join(name);
    fs::create_dir_all(path("scratch/tree")).unwrap();
    fs::create_dir(path("scratch/patches")).unwrap();
    fs::write(path("scratch/patches/200.old"), [b'o'; 400]).unwrap();
    fs::write(path("scratch/patches/200.new"), [b'n'; 303]).unwrap();
    fs::hard_link(path("scratch/patches/200.old"), path("scratch/tree/file")).unwrap();
    fs::write(path("scratch/journal"), journal).unwrap();
    let replica = Replica::new(path("content"), path("scratch"));
    (copy, replica)
}

/// One patch, its inode, two ranges, and their starts and ends. Never change these bytes: 0.6.0 writes and reads them.
const JOURNAL_OF_FORMAT_1: [u8; 10] = [1, 0xc8, 1, 2, 0, 2, 0xac, 2, 0xae, 2];

#[test]
fn a_journal_of_format_1_is_read_and_written() {
    let sum = blake3::hash(&JOURNAL_OF_FORMAT_1);
    let journal = [&JOURNAL_OF_FORMAT_1[..], &sum.as_bytes()[..16]].concat();
    let (copy, mut replica) = interrupted_with(&journal);
    replica.settle(Instant::now()).unwrap();
    let file = fs::read_to_string(copy.path().join("content/file")).unwrap();
    assert_eq!(file, format!("oo{}oon", "n".repeat(298)));

    let mut kept = crate::ranges::Ranges::default();
    kept.insert(0, 2);
    kept.insert(300, 302);
    fs::create_dir(&replica.paths.scratch).unwrap();
    replica
        .paths
        .commit(&[patch::Patch { inode: 200, kept }])
        .unwrap();
    assert_eq!(
        fs::read(copy.path().join("scratch/journal")).unwrap(),
        journal
    );
}

#[test]
fn a_journal_of_a_later_format_is_left_alone_and_not_called_damaged() {
    let (copy, mut replica) = interrupted_with(b"starling-journal 2\nanything");
    let error = replica.settle(Instant::now()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::Unsupported, "{error}");
    drop(replica);
    assert_eq!(
        fs::read(copy.path().join("scratch/tree/file")).unwrap(),
        [b'o'; 400]
    );
}

#[test]
fn a_patched_file_survives_a_power_cut() {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
    let directory = in_memory();
    let sh = |script| {
        let mut command = std::process::Command::new("sh");
        command.args(["-ec", script]).current_dir(&directory);
        assert!(command.status().unwrap().success(), "{script}");
    };
    let replica_in = |name| {
        let disk = directory.path().join(name);
        Replica::new(disk.join("content"), disk.join("scratch"))
    };
    sh("mount --make-rprivate /; mkdir before after
        truncate -s 32M image; mkfs.ext4 -q -b 4096 image; mount -o loop image before");
    let paths = replica_in("before").paths;
    let (mut session, _, new) = nearly_caught_up(&paths);
    session.complete(&paths, &|| false, &mut || Ok(())).unwrap();
    drop(session);

    // A copy of the image has only what has reached the disk.
    sh("cp image cut; mount -o loop cut after");
    replica_in("after").settle(Instant::now()).unwrap();
    let found = fs::read(directory.path().join("after/content/file")).unwrap();
    sh("umount -l before after");
    assert!(found == new);
}

#[test]
fn a_round_syncs_only_the_files_that_have_changed() {
    let copy = in_memory();
    let paths = Replica::new(copy.path().join("content"), copy.path().join("scratch")).paths;
    let (mut session, ..) = nearly_caught_up(&paths);
    session.complete(&paths, &|| false, &mut || Ok(())).unwrap();
    session.change(2, Change::Resize(1)).unwrap();
    assert!(matches!(
        session.take_unsynced().unwrap()[..],
        [Unsynced::File(_)]
    ));
    assert!(session.take_unsynced().unwrap().is_empty());
    for id in 3..1000 {
        let file = id.to_string();
        session
            .change(id, create(name(ROOT, &file), FileType::RegularFile, ""))
            .unwrap();
    }
    assert!(matches!(
        session.take_unsynced().unwrap()[..],
        [Unsynced::FileSystem(_)]
    ));
}

#[test]
fn hashes_follow_each_change_of_the_content() {
    let copy = in_memory();
    let paths = Replica::new(copy.path().join("content"), copy.path().join("scratch")).paths;
    let (mut session, ..) = nearly_caught_up(&paths);
    session.complete(&paths, &|| false, &mut || Ok(())).unwrap();
    let (data, until) = (Bytes::new(b"data"), Instant::now() + test_support::DEADLINE);
    let mode = (FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE).bits();
    for change in [
        Change::Write {
            offset: 3 * CHUNK - 2,
            data,
        },
        Change::Write {
            offset: 3 * CHUNK - 1,
            data,
        },
        Change::Allocate {
            offset: 5000,
            length: 10,
            mode,
        },
        Change::Resize(3 * CHUNK + 1),
        Change::Resize(7),
        Change::Resize(5 * CHUNK),
        Change::Remove(name(ROOT, "file")),
        create(name(ROOT, "other"), FileType::Directory, ""),
    ] {
        session.change(2, change).unwrap();
        session.sums.check(&mut session.tree, until).unwrap();
        session.sums.hash_some(&mut session.tree, until).unwrap();
    }
}

#[test]
fn a_failed_allocation_is_undone() {
    let directory = tempfile::tempdir().unwrap();
    let mut tree = Tree::new(Handle::of_directory(directory.path()).unwrap()).unwrap();
    let (offset, data) = (CHUNK, Bytes::new(b"data"));
    let (length, mode) = (8 * CHUNK, 0);
    for change in [
        create(name(ROOT, "file"), FileType::RegularFile, ""),
        Change::Write { offset, data },
        Change::Allocate {
            offset: 0,
            length,
            mode,
        },
    ] {
        tree.apply(2, change).unwrap();
    }
    let file = tree.open(2).unwrap();
    room::deallocate(&file, CHUNK + 4, 0, length).unwrap();
    assert!(file.file.metadata().unwrap().blocks() * 512 < CHUNK / 4);
    assert_eq!(file.read(CHUNK, 10).unwrap(), b"data");
}

#[test]
fn a_server_without_a_revision_is_refused_and_the_copy_stays() {
    let copy = in_memory();
    let content = copy.path().join("content");
    fs::create_dir(&content).unwrap();
    fs::write(content.join("file"), "rows").unwrap();
    let (mut server, standby) = UnixStream::pair().unwrap();
    server.write_all(&wire::frame(&1_u64)).unwrap();
    let mut replica = Replica::new(content.clone(), copy.path().join("scratch"));
    let refused = replica.receive(&standby, None, &mut || Ok(())).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::Unsupported);
    assert_eq!(fs::read(content.join("file")).unwrap(), b"rows");
    assert!(!copy.path().join(DAMAGED).try_exists().unwrap());
}
