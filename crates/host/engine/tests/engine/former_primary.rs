//! What becomes of a primary's volumes after a standby has taken over.

use crate::fixtures;
use crate::snapshots::writer;
use crate::standbys::{assert_fails, begin_stream, file, fresh, hosts, round};
use crate::support::Host;
use engine::{RoundOptions, Transfer};
use std::fs;
use std::os::unix::fs::FileExt as _;

const NAMES: [&str; 2] = ["data", "logs"];

fn last() -> RoundOptions {
    RoundOptions {
        has_stopped: true,
        ..fresh()
    }
}

fn retire(host: &Host, name: &str) -> String {
    let retired = format!("{name}.retired-1");
    assert!(host.engine().retire_volume(name, "old", &retired).unwrap());
    retired
}

fn take_over(host: &Host, id: &str, mark: &str) {
    host.engine()
        .reserve_standby(id, mark, &Default::default())
        .unwrap();
    for name in NAMES {
        host.engine().install_copy(mark, name).unwrap();
    }
}

#[tokio::test]
async fn it_fetches_only_the_differences_and_its_own_writes_stay_in_the_retired_copy() {
    let (old, new, source) = hosts().await;
    let change = |host: &Host, offset| {
        fs::File::options()
            .write(true)
            .open(file(host, "data"))
            .unwrap()
            .write_all_at(b"changed", offset)
            .unwrap()
    };
    fs::write(
        file(&old, "data"),
        Vec::from_iter((0..1_u32 << 20).flat_map(u32::to_be_bytes)),
    )
    .unwrap();
    round(&source, &new, "one", fresh()).await.unwrap();
    take_over(&new, "one", "new");
    change(&old, 0);
    change(&new, 3 << 20);
    // The other volume is not retired yet.
    let retired = retire(&old, "data");
    let names = NAMES.map(String::from);
    old.engine()
        .seed_standby("two", &names, &Transfer::default())
        .unwrap();
    assert_fails(
        old.engine()
            .reserve_standby("two", "back", &Default::default()),
        "no complete copy",
    );
    let source = new.engine().standby_source(names.to_vec());
    let bytes = round(&source, &old, "two", fresh()).await.unwrap();
    assert!((1..100_000).contains(&bytes), "{bytes}");
    // A restarted daemon tries again, which must not replace the snapshot.
    old.engine()
        .seed_standby("two", &names, &Transfer::default())
        .unwrap();
    retire(&old, "logs");
    take_over(&old, "two", "back");
    assert!(fs::read(file(&old, "data")).unwrap() == fs::read(file(&new, "data")).unwrap());
    assert!(!old.engine().remove_handed_over(&retired).unwrap());
    assert!(
        fs::read(file(&old, &retired))
            .unwrap()
            .starts_with(b"changed")
    );
}

#[tokio::test]
async fn only_a_retired_copy_that_is_as_its_last_round_left_it_is_removed() {
    let (mut old, new, source) = hosts().await;
    round(&source, &new, "one", last()).await.unwrap();
    drop(source);
    assert!(!old.engine().remove_handed_over("data").unwrap());
    fs::write(file(&old, "logs"), "LOGS").unwrap();
    let retired = NAMES.map(|name| retire(&old, name));
    old.close();
    old.open().await;
    let has_times = rooted::has_reliable_times(fs::File::open(old.path("data")).unwrap()).unwrap();
    assert_eq!(
        retired
            .each_ref()
            .map(|name| old.engine().remove_handed_over(name).unwrap()),
        [has_times, false]
    );
    assert_eq!(
        retired.map(|name| file(&old, &name).exists()),
        [!has_times, true]
    );
}

#[tokio::test]
async fn a_copy_stays_if_it_has_had_no_last_round_or_a_container_has_it() {
    let (old, new, source) = hosts().await;
    round(&source, &new, "one", fresh()).await.unwrap();
    assert!(!old.path("data/volumes/data/last-round").exists());
    round(&source, &new, "one", last()).await.unwrap();
    let retired = retire(&old, "data");
    let id = old
        .engine()
        .create(writer(&old, "reader", &retired, "true"))
        .await
        .unwrap();
    assert!(!old.engine().remove_handed_over(&retired).unwrap());
    old.engine().start(&id).await.unwrap();
    assert!(
        !old.path(&format!("data/volumes/{retired}/last-round"))
            .exists()
    );
}

#[tokio::test]
async fn a_last_round_proves_nothing_on_a_file_system_whose_times_may_hide_a_write() {
    let (old, new, source) = hosts().await;
    let disk = fixtures::mount("ramfs", old.path("data/volumes/data/_data"));
    assert!(!rooted::has_reliable_times(fs::File::open(&disk.0).unwrap()).unwrap());
    round(&source, &new, "one", last()).await.unwrap();
    assert!(!old.path("data/volumes/data/last-round").exists());
}

#[tokio::test]
async fn only_an_unmarked_retired_copy_whose_data_a_synchronous_standby_has_is_removed() {
    let (_primary, host, source) = hosts().await;
    round(&source, &host, "one", fresh()).await.unwrap();
    begin_stream(&host, "one");
    for (name, content) in [
        ("ahead", "data and more"),
        ("marked", "da"),
        ("behind", "da"),
    ] {
        fixtures::create(&host, fixtures::retired(name)).await;
        fs::write(file(&host, name), content).unwrap();
    }
    host.engine().mark_volume("marked", "claim").unwrap();
    let remove = |name, id: &str| host.engine().remove_contained(name, |_| Some(id.into()));
    remove("behind", "../standbys/one").unwrap_err();
    for (name, is_removed) in [("ahead", false), ("marked", false), ("behind", true)] {
        assert_eq!(remove(name, "one").unwrap(), is_removed, "{name}");
        assert_eq!(file(&host, name).exists(), !is_removed, "{name}");
    }
}

#[tokio::test]
async fn a_spare_copy_is_removed_only_as_it_was_left() {
    let (host, ..) = hosts().await;
    let engine = host.engine();
    let has_times = rooted::has_reliable_times(fs::File::open(host.path("data")).unwrap()).unwrap();
    let [same, changed] = NAMES.map(|name| retire(&host, name));
    engine.fingerprint_spare(&same).unwrap();
    assert!(!engine.remove_spare(&same).unwrap(), "it was not marked");
    for name in [&same, &changed] {
        engine.mark_spare(name).unwrap();
        assert!(!engine.remove_spare(name).unwrap(), "it has no fingerprint");
        engine.fingerprint_spare(name).unwrap();
    }
    fs::write(file(&host, &changed), "LOGS").unwrap();
    // A restarted daemon is told again that the copy is spare.
    engine.fingerprint_spare(&changed).unwrap();
    assert_eq!(
        [&same, &changed].map(|it| engine.remove_spare(it).unwrap()),
        [has_times, false]
    );
    assert_eq!(
        [&same, &changed].map(|it| file(&host, it).exists()),
        [!has_times, true]
    );
}

#[tokio::test]
async fn a_spare_copy_that_a_container_has_mounted_stays() {
    let (host, ..) = hosts().await;
    let (engine, retired) = (host.engine(), retire(&host, "data"));
    engine.mark_spare(&retired).unwrap();
    let id = engine
        .create(writer(&host, "reader", &retired, "true"))
        .await
        .unwrap();
    engine.start(&id).await.unwrap();
    engine.fingerprint_spare(&retired).unwrap();
    assert!(!host.path(&format!("data/volumes/{retired}/spare")).exists());
    assert!(!engine.remove_spare(&retired).unwrap());
}
