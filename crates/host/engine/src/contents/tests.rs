use super::archive::{RequestedPath, tree};
use super::changes::Layers;
use super::extract::Extraction;
use super::pack::Tar;
use super::walk::Node;
use crate::volumes::KEPT_ATTRIBUTES;
use rustix::fs::XattrFlags;
use sandbox::Owners;
use std::fs;
use std::io::Read;
use std::os::unix::fs::symlink;
use std::path::Path;

fn pack(root: &Path, path: &str) -> Tar {
    let root = Node::of_host(root).unwrap();
    let (node, stat) = RequestedPath::new("c", path)
        .unwrap()
        .find(&root.fd)
        .unwrap();
    Tar::new(
        tree(stat.name.as_bytes(), node).unwrap(),
        Owners::default(),
        &KEPT_ATTRIBUTES,
    )
}

fn unpack(root: &Path, mut tar: impl Read) -> Result<(), super::FilesError> {
    let root = &Node::of_host(root)?.fd;
    let into = RequestedPath::new("c", "/")?.directory(root)?;
    Extraction {
        root,
        into,
        owners: Owners::default(),
        owner: None,
        keep_kinds: false,
        is_volume: false,
    }
    .run(&mut tar)
}

fn two_directories() -> [tempfile::TempDir; 2] {
    [(); 2].map(|()| tempfile::tempdir().unwrap())
}

#[test]
fn attributes_of_any_length_and_long_links_survive() {
    let [from, to] = two_directories();
    // Within this range, the PAX record's length grows from two digits to three.
    let lengths = 70..85;
    for length in lengths.clone() {
        let file = from.path().join(length.to_string());
        fs::write(&file, "").unwrap();
        rustix::fs::setxattr(&file, "user.a", &vec![b'\n'; length], XattrFlags::empty()).unwrap();
    }
    let target = "long/".repeat(50);
    symlink(&target, from.path().join("link")).unwrap();
    let layers = Layers {
        upper: from.path().into(),
        lower: Vec::new(),
        hidden: super::changes::engine_paths(&[]),
    };
    unpack(
        to.path(),
        Tar::new(
            layers.members().unwrap(),
            Owners::default(),
            &KEPT_ATTRIBUTES,
        ),
    )
    .unwrap();
    for length in lengths {
        let file = to.path().join(length.to_string());
        assert_eq!(
            rustix::fs::getxattr(&file, "user.a", &mut [0_u8; 100]),
            Ok(length)
        );
    }
    assert_eq!(
        fs::read_link(to.path().join("link")).unwrap(),
        Path::new(&target)
    );
}

#[test]
fn a_tar_stays_valid_when_a_file_changes_size() {
    for (later, copied) in [("a", "a\0\0"), ("abcdef", "abc")] {
        let [from, to] = two_directories();
        fs::write(from.path().join("f"), "xyz").unwrap();
        let (mut tar, mut header) = (pack(from.path(), "f"), [0; 512]);
        tar.read_exact(&mut header).unwrap();
        fs::write(from.path().join("f"), later).unwrap();
        unpack(to.path(), header.chain(tar)).unwrap();
        assert_eq!(fs::read_to_string(to.path().join("f")).unwrap(), copied);
    }
}

#[test]
fn a_deep_tree_keeps_its_times_and_its_links() {
    use images::tarball::write;
    let member = |kind, name: &str, link: &str| {
        let mut header = write::blank(kind);
        header.set_mode(0o700);
        header.set_mtime(1234);
        write::headers(header, name.as_bytes(), link.as_bytes(), Vec::new())
    };
    let (mut tar, mut path) = (Vec::new(), String::new());
    for _ in 0..2500 {
        path += "dd/";
        tar.extend(member(tar::EntryType::Directory, &path, ""));
    }
    let file = format!("{path}file");
    tar.extend(member(tar::EntryType::Regular, &file, ""));
    tar.extend(member(tar::EntryType::Regular, "d/other", ""));
    tar.extend(member(tar::EntryType::Link, "link", &file));
    let to = tempfile::tempdir().unwrap();
    let root = to.path().join("root");
    fs::create_dir(&root).unwrap();
    unpack(&root, &tar[..]).unwrap();
    assert!(root.join("d/other").try_exists().unwrap());
    let top = Node::of_host(&root).unwrap().fd;
    let deepest = rooted::enter(&top, path.as_bytes(), |_, _, _| unreachable!()).unwrap();
    assert_eq!(rustix::fs::fstat(&deepest.fd).unwrap().st_mtime, 1234);
    let inode = |dir, name| {
        rustix::fs::statat(dir, name, rustix::fs::AtFlags::empty())
            .unwrap()
            .st_ino
    };
    assert_eq!(inode(&deepest.fd, "file"), inode(&top, "link"));
    rooted::remove_tree(&root).unwrap();
}

#[test]
fn a_truncated_tar_leaves_no_partial_file() {
    let [from, to] = two_directories();
    fs::write(from.path().join("f"), [1; 2000]).unwrap();
    assert!(unpack(to.path(), pack(from.path(), "f").take(1500)).is_err());
    assert_eq!(fs::read_dir(to.path()).unwrap().count(), 0);
}

#[test]
fn paths_are_named_and_followed_as_in_docker() {
    let temp = tempfile::tempdir().unwrap();
    fs::create_dir(temp.path().join("d")).unwrap();
    for (name, target) in [("l", "../../d"), ("d/dangling", "/l/new"), ("loop", "loop")] {
        symlink(target, temp.path().join(name)).unwrap();
    }
    let root = Node::of_host(temp.path()).unwrap();
    for (path, name, target) in [
        ("/", "/", ""),
        (".", ".", ""),
        ("../l", "l", "/d"),
        ("/l/", "l", ""),
        ("/l/.", ".", ""),
        ("/l/dangling", "dangling", "/d/new"),
        ("loop", "loop", "/loop"),
    ] {
        let (_, stat) = RequestedPath::new("c", path)
            .unwrap()
            .find(&root.fd)
            .unwrap();
        assert_eq!((&*stat.name, &*stat.link_target), (name, target), "{path}");
    }
}
