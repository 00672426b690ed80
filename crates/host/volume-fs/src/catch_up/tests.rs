use super::*;

#[test]
fn a_change_in_a_large_directory_waits_only_for_its_own_entry() {
    let directory = tempfile::tempdir().unwrap();
    for name in 0..1000 {
        std::fs::write(directory.path().join(name.to_string()), "").unwrap();
    }
    let root = Handle::of_directory(directory.path()).unwrap();
    let volume = Volume::new(root, 1).unwrap();
    let mut editor = volume.edit();
    let listing = Listing::begin(&volume, &mut editor.files.tree, 1).unwrap();
    editor.files.listings.push(listing);
    let at = Name(ROOT, Bytes::new(b"7"));
    let id = editor.files.tree.find(at).unwrap();
    editor.change(id, Change::Remove(at)).unwrap();
    assert_eq!(editor.files.listings[0].known, [ROOT, id].into());
}
