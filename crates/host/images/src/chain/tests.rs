use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::*;

fn open(directory: &Path) -> Images {
    Images::open(directory, crate::Config::default()).unwrap()
}

/// Returns a tar with one entry, which is a directory if its name ends in a slash.
fn tar(name: &str, data: &[u8]) -> Vec<u8> {
    let (mut tar, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_ustar());
    if name.ends_with('/') {
        header.set_entry_type(tar::EntryType::Directory);
    }
    header.set_mode(0o700);
    header.set_size(data.len() as u64);
    tar.append_data(&mut header, name, data).unwrap();
    tar.into_inner().unwrap()
}

fn add(images: &Images, parent: &Chain, name: &str) -> Chain {
    images.add_packed(parent, &tar(name, b"")[..]).unwrap()
}

#[test]
fn only_kept_chains_survive_a_crash_and_held_ones_survive_gc() {
    let directory = tempfile::tempdir().unwrap();
    let images = open(directory.path());
    let kept = add(&images, &add(&images, &Chain::default(), "a"), "b");
    let draft = add(&images, &kept, "c");
    images.keep(std::slice::from_ref(&kept)).unwrap();
    assert!(draft.lower().directories[2].join("a").try_exists().unwrap());

    let images = open(directory.path());
    assert!(images.chain(draft.id().unwrap()).is_err());
    let again = images.chain(kept.id().unwrap()).unwrap();
    assert_eq!(
        again.diff_ids(),
        ["a", "b"].map(|name| Digest::of(&tar(name, b"")))
    );
    assert_eq!(images.gc().unwrap(), crate::Collected::default());
    drop(again);
    let collected = images.gc().unwrap();
    assert_eq!((collected.layers, collected.blobs), (2, 2));
}

#[test]
fn equal_drafts_become_one_layer_and_neither_loses_its_files() {
    let directory = tempfile::tempdir().unwrap();
    let images = open(directory.path());
    let both = [(); 2].map(|()| add(&images, &Chain::default(), "a"));
    let mounted = fs::File::open(&both[1].lower().directories[0]).unwrap();
    images.keep(&both).unwrap();
    assert_eq!(both[0].lower().directories, both[1].lower().directories);
    assert!(rooted::proc_path(&mounted, b"a").try_exists().unwrap());
    assert!(add(&images, &Chain::default(), "a").is_kept());
}

#[test]
fn a_restacked_layer_inherits_directory_modes_from_its_new_parent() {
    let directory = tempfile::tempdir().unwrap();
    let images = open(directory.path());
    let [top, parent] = ["d/file", "d/"].map(|name| add(&images, &Chain::default(), name));
    let both = images.restack(&top, &parent).unwrap();
    assert_eq!(
        both.diff_ids(),
        [parent.diff_ids(), top.diff_ids()].concat()
    );
    let mode = |of: &Chain| {
        of.lower().directories[0]
            .join("d")
            .metadata()
            .unwrap()
            .mode()
            & 0o777
    };
    assert_eq!((mode(&top), mode(&both)), (0o755, 0o700));
}

#[test]
fn the_first_failure_is_reported_and_nothing_is_left() {
    let directory = tempfile::tempdir().unwrap();
    let images = open(directory.path());
    let failure = |bytes: &[u8]| {
        let write = |to: &mut dyn std::io::Write| -> Result<(), Box<dyn std::error::Error>> {
            to.write_all(bytes)?;
            Err("the writer gives up".into())
        };
        images
            .add_layer(&Chain::default(), write)
            .unwrap_err()
            .to_string()
    };
    let long = vec![1; 8 << 20];
    assert_eq!(failure(&tar("a", &long)[..1 << 20]), "the writer gives up");
    assert!(failure(&long).contains("the tar is damaged"));
    assert_eq!(
        fs::read_dir(directory.path().join("tmp")).unwrap().count(),
        0
    );
}
