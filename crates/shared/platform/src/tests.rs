//! The same tests for each variant.

use crate::Event;
use rustix::fs::{OFlags, XattrFlags, fstat, setxattr};
use rustix::io::Errno;
use std::fs::{self, File};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, symlink};
use std::path::PathBuf;
use tempfile::TempDir;

/// Makes a root with `a/file` and some symlinks, beside the file `secret`.
fn tree() -> (TempDir, PathBuf, OwnedFd) {
    let temp = TempDir::new().unwrap();
    let path = temp.path().join("root");
    fs::create_dir_all(path.join("a")).unwrap();
    fs::write(path.join("a/file"), "").unwrap();
    fs::write(temp.path().join("secret"), "").unwrap();
    for (name, target) in [("up", ".."), ("near", "a"), ("a/out", "../../secret")] {
        symlink(target, path.join(name)).unwrap();
    }
    let root = File::open(&path).unwrap().into();
    (temp, path, root)
}

macro_rules! tests_of {
    ($variant:ident) => {
        mod $variant {
            use super::*;
            use crate::$variant::*;

            #[test]
            fn no_path_leaves_the_root() {
                let (temp, path, root) = tree();
                let open = |name: &str| open_real(&root, name.as_bytes(), OFlags::RDONLY);
                for name in ["", "a/", "a/file", "./a//file"] {
                    let inode = fstat(open(name).unwrap()).unwrap().st_ino;
                    assert_eq!(inode, path.join(name).metadata().unwrap().ino());
                }
                for (name, errno) in [
                    ("../secret", Errno::XDEV),
                    ("a/../../secret", Errno::XDEV),
                    (temp.path().to_str().unwrap(), Errno::XDEV),
                    ("up/secret", Errno::LOOP),
                    ("up/", Errno::LOOP),
                    ("a/out", Errno::LOOP),
                    ("near/file", Errno::LOOP),
                    ("a/file/b", Errno::NOTDIR),
                    ("b", Errno::NOENT),
                ] {
                    assert_eq!(open(name).err(), Some(errno), "{name}");
                }
            }

            #[test]
            fn a_mount_is_not_entered() {
                let (_temp, _, root) = tree();
                assert!(open_on_same_mount(&root, c"a", DIRECTORY).is_ok());
                let top = File::open("/").unwrap().into();
                let entered = open_on_same_mount(&top, c"dev", DIRECTORY);
                assert_eq!(entered.err(), Some(Errno::XDEV));
            }

            #[test]
            fn a_symlink_is_removed_and_a_directory_is_not() {
                let (_temp, path, root) = tree();
                assert_eq!(remove_file(&root, c"a"), Err(Errno::ISDIR));
                remove_file(&root, c"near").unwrap();
                assert!(path.join("a").exists() && !path.join("near").exists());
            }

            #[test]
            fn only_linux_makes_named_pipes() {
                let (_temp, path, root) = tree();
                assert_eq!(make_fifo(&root, b"p").is_err(), IS_PORTABLE);
                let made = path.join("p").metadata();
                assert_ne!(made.is_ok_and(|it| it.file_type().is_fifo()), IS_PORTABLE);
            }

            #[test]
            fn attributes_are_filtered_and_not_read_through_symlinks() {
                let (_temp, path, root) = tree();
                for key in ["user.k", "user.other"] {
                    setxattr(path.join("a"), key, b"v", XattrFlags::empty()).unwrap();
                }
                let read = |name| attributes(&root, name, |key| key == "user.k");
                assert_eq!(read(b"a"), [("user.k".into(), b"v".into())]);
                assert_eq!(read(b"near"), []);
            }

            async fn until(watcher: &mut Watcher, event: Event) -> Vec<Event> {
                let mut seen = Vec::new();
                test_support::in_time(&format!("{event:?}"), async {
                    while !seen.contains(&event) {
                        seen.extend(watcher.read().await.unwrap());
                    }
                })
                .await;
                seen
            }

            #[tokio::test]
            async fn changes_are_reported() {
                let (_temp, path, _) = tree();
                let at = |name| path.join(name);
                let watcher = &mut Watcher::new().unwrap();
                assert!(watcher.add(&path).unwrap() && watcher.add(&at("a")).unwrap());
                assert!(!watcher.add(&at("b")).unwrap());
                fs::write(at("a/file"), "new").unwrap();
                let seen = until(watcher, Event::File(at("a/file"))).await;
                assert!(seen.iter().all(|it| *it == seen[0]), "{seen:?}");
                fs::remove_file(at("a/out")).unwrap();
                until(watcher, Event::File(at("a/out"))).await;
                fs::create_dir(at("b")).unwrap();
                until(watcher, Event::NewDirectory(at("b"))).await;
                fs::remove_dir(at("b")).unwrap();
                until(watcher, Event::Directory(at("b"))).await;
                fs::remove_dir_all(at("a")).unwrap();
                symlink("..", at("a")).unwrap();
                let seen = until(watcher, Event::File(at("a"))).await;
                assert!(!seen.contains(&Event::File(at("a/secret"))));
            }
        }
    };
}

#[cfg(target_os = "linux")]
tests_of!(linux);
tests_of!(portable);
