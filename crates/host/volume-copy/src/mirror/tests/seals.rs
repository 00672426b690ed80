//! What breaks a seal, and which copies are small.

use crate::mirror::seal::{Outline, SEAL, is_broken};
use std::fs::{self, File};
use std::time::{Duration, UNIX_EPOCH};

#[test]
fn a_seal_ignores_the_times_of_directories_and_vouches_for_nothing_unless_it_is_read() {
    let scratch = tempfile::tempdir().unwrap();
    let (copy, root) = (scratch.path(), scratch.path().join("_data"));
    fs::create_dir(&root).unwrap();
    let outline = Outline::of(copy, &|| Ok(())).unwrap();
    outline.write_seal(copy).unwrap();
    File::open(&root).unwrap().set_modified(UNIX_EPOCH).unwrap();
    assert!(!is_broken(copy).unwrap());

    fs::remove_dir(root).unwrap();
    assert!(is_broken(copy).unwrap());

    // A link to itself cannot be opened, although it is not missing.
    fs::remove_file(copy.join(SEAL)).unwrap();
    std::os::unix::fs::symlink(SEAL, copy.join(SEAL)).unwrap();
    is_broken(copy).unwrap_err();
}

#[test]
fn a_seal_covers_the_bytes_of_up_to_256_mib_of_regular_files() {
    let scratch = tempfile::tempdir().unwrap();
    fs::create_dir_all(scratch.path().join("_data/directory")).unwrap();
    let file = File::create(scratch.path().join("_data/file")).unwrap();
    for (size, is_small) in [(256 << 20, true), ((256 << 20) + 1, false)] {
        file.set_len(size).unwrap();
        let outline = Outline::of(scratch.path(), &|| Ok(())).unwrap();
        assert_eq!(outline.is_small(), is_small);
    }
}

#[test]
fn other_bytes_or_another_time_of_a_file_break_a_seal() {
    let scratch = tempfile::tempdir().unwrap();
    let (copy, file) = (scratch.path(), scratch.path().join("_data/file"));
    fs::create_dir(copy.join("_data")).unwrap();
    let write = |content: &str, seconds| {
        fs::write(&file, content).unwrap();
        let time = UNIX_EPOCH + Duration::from_secs(seconds);
        File::open(&file).unwrap().set_modified(time).unwrap();
    };
    write("good", 1);
    let outline = Outline::of(copy, &|| Ok(())).unwrap();
    outline.write_seal(copy).unwrap();
    for (content, seconds, breaks) in [("gold", 1, true), ("good", 2, true), ("good", 1, false)] {
        write(content, seconds);
        assert_eq!(is_broken(copy).unwrap(), breaks, "{content} at {seconds} s");
    }
}
