//! Streams that no server would send. Needs root.

use super::*;
use crate::wire::{Id, Name, NewFile};
use rustix::fs::FileType;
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
    server.write_all(&wire::frame(&1_u64))?;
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
