use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;

use super::*;
use crate::grpc::{self, Call};
use crate::names::FILE_SYNC;
use crate::proto::Stat;

/// Creates a tree in which each file contains its own path.
fn tree(entries: &str) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for entry in entries.split(' ') {
        let (name, target) = entry.split_once('>').unwrap_or((entry, ""));
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        match target {
            "" => fs::write(path, name).unwrap(),
            _ => symlink(target, path).unwrap(),
        }
    }
    root
}

async fn open(root: &Path, selection: &Selection) -> Receiver {
    let (near, far) = tokio::io::duplex(1 << 16);
    let root = root.to_owned();
    let handler: grpc::Handler = Arc::new(move |mut call: Call| {
        let root = OwnedFd::from(fs::File::open(&root).unwrap());
        Box::pin(async move {
            send(
                root,
                Selection::of(&call.metadata),
                &call.output,
                &mut call.input,
            )
            .await
        })
    });
    tokio::spawn(grpc::serve(Box::new(far), handler));
    let (channel, connection) = grpc::connect(Box::new(near)).await.unwrap();
    tokio::spawn(connection);
    let (output, input) = channel.open(FILE_SYNC, selection.metadata());
    Receiver::new(output, input)
}

#[tokio::test]
async fn lists_what_is_selected() {
    let root = tree("a/x a/y/z a.b l>a/y loop>loop up>../../a.b ü+");
    for (include, exclude, follow, expected) in [
        ("", "", "", "a a/x a/y a/y/z a.b l loop up ü+"),
        ("", "* !a/y/z", ".", "a a/y a/y/z"),
        ("**/z", "", "", "a a/y a/y/z"),
        ("", "", "l/z", "a a/y a/y/z l"),
        ("", "a", "l", "l"),
        ("", "", "u* loop", "a.b loop up"),
        ("", "", "/ü+ missing", "ü+"),
        ("", "", "missing", ""),
    ] {
        let words = |text: &str| text.split_whitespace().map(String::from).collect();
        let selection = Selection {
            withheld: Default::default(),
            name: "context".into(),
            include: words(include),
            exclude: words(exclude),
            follow: words(follow),
        };
        let mut receiver = open(root.path(), &selection).await;
        let list = receiver.list().await.unwrap();
        let paths: Vec<_> = list
            .iter()
            .map(|stat| String::from_utf8_lossy(&stat.path))
            .collect();
        assert_eq!(paths.join(" "), expected, "{selection:?}");
        receiver.finish().await.unwrap();
    }
}

#[tokio::test]
async fn sends_files_and_nothing_behind_a_link() {
    let root = tree("a d>a");
    let large = vec![7; 5 << 20];
    fs::write(root.path().join("b"), &large).unwrap();
    fs::hard_link(root.path().join("a"), root.path().join("c")).unwrap();
    let mut receiver = open(root.path(), &Selection::default()).await;
    let kinds: Vec<_> = receiver
        .list()
        .await
        .unwrap()
        .iter()
        .map(Stat::kind)
        .collect();
    assert_eq!(
        kinds,
        [Kind::File, Kind::File, Kind::HardLink, Kind::Symlink]
    );
    receiver.request(vec![1, 0]);
    let mut files = [Vec::new(), Vec::new()];
    while let Some((id, data)) = receiver.next().await.unwrap() {
        files[id as usize].extend_from_slice(&data);
    }
    assert!(files == [b"a".to_vec(), large]);
    receiver.request(vec![3]);
    assert_eq!(
        receiver.next().await.unwrap_err().message(),
        "invalid file id 3"
    );
}

#[test]
fn a_list_cannot_escape_the_root() {
    let link = Stat {
        path: "a/l".into(),
        mode: Stat::mode_of(0o120777),
        ..Stat::default()
    };
    for path in ["a/m", "a.b", "b"] {
        assert!(receive::may_follow(Some(&link), path.as_bytes()), "{path}");
    }
    for path in [
        "", "a", "a/l", "a/l/x", "a/k", "a//m", "a/..", "a/../b", "/b", "b/c",
    ] {
        assert!(!receive::may_follow(Some(&link), path.as_bytes()), "{path}");
    }
}

#[tokio::test]
async fn odd_names_and_extended_attributes_arrive() {
    let name = "ü+%\n";
    let root = tree(name);
    let flags = rustix::fs::XattrFlags::empty();
    rustix::fs::setxattr(root.path().join(name), "user.k", b"v", flags).unwrap();
    let selection = Selection {
        follow: vec![name.into()],
        ..Selection::default()
    };
    let list = open(root.path(), &selection).await.list().await.unwrap();
    assert_eq!(list[0].xattrs["user.k"], "v");
}
