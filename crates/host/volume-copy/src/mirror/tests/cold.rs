use super::*;
use crate::mirror::cold::{self, Omission, Version, Visit};
use crate::mirror::writes::tests::mock_server;
use std::collections::BTreeSet;

fn versions(root: &File, settled: Option<SystemTime>) -> BTreeSet<Version> {
    let mut all = BTreeSet::new();
    let visited = cold::visit(root, settled, |visit| {
        if let Visit::Cold(file) = visit {
            all.insert(file.version());
        }
    });
    visited.map(|()| all).unwrap()
}

#[test]
fn a_larger_file_takes_longer_to_become_cold() {
    let pair = Pair::new();
    for size in [0, 100 << 20, 1 << 40] {
        let file = File::create(pair.path("source").join(size.to_string())).unwrap();
        file.set_len(size).unwrap();
    }
    std::os::unix::fs::symlink("0", pair.path("source/link")).unwrap();
    let (root, now) = (File::open(pair.path("source")).unwrap(), past_tick());
    let after = |seconds| versions(&root, Some(now + Duration::from_secs(seconds))).len();
    assert_eq!([0, 50, 100, 3500, 3600].map(after), [1, 1, 2, 2, 3]);
    assert!(versions(&root, None).is_empty());
}

#[test]
fn reading_beforehand_is_worthwhile_for_many_files_unless_they_can_be_cloned_or_lack_reliable_times()
 {
    let pair = Pair::with_receiver_on(Some(c""));
    for (directory, is_reliable) in [("source", true), ("receiver/copy", false)] {
        let root = File::open(pair.path(directory)).unwrap();
        let fill = |count: u32| {
            (0..count)
                .for_each(|it| fs::write(pair.path(directory).join(it.to_string()), "").unwrap());
            past_tick();
            cold::is_worthwhile(&root)
        };
        assert!(!fill(511));
        assert_eq!(fill(512), is_reliable && !can_clone(&root, &root));
    }
}

#[test]
fn each_pass_leaves_out_the_files_that_are_still_the_same() {
    let mut pair = Pair::new();
    let (server, changes) = mock_server(&pair.path("outside"));
    *changes.lock().unwrap() = serde_json::json!({"files": {}, "touched": []});
    fs::create_dir(pair.path("source/dir")).unwrap();
    for name in ["source/dir/same", "source/changed"] {
        fs::write(pair.path(name), [1; 8192]).unwrap();
    }
    let root = File::open(pair.path("source")).unwrap();
    let stored = versions(&root, Some(past_tick()));
    // Tracking may begin at any time, and would let a pass skip `dir`.
    (pair.sender.omission, pair.sender.may_skip) = (Omission::of(stored.clone()), true);
    let pass = |pair: &mut Pair| {
        pair.sender.writes.begin_pass(Some(server.clone()), true);
        let measured = pair.sender.measure(&root).unwrap();
        (measured, pair.pass(None), pair.sender.omission.count())
    };
    assert_eq!(pass(&mut pair), (0, 0, 2));
    fs::write(pair.path("source/changed"), [2; 8192]).unwrap();
    assert_eq!(pass(&mut pair), (8192, 8192, 1));
    let copy = File::open(pair.path("receiver/copy")).unwrap();
    let omission = std::mem::replace(&mut pair.sender.omission, Omission::of(stored));
    let left_out = omission.finish(&copy).unwrap();
    let directory = pair.path("receiver/copy/dir");
    assert_eq!(left_out.len(), 1);
    assert_eq!(
        left_out[&directory.metadata().unwrap().ino()][0].name,
        b"same"
    );

    pass(&mut pair);
    fs::remove_dir(directory).unwrap();
    assert!(
        std::mem::take(&mut pair.sender.omission)
            .finish(&copy)
            .is_err()
    );
}
