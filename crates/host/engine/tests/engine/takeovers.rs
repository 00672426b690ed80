//! A standby copy keeps its data through reservations, releases and retirements that are interrupted.

use crate::fixtures::{create, request, restart, set_remap, text};
use crate::standbys::{begin_stream, file, fresh, hosts, round};
use crate::support::Host;
use model::volume::moves::retired_name;
use std::fs;

fn reserve(host: &Host, id: &str, mark: &str) {
    let reserved = host.engine().reserve_standby(id, mark, &Default::default());
    reserved.unwrap();
}

#[tokio::test]
async fn a_copy_stays_complete_after_an_interrupted_or_released_reservation() {
    let (_from, mut to, source) = hosts().await;
    round(&source, &to, "one", fresh()).await.unwrap();
    // What a daemon leaves that is killed as it begins to reserve the copy.
    fs::create_dir_all(to.path("data/standbys/one/trees/.scratch")).unwrap();
    restart(&mut to).await;
    reserve(&to, "one", "first");
    restart(&mut to).await;
    to.engine().release_standby("one", "first").unwrap();
    assert!(!to.names_in("standbys/one").contains("trees"));
    assert_eq!(round(&source, &to, "one", fresh()).await.unwrap(), 0);

    begin_stream(&to, "one");
    reserve(&to, "one", "second");
    to.engine().release_standby("one", "second").unwrap();
    reserve(&to, "one", "third");
    to.engine().install_copy("third", "data").unwrap();
    assert_eq!(text(&to, "data"), "data");
}

#[tokio::test]
async fn a_reservation_concerns_only_its_own_mark_and_names() {
    let (from, to, source) = hosts().await;
    for id in ["one", "two"] {
        fs::write(file(&from, "data"), id).unwrap();
        round(&source, &to, id, fresh()).await.unwrap();
        reserve(&to, id, id);
    }
    create(&to, request("other")).await;
    to.engine().install_copy("two", "data").unwrap();
    assert_eq!(text(&to, "data"), "two");
}

#[tokio::test]
async fn only_a_synchronous_copy_without_remapping_becomes_a_served_volume() {
    let (_from, to, source) = hosts().await;
    for (is_streamed, is_remapped) in [(false, false), (true, false), (true, true)] {
        set_remap(&to, is_remapped);
        round(&source, &to, "one", fresh()).await.unwrap();
        if is_streamed {
            begin_stream(&to, "one");
        }
        to.engine().reserve_for_failover("one", "new").unwrap();
        for name in ["data", "logs"] {
            // A seal would make the failover read a synchronous copy twice.
            let tree = to.names_in(&format!("standbys/one/trees/{name}"));
            assert_eq!(tree.contains("seal"), !is_streamed);
            to.engine().install_copy("new", name).unwrap();
            let is_served = to.names_in(&format!("volumes/{name}")).contains("served");
            assert_eq!(is_served, is_streamed && !is_remapped);
            to.engine().remove_volume(name, false).await.unwrap();
        }
    }
}

#[tokio::test]
async fn the_rest_of_a_partly_installed_copy_is_retired_intact() {
    let (_from, to, source) = hosts().await;
    round(&source, &to, "one", fresh()).await.unwrap();
    reserve(&to, "one", "new");
    to.engine().install_copy("new", "data").unwrap();
    to.engine().retire_standby("one").unwrap();
    let logs = retired_name("logs", "one");
    assert_eq!(to.names_in("volumes"), ["data".into(), logs.clone()].into());
    assert_eq!(text(&to, &logs), "logs");
}

#[tokio::test]
async fn a_copy_without_its_listing_is_left_as_it_is_for_the_next_round() {
    let (_from, to, source) = hosts().await;
    round(&source, &to, "one", fresh()).await.unwrap();
    fs::write(to.path("data/standbys/one/listing.1"), "").unwrap();
    let files = to.names_in("standbys/one/files");
    to.engine().retire_standby("one").unwrap_err();
    assert!(!to.names_in("standbys/one").contains("trees"));
    assert_eq!(to.names_in("standbys/one/files"), files);
}

#[tokio::test]
async fn a_synchronous_copy_without_a_round_is_retired_only_if_it_has_caught_up() {
    let host = Host::new().await;
    let engine = host.engine();
    begin_stream(&host, "empty");
    engine.retire_standby("empty").unwrap();
    assert!(engine.volumes().is_empty() && host.names_in("standbys").is_empty());

    begin_stream(&host, "whole");
    for name in ["data", "logs"] {
        let root = host.path(&format!("data/standbys/whole/trees/{name}/_data"));
        fs::create_dir_all(&root).unwrap();
        fs::write(root.join("file"), name).unwrap();
    }
    // The retirement stops at the second volume, whose name is taken.
    let [data, logs] = ["data", "logs"].map(|it| retired_name(it, "whole"));
    create(&host, request(&logs)).await;
    engine.retire_standby("whole").unwrap_err();
    engine.remove_volume(&logs, false).await.unwrap();
    engine.retire_standby("whole").unwrap();
    assert_eq!([text(&host, &data), text(&host, &logs)], ["data", "logs"]);
}
