//! Removing trees. One test changes the current directory, so the others use only absolute paths.

use rooted::remove_tree;
use std::fs;
use std::path::Path;

#[test]
fn a_bare_name_is_removed_from_the_current_directory() {
    let temp = tempfile::tempdir().unwrap();
    fs::create_dir_all(temp.path().join("tree/below")).unwrap();
    std::env::set_current_dir(&temp).unwrap();
    remove_tree(Path::new("tree")).unwrap();
    assert_eq!(fs::read_dir(&temp).unwrap().count(), 0);
}

#[test]
fn a_removal_does_not_follow_a_directory_that_is_moved_out_of_the_tree() {
    // The move may come too late, so this repeats until a removal has noticed one.
    for _ in 0..100 {
        let temp = tempfile::tempdir().unwrap();
        let (tree, outside) = (temp.path().join("tree"), temp.path().join("moved"));
        let (inside, first) = (tree.join("moved"), tree.join("moved/first"));
        fs::create_dir_all(inside.join("below")).unwrap();
        // A directory's files are removed before its subdirectories.
        fs::write(&first, "").unwrap();
        for number in 0..1000 {
            fs::hard_link(&first, inside.join(format!("below/{number}"))).unwrap();
        }
        let (is_moved, removed) = std::thread::scope(|scope| {
            let removal = scope.spawn(|| remove_tree(&tree));
            while first.try_exists().unwrap() && !removal.is_finished() {
                std::hint::spin_loop();
            }
            let is_moved = fs::rename(&inside, &outside).is_ok();
            (is_moved, removal.join().unwrap())
        });
        assert_eq!(outside.try_exists().unwrap(), is_moved);
        if removed.is_err() {
            assert!(is_moved, "{removed:?}");
            return;
        }
    }
}
