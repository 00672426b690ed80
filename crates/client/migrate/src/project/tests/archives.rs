//! Holes, and who can read what.

use super::super::access::{self, User};
use super::super::holes::{Holes, is_sparse, restore};
use super::super::layout::{Data, Origin};
use super::container;
use crate::decide::archive::{Contents, Member};
use crate::report::Report;
use api_types::usage::Top;
use std::collections::BTreeSet;

fn archive(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let records = [("path", path.as_bytes()), ("SCHILY.xattr.user.a", b"1\n2")];
        tar.append_pax_extensions(records).unwrap();
        let mut header = tar::Header::new_ustar();
        header.set_size(content.len() as u64);
        header.set_mode(0o640);
        header.set_uid(7);
        header.set_gid(8);
        tar.append_data(&mut header, "short", *content).unwrap();
    }
    tar.into_inner().unwrap()
}

#[test]
fn an_archive_with_holes_is_smaller_and_has_the_same_files() {
    let (zeros, long) = (vec![0; 2 << 20], "d/".repeat(90) + "f");
    let middle = [b"begin", &zeros[..], b"end"].concat();
    let (trailing, few) = ([b"begin", &zeros[..]].concat(), &zeros[..200_000]);
    let plain = archive(&[
        (&long, &middle),
        ("./trailing", &trailing),
        ("few", few),
        ("all", &zeros),
        ("last", b"text"),
    ]);
    let theirs = Contents::of(&plain[..]).unwrap();
    let sparse = theirs.members.iter().filter(|it| is_sparse(it.1));
    let mut holes = Holes::from_iter(sparse.map(|it| (it.0.clone(), it.1.holes.clone())));
    assert_eq!(holes.len(), 3);
    let restored = |tar: &[u8], holes: &Holes| {
        let mut out = Vec::new();
        restore(tar, holes, &mut out).map(|()| out)
    };
    let small = restored(&plain, &holes).unwrap();
    assert!(small.len() < 400_000, "{}", small.len());
    assert_eq!(Contents::of(&small[..]).unwrap(), theirs);
    assert_eq!(small.windows(10).filter(|it| it == b"user.a=1\n2").count(), 5);

    // A truncated archive must not get an end.
    assert!(restored(&plain[..plain.len() - 1024], &holes).is_err());
    holes.insert(b"last".to_vec(), Vec::from_iter(Some(0..2)));
    let damaged = Contents::of(&restored(&plain, &holes).unwrap()[..]).unwrap();
    assert_eq!(damaged.first_difference(&theirs).as_deref(), Some("last"));
}

#[test]
fn the_checksum_of_a_release_stays_and_a_cut_archive_names_its_member() {
    let tar = archive(&[("a", b"1"), ("b", &[1; 600])]);
    let facts = b"(Regular, 7, 8, 416, [])1";
    let hash = ring::digest::digest(&ring::digest::SHA256, facts);
    assert_eq!(Contents::of(&tar[..]).unwrap().members[&b"a"[..]].hash, hash.as_ref());
    let mut part = Contents::default();
    let error = part.add(&tar[..tar.len() - 2048]).unwrap_err().to_string();
    assert!(error.starts_with("./b: "), "{error}");
    assert_eq!((part.members.len(), part.cut), (1, Some(b"b".to_vec())));
}

/// A path that ends with a slash is a directory. All belong to 999:998.
fn tree(members: &[(&str, u32)]) -> Contents {
    let member = |(path, mode): &(&str, u32)| {
        let is_directory = path.ends_with('/');
        let member = Member {
            is_directory,
            uid: 999,
            gid: 998,
            mode: *mode,
            size: u64::from(!is_directory),
            ..Member::default()
        };
        (path.trim_end_matches('/').as_bytes().to_vec(), member)
    };
    Contents {
        members: members.iter().map(member).collect(),
        cut: None,
    }
}

#[test]
fn a_closed_directory_that_looks_empty_is_in_doubt() {
    let doubts = |members: &[(&str, u32)]| {
        let all = access::doubts(&tree(members)).into_iter();
        Vec::from_iter(all.map(|it| (String::from_utf8(it.path).unwrap(), it.lookup_tells)))
    };
    let members = [
        ("/", 0o755),
        ("a/", 0o750),
        ("a.txt", 0o644),
        ("b/", 0o711),
        ("c/", 0o744),
        ("open/", 0o755),
    ];
    let expected = |b| [("a".to_owned(), true), ("b".into(), b), ("c".into(), true)];
    assert_eq!(doubts(&members), expected(false));
    let proof = [("full/", 0o700), ("full/file", 0o644)];
    assert_eq!(doubts(&[&members[..], &proof].concat()), expected(true));
}

#[test]
fn what_only_an_acl_lets_a_service_read_is_named() {
    let data = Data {
        name: "shop_dir.data".into(),
        origin: Origin::Path("/data".into()),
        from: String::new(),
        services: BTreeSet::new(),
        labels: Default::default(),
    };
    let members = [("/", 0o750), ("pub/", 0o755), ("pub/key", 0o600)];
    let found = |source: &str, rows: &[&str]| {
        let cells = |row: &str| Vec::from_iter(row.split(' ').map(str::to_owned));
        let users = User::all_of(&Top {
            titles: cells("PID UID GID SUPGID"),
            processes: rows.iter().map(|it| cells(it)).collect(),
        });
        let (web, mut report) = (container("web", &[source]), Report::default());
        let closed = access::unreadable((&web, &users), (&data, &tree(&members)), &mut report);
        (closed.len(), report.text().contains("could not read"))
    };
    assert_eq!(found("/data", &["1 999 1 -"]), (0, false));
    assert_eq!(found("/data", &["1 33 33 -"]), (1, false));
    assert_eq!(found("/data", &["1 33 33 5,998"]), (0, true));
    assert_eq!(found("/data/pub", &["1 33 33 -"]), (0, true));
    assert_eq!(found("/data", &["1 0 0 -", "2 33 33 -"]), (0, true));
    assert_eq!(found("/data/pub", &["1 0 0 -", "2 33 33 -"]), (0, false));
    assert_eq!(found("/other", &["1 33 33 -"]), (0, false));
}
