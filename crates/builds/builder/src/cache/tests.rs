//! The cache on a real image store. A step's name is its key, its recipe, its description and its only file.

use std::io::Cursor;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use images::{Bundle, Digest, ImageId, Images};
use serde_json::json;
use tempfile::TempDir;

use super::{Amount, Budget, Cache, Cached, FIELD, Imported, Made, now};
use crate::snapshot::Snapshot;
use crate::{ErrorKind, Progress, Prune, Record, Result, Space};

/// Prefers memory, because keeping a layer syncs its whole file system.
pub(crate) fn directory() -> TempDir {
    TempDir::new_in("/dev/shm")
        .or_else(|_| TempDir::new())
        .unwrap()
}

pub(crate) fn images(directory: &Path) -> Images {
    Images::open(&directory.join("images"), images::Config::default()).unwrap()
}

fn open(directory: &TempDir) -> Cache {
    let path = directory.path();
    Cache::open(path, images(path), Vec::new(), Budget::default())
}

/// The files belong to the current user, so that unpacking needs no privileges.
fn archive(files: &[(&str, &[u8])]) -> Vec<u8> {
    let own = std::fs::metadata("/proc/self").unwrap();
    let mut builder = tar::Builder::new(Vec::new());
    for (name, data) in files {
        let mut header = tar::Header::new_ustar();
        header.set_mode(0o644);
        header.set_uid(own.uid().into());
        header.set_gid(own.gid().into());
        header.set_size(data.len() as u64);
        builder.append_data(&mut header, name, *data).unwrap();
    }
    builder.into_inner().unwrap()
}

fn layer(name: &str) -> Vec<u8> {
    archive(&[(name, "content".as_bytes())])
}

fn made(name: &str) -> Made {
    Made {
        key: name.to_owned(),
        recipe: name.to_owned(),
        parent: String::new(),
        sources: Vec::new(),
        layer: Digest::of(&layer(name)),
        created: 1,
    }
}

fn put(cache: &Cache, made: Made, below: &Snapshot) -> Arc<Cached> {
    let name = made.key.clone();
    let snapshot = cache.images.add_packed(below, &layer(&name)[..]).unwrap();
    cache.put(made, snapshot, &name)
}

fn step(cache: &Cache, name: &str) -> Arc<Cached> {
    put(cache, made(name), &Snapshot::default())
}

fn step_on(cache: &Cache, name: &str, below: &Cached) -> Arc<Cached> {
    let mut made = made(name);
    made.parent = below.made.state();
    put(cache, made, &below.snapshot)
}

fn chain_id(step: &Cached) -> Digest {
    step.snapshot.id().unwrap().clone()
}

fn names(records: Result<Vec<Record>>) -> String {
    let records = records.unwrap().into_iter();
    Vec::from_iter(records.map(|it| it.description)).join(" ")
}

/// The names of all steps, in the order of eviction.
fn listed(cache: &Cache) -> String {
    names(cache.usage(&[]))
}

/// A budget that does not depend on the disk.
fn at_most(bytes: u64) -> Budget {
    Budget {
        deployers: crate::DeployerLimits::default(),
        off: false,
        reserved: Some(Amount::Bytes(0)),
        max_used: Some(Amount::Bytes(bytes)),
        min_free: Some(Amount::Bytes(0)),
    }
}

fn config(layers: &[Digest], steps: &[Made]) -> Vec<u8> {
    let rootfs = json!({"type": "layers", "diff_ids": layers});
    let config = json!({"architecture": "amd64", "os": "linux", "rootfs": rootfs, FIELD: steps});
    config.to_string().into_bytes()
}

/// Creates an image with an inline cache from a step without a parent.
fn image_of(cache: &Cache, step: &Cached) -> ImageId {
    cache.flush().unwrap();
    let bundle = Bundle {
        config: config(&step.snapshot.diff_ids(), std::slice::from_ref(&step.made)),
        layers: vec![step.snapshot.clone()],
    };
    cache.images.create(&bundle, &[], None).unwrap()
}

/// Returns a cache file with `blob` stored as the layer of the step `a`.
fn cache_file(config: &[u8], blob: &[u8]) -> Vec<u8> {
    let path = format!("blobs/sha256/{}", made("a").layer.hex());
    archive(&[
        ("manifest.json", r#"[{"Config":"config"}]"#.as_bytes()),
        ("config", config),
        (path.as_str(), blob),
    ])
}

async fn import(file: Vec<u8>, directory: &TempDir) -> Result<Imported> {
    Imported::of_file(Box::pin(Cursor::new(file)), directory.path()).await
}

#[test]
fn flushed_steps_survive_a_crash_and_hold_their_layers() {
    let directory = directory();
    let cache = open(&directory);
    let b = step_on(&cache, "b", &step(&cache, "a"));
    assert!(cache.is_unsaved(&b));
    cache.flush().unwrap();
    assert!(!cache.is_unsaved(&b));
    step(&cache, "unflushed");
    let (made, id) = (b.made.clone(), chain_id(&b));
    drop((b, cache));

    let cache = open(&directory);
    assert_eq!(cache.images.gc().unwrap().layers, 0);
    assert_eq!(listed(&cache), "b a");
    let b = cache.by_recipe("b").unwrap();
    assert_eq!((b.made.clone(), chain_id(&b)), (made, id));
}

#[test]
fn a_step_whose_layer_is_missing_is_forgotten() {
    let directory = directory();
    let cache = open(&directory);
    let a = chain_id(&step(&cache, "a"));
    step(&cache, "b");
    cache.save();
    drop(cache);
    let store = images(directory.path());
    let held = store.chain(&a).unwrap();
    assert_eq!(store.gc().unwrap().layers, 1);
    drop((held, store));
    assert_eq!(listed(&open(&directory)), "a");
}

#[test]
fn a_step_that_ran_again_replaces_the_earlier_one() {
    let directory = directory();
    let cache = open(&directory);
    let mut again = made("a");
    (again.recipe, again.created) = ("other".to_owned(), 2);
    for made in [made("a"), again.clone()] {
        put(&cache, made, &Snapshot::default());
        cache.flush().unwrap();
    }
    let check = |cache: Cache| {
        assert!(cache.by_recipe("a").is_none());
        assert_eq!(cache.by_recipe("other").unwrap().made, again);
        let records = cache.usage(&[]).unwrap();
        assert_eq!((records.len(), records[0].uses), (1, 2));
    };
    check(cache);
    check(open(&directory));
}

#[test]
fn a_key_finds_the_step_on_the_same_parent_or_else_the_latest() {
    let directory = directory();
    let cache = open(&directory);
    for (key, parent, created) in [("a", "x", 1), ("a", "y", 3), ("a", "z", 2), ("ab", "w", 4)] {
        let mut made = made(key);
        (made.parent, made.created) = (parent.to_owned(), created);
        cache.put(made, Snapshot::default(), key);
    }
    let found = |key: &str, parent: &str| cache.by_key(key, parent).map(|it| it.made.created);
    assert_eq!(
        [found("a", "x"), found("a", "w"), found("", "x")],
        [Some(1), Some(3), None]
    );
}

#[test]
fn builds_wait_for_each_other_only_on_the_same_key() {
    let directory = directory();
    let cache = open(&directory);
    let first = cache.turn("a").now_or_never().unwrap();
    assert!(cache.turn("a").now_or_never().is_none());
    assert!(cache.turn("b").now_or_never().is_some());
    drop(first);
    assert!(cache.turn("a").now_or_never().is_some());
}

#[test]
fn prune_keeps_a_step_in_use_with_the_layers_below_it() {
    let directory = directory();
    let cache = open(&directory);
    let b = step_on(&cache, "b", &step(&cache, "a"));
    let c = chain_id(&step(&cache, "c"));
    cache.save();
    assert_eq!(names(cache.prune(&Prune::default())), "a c");
    assert!(cache.images.chain(&c).is_err());
    assert_eq!(cache.images.chain(&chain_id(&b)).unwrap().depth(), 2);
    let left = cache.usage(&[]).unwrap();
    assert_eq!(
        (left[0].in_use, left[0].size),
        (true, 2 * b.snapshot.disk_size())
    );
    drop((b, cache));
    assert_eq!(listed(&open(&directory)), "b");
}

#[test]
fn prune_removes_only_what_its_options_select() {
    let directory = directory();
    let cache = open(&directory);
    let [size, ..] = ["a", "b", "c", "d"].map(|name| step(&cache, name).snapshot.disk_size());
    let prune = |filter: &str, seconds: u64, max_used: u64| {
        cache.prune(&Prune {
            all: false,
            filters: vec![filter.to_owned()],
            unused_for: Duration::from_secs(seconds),
            space: Space {
                max_used,
                ..Space::default()
            },
        })
    };
    assert_eq!(prune("label=a", 0, 0).unwrap_err().kind, ErrorKind::Invalid);
    assert_eq!(names(prune("", 3600, 0)), "");
    assert_eq!(names(prune("description=c", 0, 0)), "c");
    assert_eq!(names(prune("", 0, 2 * size)), "a");
    assert_eq!(listed(&cache), "b d");
}

#[test]
fn the_layer_of_an_image_costs_nothing_and_outlives_its_step() {
    let directory = directory();
    let mut cache = open(&directory);
    let a = chain_id(&step(&cache, "a"));
    image_of(&cache, &step(&cache, "a"));
    step(&cache, "b");
    cache.budget = at_most(0);
    cache.collect().unwrap();
    assert_eq!(names(cache.prune(&Prune::default())), "");
    let all = Prune {
        all: true,
        ..Prune::default()
    };
    let removed = cache.prune(&all).unwrap();
    assert_eq!(
        (
            removed.len(),
            removed[0].description.as_str(),
            removed[0].size
        ),
        (1, "a", 0)
    );
    assert!(cache.images.chain(&a).is_ok());
}

#[test]
fn the_least_recently_used_steps_are_evicted_from_the_top() {
    let directory = directory();
    let mut cache = open(&directory);
    let a = step(&cache, "a");
    let size = a.snapshot.disk_size();
    step(&cache, "b");
    step(&cache, "c");
    step_on(&cache, "d", &a);
    step(&cache, "b");
    drop(a);
    for (steps, left) in [(4, "c d a b"), (3, "d a b"), (2, "a b"), (1, "b")] {
        cache.budget = at_most(steps * size);
        cache.collect().unwrap();
        assert_eq!(listed(&cache), left);
    }
    cache.budget = Budget {
        off: true,
        ..at_most(0)
    };
    cache.collect().unwrap();
    assert_eq!(listed(&cache), "b");
}

#[test]
fn eviction_spares_the_last_success_and_a_later_failure() {
    let directory = directory();
    let mut cache = open(&directory);
    cache.budget = at_most(0);
    for (name, succeeded, left) in [
        ("a", true, "a"),
        ("b", false, "a b"),
        ("c", false, "a c"),
        ("d", true, "d"),
    ] {
        let state = step(&cache, name).made.state();
        cache.built("file", now(), succeeded, std::iter::once(state.as_str()));
        cache.collect().unwrap();
        assert_eq!(listed(&cache), left);
    }
}

#[tokio::test]
async fn a_cache_file_offers_only_its_own_layers_and_they_are_verified() {
    let directory = directory();
    let store = images(directory.path());
    let (vertex, scratch) = (Progress::new(|_| {}).start("import"), Snapshot::default());
    let config = config(&[made("a").layer], &[made("a"), made("without a layer")]);
    for (blob, expected) in [("b", None), ("a", Some(vec![made("a").layer]))] {
        let file = cache_file(&config, &layer(blob));
        let offers = import(file, &directory).await.unwrap().offers();
        assert_eq!((offers.len(), &offers[0].made), (1, &made("a")));
        let fetched = offers[0].fetch(&store, &scratch, &vertex).await;
        assert_eq!(fetched.ok().map(|top| top.diff_ids()), expected);
    }
}

#[tokio::test]
async fn a_damaged_cache_file_is_told_from_an_image_without_a_cache() {
    let directory = directory();
    for (file, kind, text) in [
        (vec![b'x'; 1024], ErrorKind::Failed, "not a tar archive"),
        (layer("a"), ErrorKind::Failed, "manifest.json is missing"),
        (cache_file(b"{", b""), ErrorKind::Failed, "damaged"),
        (cache_file(b"{}", b""), ErrorKind::NotFound, "--cache-to"),
    ] {
        let error = import(file, &directory).await.err().unwrap();
        assert_eq!(error.kind, kind, "{error}");
        assert!(error.message.contains(text), "{error}");
    }
}

#[tokio::test]
async fn a_step_of_an_inline_cache_is_stacked_on_another_parent() {
    let directory = directory();
    let cache = open(&directory);
    let image = image_of(&cache, &step(&cache, "a"));
    let offers = Imported::of_image(&cache.images, &image).unwrap().offers();
    let (vertex, below) = (Progress::new(|_| {}).start("import"), step(&cache, "b"));
    let top = offers[0]
        .fetch(&cache.images, &below.snapshot, &vertex)
        .await;
    assert_eq!(top.unwrap().diff_ids(), [made("b").layer, made("a").layer]);
}
