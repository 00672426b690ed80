//! The store's state after a restart, a crash, or damage to its files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use images::{Config, Images};

use crate::support::{TestStore, simple_archive};

/// Describes the images as comparable text.
fn summary(images: &Images) -> Vec<String> {
    let line = |image: &Arc<images::ImageRecord>| {
        format!(
            "{} {:?} {} {:?}",
            image.id,
            image.repo_tags(),
            image.size,
            image.last_tagged
        )
    };
    images.list().iter().map(line).collect()
}

async fn populated_store() -> TestStore {
    let store = TestStore::new();
    store
        .load(simple_archive("1", &["a:1", "a:2"]))
        .await
        .unwrap();
    store.load(simple_archive("2", &["b:1"])).await.unwrap();
    store.load(simple_archive("3", &["a:2"])).await.unwrap();
    store
}

#[tokio::test]
async fn images_survive_a_restart() {
    let store = populated_store().await;
    let before = summary(&store.images);
    assert_eq!(before.len(), 3);
    let store = store.reopen();
    assert_eq!(summary(&store.images), before);
    assert_eq!(store.images.inspect("a:2").unwrap().repo_tags(), ["a:2"]);
}

/// A full disk leaves empty files, and a bad disk flips bits. The image survives and loses only its names.
#[tokio::test]
async fn a_damaged_record_loses_no_image() {
    for damage in [&b""[..], b"half a rec", b"[]", b"{}"] {
        let store = populated_store().await;
        let image = store.images.inspect("b:1").unwrap();
        let record = store
            .path("records")
            .join(format!("{}.json", image.id.hex()));
        std::fs::write(&record, damage).unwrap();
        let store = store.reopen();
        assert_eq!(store.images.list().len(), 3);
        let found = store.images.inspect(image.id.as_str()).unwrap();
        assert!(found.tags.is_empty());
        store.images.gc().unwrap();
        store.images.tag(image.id.as_str(), "b:1").unwrap();
        assert_eq!(store.reopen().images.inspect("b:1").unwrap().id, image.id);
    }
}

#[tokio::test]
async fn records_of_a_later_version_are_not_touched() {
    let store = populated_store().await;
    let record = store.path("records").join(&store.entries("records")[0]);
    let later = br#"{"version":7,"what":"is to come"}"#;
    std::fs::write(&record, later).unwrap();
    let error = Images::open(store.directory.path(), Config::default()).unwrap_err();
    let want = format!(
        "{} has format 7, which was written by a newer",
        record.display()
    );
    assert!(error.to_string().starts_with(&want), "{error}");
    assert_eq!(std::fs::read(&record).unwrap(), later);
}

#[tokio::test]
async fn a_name_on_two_images_belongs_to_the_later_one() {
    let store = populated_store().await;
    let (old, new) = (
        store.images.inspect("a:1").unwrap(),
        store.images.inspect("a:2").unwrap(),
    );
    let record = store.path("records").join(format!("{}.json", old.id.hex()));
    let text = std::fs::read_to_string(&record).unwrap();
    let text = text.replacen(
        r#""docker.io/library/a:1""#,
        r#""docker.io/library/a:1","docker.io/library/a:2""#,
        1,
    );
    std::fs::write(&record, text).unwrap();
    let store = store.reopen();
    assert_eq!(store.images.inspect("a:2").unwrap().id, new.id);
    assert_eq!(store.images.inspect("a:1").unwrap().repo_tags(), ["a:1"]);
}

#[tokio::test]
async fn half_done_work_is_removed_at_open() {
    let store = populated_store().await;
    let temporary = store.path("tmp/layer-99/diff/etc");
    std::fs::create_dir_all(&temporary).unwrap();
    std::fs::write(temporary.join("half"), b"x").unwrap();
    std::fs::write(store.path("tmp/blob-98"), b"half").unwrap();
    let store = store.reopen();
    assert!(store.entries("tmp").is_empty());
    assert_eq!(store.images.list().len(), 3);
}

#[tokio::test]
async fn unreferenced_blobs_and_layers_are_collected() {
    let store = populated_store().await;
    let (blobs, layers) = (store.entries("blobs/sha256"), store.entries("layers"));
    // Blobs and layers of a pull whose image was never recorded.
    let stray = images::Digest::of(b"stray");
    std::fs::write(store.path("blobs/sha256").join(stray.hex()), b"stray").unwrap();
    std::fs::create_dir_all(store.path("layers").join(stray.hex()).join("diff")).unwrap();
    let collected = store.images.gc().unwrap();
    assert_eq!(
        (collected.blobs, collected.layers, collected.bytes),
        (1, 1, 5)
    );
    assert_eq!(
        (store.entries("blobs/sha256"), store.entries("layers")),
        (blobs, layers)
    );
    assert_eq!(store.images.gc().unwrap(), images::Collected::default());
}

/// A way to damage a file or directory.
type Damage = fn(&Path);

const DAMAGES: [(&str, Damage); 3] = [
    ("removed", |path| {
        if path.is_dir() {
            std::fs::remove_dir_all(path).unwrap();
        } else {
            std::fs::remove_file(path).unwrap();
        }
    }),
    ("emptied", |path| {
        if path.is_file() {
            std::fs::write(path, "").unwrap();
        }
    }),
    ("with a flipped bit", |path| {
        if path.is_file() {
            let mut bytes = std::fs::read(path).unwrap();
            bytes[0] ^= 4;
            std::fs::write(path, bytes).unwrap();
        }
    }),
];

/// The files of the image `b:1`: its configuration, its layer's description, files and blob.
fn files_of(store: &TestStore) -> [PathBuf; 4] {
    let id = store.images.inspect("b:1").unwrap().id.clone();
    let layer = store.layer(&id).parent().unwrap().to_owned();
    let text = std::fs::read(layer.join("layer.json")).unwrap();
    let description: serde_json::Value = serde_json::from_slice(&text).unwrap();
    let blob = description["blob"].as_str().unwrap().to_owned();
    let blobs = store.path("blobs/sha256");
    [
        blobs.join(id.hex()),
        layer.join("layer.json"),
        layer.join("diff"),
        blobs.join(blob.strip_prefix("sha256:").unwrap()),
    ]
}

/// One unreadable file must not cause the others to be deleted: they may be the only copy of the image.
#[tokio::test]
async fn a_damaged_image_keeps_its_other_files_and_can_be_reloaded() {
    for (what, damage) in DAMAGES {
        for at in 0..4 {
            let store = populated_store().await;
            store.images.tag("b:1", "b:2").unwrap();
            let image = store.images.inspect("b:1").unwrap();
            let (file, before) = (&files_of(&store)[at], store.contents());
            damage(file);
            let context = format!("{} {what}", file.display());
            let store = store.reopen();
            // Damage to data that is not read at startup, like a layer's contents, goes undetected.
            let is_detected = store.images.inspect("b:1").is_err();
            assert!(is_detected || at >= 2, "{context}");
            assert_eq!(store.images.keeps_everything(), is_detected, "{context}");
            assert_eq!(store.images.gc().unwrap(), images::Collected::default());
            // Removing another image does not delete any of its files either.
            store.images.remove("a:2", true, &|_| Vec::new()).unwrap();
            store.load(simple_archive("3", &["a:2"])).await.unwrap();

            store.load(simple_archive("2", &["b:1"])).await.unwrap();
            let again = store.images.inspect("b:2").expect(&context);
            assert_eq!((&again.id, again.size), (&image.id, image.size));
            assert!(!store.images.keeps_everything(), "{context}");
            let store = store.reopen();
            store.images.gc().unwrap();
            assert_eq!(store.contents(), before, "{context}");
            let files = store.layer(&again.id);
            assert_ne!(std::fs::read_dir(files).unwrap().count(), 0, "{context}");
        }
    }
}

#[tokio::test]
async fn an_image_recovers_when_its_file_is_readable_again() {
    let store = populated_store().await;
    let before = (summary(&store.images), store.contents());
    let [config, ..] = files_of(&store);
    let aside = store.path("aside");
    std::fs::rename(&config, &aside).unwrap();
    let store = store.reopen();
    assert_eq!(store.images.list().len(), 2);
    store.images.gc().unwrap();
    std::fs::rename(&aside, &config).unwrap();
    let store = store.reopen();
    assert_eq!((summary(&store.images), store.contents()), before);
}

#[tokio::test]
async fn a_damaged_image_can_be_removed() {
    for by_id in [false, true] {
        let store = populated_store().await;
        let image = store.images.inspect("b:1").unwrap();
        std::fs::write(&files_of(&store)[0], "").unwrap();
        let store = store.reopen();
        let name = if by_id { &image.id.hex()[..12] } else { "b:1" };
        let used = |_: &images::ImageId| {
            vec![images::ContainerUse {
                id: "c0ffee".to_owned(),
                running: true,
            }]
        };
        store.images.remove(name, true, &used).unwrap_err();
        let removed = store.images.remove(name, false, &|_| Vec::new()).unwrap();
        let want = [
            images::Removed::Untagged("b:1".to_owned()),
            images::Removed::Deleted(image.id.to_string()),
        ];
        assert_eq!(removed, want);
        assert!(!store.images.keeps_everything());
        let lengths = ["records", "layers"].map(|kind| store.entries(kind).len());
        assert_eq!(lengths, [2, 2]);
    }
}

#[tokio::test]
async fn the_name_of_a_damaged_image_is_not_used_as_an_id_prefix() {
    let store = populated_store().await;
    let [other, damaged] = ["a:1", "b:1"].map(|name| store.images.inspect(name).unwrap());
    let name = &other.id.hex()[..4];
    store.images.tag("b:1", name).unwrap();
    std::fs::write(&files_of(&store)[0], "").unwrap();
    let store = store.reopen();
    let removed = store.images.remove(name, true, &|_| Vec::new()).unwrap();
    assert_eq!(
        removed.last(),
        Some(&images::Removed::Deleted(damaged.id.to_string()))
    );
    assert_eq!(store.images.inspect("a:1").unwrap().id, other.id);
}
