//! What a container may write: deep trees, long paths and large holes.

use super::*;
use rustix::fs::{AtFlags, Mode, OFlags};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;

/// Nests directories with this name, and returns the deepest.
fn nest(root: &Path, name: &str, depth: usize) -> OwnedFd {
    (0..depth).fold(File::open(root).unwrap().into(), |parent: OwnedFd, _| {
        rustix::fs::mkdirat(&parent, name, Mode::RWXU).unwrap();
        rustix::fs::openat(parent, name, OFlags::DIRECTORY, Mode::empty()).unwrap()
    })
}

/// The most memory that the holder of the repository's lock has had, in KiB.
fn peak_of_child(it: &Fixture) -> Option<u64> {
    let key = backup::RepositoryKey::new(&it.access.master_key.0)?;
    let lock = key.decrypt(&fs::read(it.stored("locks").first()?).ok()?)?;
    let lock: serde_json::Value = serde_json::from_slice(&lock).ok()?;
    let status = fs::read_to_string(format!("/proc/{}/status", lock["pid"])).ok()?;
    let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:"))?;
    line.split_whitespace().next()?.parse().ok()
}

#[tokio::test]
async fn a_deep_tree_takes_little_memory() {
    let it = Fixture::new();
    nest(&it.volume, &"n".repeat(255), 1600);
    let mut peak = 0;
    let watch = async {
        loop {
            peak = peak_of_child(&it).unwrap_or(peak);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        made = it.back_up() => drop(made.unwrap()),
        () = watch => {}
    }
    // With full paths, one walk alone has 320 MiB.
    assert!((1..150 << 10).contains(&peak), "{peak} KiB");
    rooted::remove_tree(&it.volume).unwrap();
}

#[tokio::test]
async fn long_paths_and_their_links_come_back_beside_their_neighbours() {
    let (it, name) = (Fixture::new(), "n".repeat(255));
    let deepest = nest(&it.volume, &name, 20);
    it.write("z", "content");
    let source = it.volume.join("z");
    rustix::fs::linkat(rustix::fs::CWD, source, deepest, "first", AtFlags::empty()).unwrap();
    for name in ["a/a", "a/b/a", "b", "c/a"] {
        fs::create_dir_all(it.volume.join(name)).unwrap();
        it.write(&format!("{name}/file"), name);
    }
    let members = it.members(&it.back_up().await.unwrap()).await;
    let first = format!("./{}first", format!("{name}/").repeat(20)).into_bytes();
    assert_eq!(members[&first].1, b"content");
    assert_eq!(members[&b"./z"[..]].0.link, first);
    for name in ["a/a", "a/b/a", "b", "c/a"] {
        assert_eq!(
            members[format!("./{name}/file").as_bytes()].1,
            name.as_bytes()
        );
    }
}

#[tokio::test]
async fn a_volume_that_could_not_be_restored_is_refused() {
    let it = Fixture::new();
    let deepest = nest(&it.volume, &"n".repeat(255), 2100);
    rustix::fs::mknodat(&deepest, "a", rustix::fs::FileType::Fifo, Mode::RUSR, 0).unwrap();
    rustix::fs::linkat(&deepest, "a", &deepest, "b", AtFlags::empty()).unwrap();
    let error = it.back_up().await.unwrap_err();
    assert!(error.text.contains("could not be restored"), "{error}");
    assert_eq!(it.list().await.unwrap(), []);
    rooted::remove_tree(&it.volume).unwrap();
}

#[tokio::test]
async fn the_holes_of_a_large_file_are_neither_read_nor_restored() {
    let it = Fixture::new();
    fs::create_dir(it.volume.join("dir")).unwrap();
    let file = File::create_new(it.volume.join("dir/sparse")).unwrap();
    let parts = [
        (5, noise(1, 10)),
        ((1 << 39) - 7, noise(2, 300_000)),
        (1 << 40, noise(3, 99)),
    ];
    for (offset, bytes) in &parts {
        file.write_all_at(bytes, *offset).unwrap();
    }
    let hour = Duration::from_secs(3600);
    let back_up = || it.back_up_with(Some(it.volume.clone()), hour);
    let (first, second) = (back_up().await.unwrap(), back_up().await.unwrap());
    assert_eq!([first.bytes, second.bytes], [(1 << 40) + 99; 2]);
    it.forget(&[&first]).await.unwrap();
    it.check().await.unwrap();
    let (entry, stored) = &it.members(&second).await[&b"./dir/sparse"[..]];
    let (runs, mut rest) = (entry.sparse.as_deref().unwrap(), &stored[..]);
    assert!(entry.size == first.bytes && stored.len() < 1 << 20);
    for run in runs {
        let mut expected = vec![0; run.length as usize];
        file.read_exact_at(&mut expected, run.offset).unwrap();
        assert!(rest.split_off(..expected.len()).unwrap() == expected);
    }
    for (offset, bytes) in &parts {
        let end = offset + bytes.len() as u64;
        assert!((runs.iter()).any(|it| it.offset <= *offset && end <= it.offset + it.length));
    }
    file.set_len(9 << 40).unwrap();
    let error = back_up().await.unwrap_err();
    assert!(error.text.contains("TiB of holes"), "{error}");
}
