//! Commits and their parents, prune, sizes, and garbage collection.

use std::os::unix::fs::PermissionsExt;

use images::{Bundle, Commit, ImageId, Pruned, Reference};
use serde_json::Value;

use crate::registry::Registry;
use crate::support::{Member, TestStore, read_through, simple_archive, simple_layer, tar};

fn commit(store: &TestStore, parent: &ImageId, content: &str, name: &str) -> ImageId {
    let mut config = store
        .images
        .inspect(parent.as_str())
        .unwrap()
        .config
        .clone();
    config.env.retain(|entry| entry != "A=b");
    config.env.push("A=b".to_owned());
    let commit = Commit {
        parent: Some(parent.clone()),
        config,
        author: "me".to_owned(),
        reference: Some(name.to_owned()),
        ..Commit::default()
    };
    store
        .images
        .commit(&simple_layer(content)[..], commit)
        .unwrap()
}

fn ids(pruned: Pruned) -> Vec<ImageId> {
    pruned.images.into_iter().map(|image| image.id).collect()
}

#[tokio::test]
async fn the_disk_usage_is_what_prune_reclaims() {
    let store = TestStore::new();
    let base = store.load(simple_archive("base", &[])).await.unwrap();
    let one = commit(&store, &base[0].id, "1", "one");
    commit(&store, &base[0].id, "22", "two");
    let images = &store.images;
    let usage = images.disk_usage();
    assert!(usage.total > images.usage().total + 3 * 1024, "{usage:?}");
    let first = images.prune(&|image| image.id == one).unwrap().bytes;
    assert_eq!(first, usage.sizes[&one] - usage.shared[&one]);
    assert_eq!(first + images.prune(&|_| true).unwrap().bytes, usage.total);
}

#[tokio::test]
async fn a_shared_parent_is_removed_with_its_last_child() {
    let store = TestStore::new();
    let empty = store.contents();
    let base = store
        .load(simple_archive("base", &[]))
        .await
        .unwrap()
        .remove(0)
        .id;
    let (one, two) = (
        commit(&store, &base, "1", "one"),
        commit(&store, &base, "22", "two"),
    );
    let store = store.reopen();
    let images = &store.images;
    let image = images.inspect("one").unwrap();
    assert_eq!(
        (image.parent.as_ref(), image.author.as_str()),
        (Some(&base), "me")
    );
    assert_eq!(image.config.env, ["PATH=/bin", "A=b"]);
    assert_eq!(
        read_through(&images.rootfs(&two).unwrap().lower, "etc/content"),
        "22"
    );
    assert_eq!(images.history("one").unwrap()[1].id.as_ref(), Some(&base));
    assert_eq!((images.usage().total, images.usage().shared[&one]), (7, 4));
    assert_eq!((images.list().len(), images.list_top().len()), (3, 2));
    assert_eq!(
        ids(images.prune(&|image| image.tags.is_empty()).unwrap()),
        []
    );
    for (name, parents) in [("one", vec![]), ("two", vec![base])] {
        let child = images.inspect(name).unwrap();
        images.remove(name, false, &|_| Vec::new()).unwrap();
        assert_eq!(
            ids(images.prune_parents(&child, &|_| false).unwrap()),
            parents
        );
    }
    assert_eq!(store.contents(), empty);
}

#[tokio::test]
async fn only_images_that_can_be_pulled_again_are_collected() {
    let registry = Registry::start();
    let store = TestStore::new();
    store
        .load(simple_archive("loaded-before", &[]))
        .await
        .unwrap();
    let mut pulled = Vec::new();
    for tag in [
        "old",
        "new",
        "needed",
        "parent",
        "tagged",
        "unknown",
        "loaded-before",
        "loaded-after",
    ] {
        registry.push(&simple_archive(tag, &[]), &format!("app:{tag}"), &[]);
        pulled.push(
            store
                .pull(&registry.name(&format!("app:{tag}")))
                .await
                .unwrap()
                .id,
        );
    }
    let [old, new, needed, parent, tagged, unknown, ..] = &pulled[..] else {
        unreachable!()
    };
    store
        .load(simple_archive("loaded-after", &[]))
        .await
        .unwrap();
    store.import(simple_layer("imported")).await.unwrap();
    commit(&store, parent, "committed", "");
    store.images.tag(tagged.as_str(), "mine").unwrap();
    // Version 0.1.0 wrote records without the `pulled` field.
    let path = store.path(&format!("records/{}.json", unknown.hex()));
    let mut record: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    record.as_object_mut().unwrap().remove("pulled").unwrap();
    std::fs::write(&path, record.to_string()).unwrap();

    let collect =
        |store: &TestStore, limit| ids(store.images.collect(limit, &|id| id == needed).unwrap());
    assert_eq!(collect(&store, 0), [], "all were pulled a moment ago");
    let store = store.reopen();
    let both = (0..10_000)
        .find(|limit| store.images.garbage(*limit, &|id| id == needed).is_empty())
        .unwrap();
    assert_eq!(collect(&store, both), []);
    assert_eq!(collect(&store, both - 1), std::slice::from_ref(old));
    assert_eq!(collect(&store, 0), std::slice::from_ref(new));
    assert_eq!(store.images.list().len(), 8);
}

fn build(store: &TestStore, content: &str, name: Option<&str>, stack: Option<&str>) -> ImageId {
    let config = serde_json::json!({
        "architecture": "amd64",
        "os": "linux",
        "comment": content,
        "rootfs": {"type": "layers", "diff_ids": []},
    });
    let bundle = Bundle {
        config: config.to_string().into_bytes(),
        layers: Vec::new(),
    };
    let names = Vec::from_iter(name.map(|it| Reference::parse_normalized(it).unwrap().or_latest()));
    store.images.create(&bundle, &names, stack).unwrap()
}

#[test]
fn a_build_is_collected_once_it_has_lost_its_name_and_nothing_needs_it() {
    let store = TestStore::new();
    let app = |content| build(&store, content, Some("app"), Some("prod"));
    let (replaced, needed, pinned) = (app("replaced"), app("needed"), app("pinned"));
    store.images.tag(app("tagged").as_str(), "app").unwrap();
    app("used by its ID");
    build(&store, "used by its ID", None, None);
    build(&store, "never named", None, None);
    app("latest");
    store.images.set_pinned([pinned].into());
    let collect = |store: &TestStore| ids(store.images.collect(0, &|id| *id == needed).unwrap());
    assert_eq!(collect(&store), [], "all were built a moment ago");
    let store = store.reopen();
    assert_eq!(collect(&store), [replaced]);
    assert_eq!(store.images.list().len(), 6);
}

#[test]
fn a_tag_belongs_to_a_stack_until_it_is_set_in_another_way() {
    let owners = |store: &TestStore| {
        let image = store.images.inspect("app").unwrap();
        Vec::from_iter(image.tagged_for.values().cloned())
    };
    let (store, prod) = (TestStore::new(), Some("prod".to_owned()));
    build(&store, "a", Some("app"), Some("prod"));
    store.images.tag("app", "copy").unwrap();
    let store = store.reopen();
    assert_eq!(owners(&store), [prod.clone(), None]);
    build(&store, "a", Some("app"), None);
    assert_eq!(owners(&store), [None, None]);
    build(&store, "a", Some("app"), Some("prod"));
    assert_eq!(owners(&store), [prod, None]);
    store.images.tag("app", "app").unwrap();
    assert_eq!(owners(&store), [None, None]);
}

#[tokio::test]
async fn users_of_the_host_cannot_reach_setuid_programs_of_layers() {
    use std::os::unix::process::CommandExt;
    const NOBODY: u32 = 65534;
    let store = TestStore::new();
    let id = store
        .import(tar(&[Member::file("su", b"x").mode(0o4755)]))
        .await
        .unwrap();
    let program = store.layer(&id).join("su");
    let is_reached = || {
        std::process::Command::new("test")
            .arg("-u")
            .arg(&program)
            .uid(NOBODY)
            .gid(NOBODY)
            .status()
            .unwrap()
            .success()
    };
    assert!(!is_reached());
    // Loosen the permissions, as a careless copy of the data root would.
    for directory in program.ancestors().skip(1).take(4) {
        std::fs::set_permissions(directory, PermissionsExt::from_mode(0o755)).unwrap();
    }
    let _store = store.reopen();
    assert!(!is_reached());
    assert_eq!(
        program.metadata().unwrap().permissions().mode() & 0o7777,
        0o4755
    );
}
