//! Only a volume that was created for a disposable stack, and has had no other use, is deleted with it.

use crate::fixtures::{at, create, request};
use crate::support::Host;
use model::stack::disposable::Disposal;
use std::fs;

/// The stamp of a volume, or `None` if there is no such volume.
fn stamp(host: &Host, name: &str) -> Option<String> {
    let mut all = host.engine().named_volumes().into_iter();
    all.find(|it| it.name == name).map(|it| it.stamp)
}

fn create_stamped(host: &Host, name: &str) {
    host.engine().create_stamped(request(name), "own").unwrap();
}

#[tokio::test]
async fn only_a_new_volume_gets_a_stamp_and_only_under_its_name() {
    let host = Host::new().await;
    create(&host, request("known")).await;
    create(&host, request("deleted")).await;
    fs::remove_dir_all(at(&host, "deleted")).unwrap();
    fs::create_dir_all(at(&host, "unrecorded/_data/rows")).unwrap();
    for (name, expected) in [
        ("known", ""),
        ("deleted", ""),
        ("unrecorded", ""),
        ("new", "own"),
    ] {
        create_stamped(&host, name);
        host.engine().create_volume(request(name)).await.unwrap();
        assert_eq!(stamp(&host, name).unwrap(), expected, "{name}");
    }
    host.engine().mark_volume("new", "claim").unwrap();
    host.engine().retire_volume("new", "claim", "old").unwrap();
    assert_eq!(stamp(&host, "old").unwrap(), "");
}

#[tokio::test]
async fn any_other_user_removes_the_stamp() {
    let host = Host::new().await;
    let engine = host.engine();
    for (name, user, left) in [
        ("same", "own", "own"),
        ("other", "theirs", ""),
        ("plain", "", ""),
    ] {
        create_stamped(&host, name);
        let changes = engine.volume_changes();
        engine.note_volume_use(name, user).unwrap();
        assert_eq!(stamp(&host, name).unwrap(), left, "{name}");
        assert!(!left.is_empty() || changes.has_changed().unwrap());
    }
    // A name that no volume has may lead anywhere.
    fs::write(host.path("data/stamp"), "").unwrap();
    engine.note_volume_use("..", "").unwrap();
    assert!(host.path("data/stamp").exists());
}

#[tokio::test]
async fn an_order_deletes_only_a_volume_that_has_its_stamp_and_is_not_leaving() {
    let host = Host::new().await;
    create(&host, request("plain")).await;
    for name in ["other", "needed", "leaving", "disposable"] {
        create_stamped(&host, name);
    }
    host.engine().prepare_leaving("leaving", true).unwrap();
    for (name, ordered, deletes, left) in [
        ("plain", "", true, Some("")),
        ("other", "theirs", true, Some("own")),
        ("needed", "own", false, Some("")),
        ("leaving", "own", true, Some("")),
        ("disposable", "own", true, None),
    ] {
        let order = Disposal {
            volume: name.into(),
            stamp: ordered.into(),
            deletes,
        };
        host.engine().dispose_of_volume(&order).unwrap();
        assert_eq!(stamp(&host, name).as_deref(), left, "{name}");
        assert_eq!(at(&host, name).exists(), left.is_some(), "{name}");
    }
}
