//! The hosts' memory, and failovers as one message for each host.

use super::*;
use model::usage::{ContainerUsage, HostUsage, Kill};
use model::volume::relocation::{Cause, Relocation};

const MIB: u64 = 1 << 20;

fn texts(all: Vec<Problem>, kinds: &[Kind]) -> Vec<String> {
    let ours = all
        .into_iter()
        .filter(|it| Kind::of(it).is_some_and(|kind| kinds.contains(&kind)));
    ours.map(|it| it.text).collect()
}

#[test]
fn a_kill_is_a_problem_for_an_hour_and_little_memory_for_as_long_as_it_lasts() {
    let said = |available: u64, age: Option<Duration>| {
        let usage = HostUsage {
            memory_total: 2_000 * MIB,
            memory_available: available * MIB,
            largest: vec![ContainerUsage {
                name: "db".into(),
                bytes: 900 * MIB,
            }],
            kill: age.map(|age| Kill {
                name: "web".into(),
                age,
            }),
            ..HostUsage::default()
        };
        let facts = Facts {
            usage: [("n".into(), usage.into())].into(),
            ..Facts::default()
        };
        texts(
            list(&swarm(), &facts, HOUR),
            &[Kind::MemoryKill, Kind::MemoryLow],
        )
        .concat()
    };
    assert!(
        said(900, Some(HOUR / 2))
            .ends_with("has killed a process of web; most is used by db (900MiB)")
    );
    assert_eq!(said(900, Some(HOUR)), "");
    assert!(
        said(150, None).contains("has only 150MiB of its"),
        "{}",
        said(150, None)
    );
}

#[test]
fn the_failovers_from_a_host_are_one_problem_for_a_quarter_of_an_hour() {
    let entry = |volume: &str, cause| Relocation {
        id: volume.into(),
        volume: volume.into(),
        stack: String::new(),
        at: Timestamp(0),
        from: "m1".into(),
        to: "m2".into(),
        is_failover: true,
        cause,
        error: String::new(),
        stopped_at: None,
        pause: None,
        age: Duration::ZERO,
        has_all_writes: volume == "a",
    };
    let mut snapshot = swarm().snapshot();
    let all = [
        ("a", Cause::Silent),
        ("b", Cause::Silent),
        ("c", Cause::Request),
    ];
    snapshot.relocations = all
        .map(|(volume, cause)| entry(volume, cause).into())
        .into();
    let store = Store::restore(snapshot);
    let said = |after| {
        texts(
            list(&store, &Facts::default(), after),
            &[Kind::HostFailedOver],
        )
    };
    assert_eq!(
        said(HOUR / 5),
        [
            "standbys have taken over a, b, because m1 did not answer; they lost no commit that had reached the volumes"
        ]
    );
    assert!(said(HOUR / 4).is_empty());
}

#[test]
fn problems_that_differ_only_in_their_volume_are_one_finding() {
    let of = |volume: &str, host: &str| Problem {
        volume: volume.into(),
        ..Kind::VolumeUnprotected.warning(volume, format!("{volume} waits for {host}"), "start it")
    };
    let all = vec![
        of("v1", "m1"),
        of("v2", "m2"),
        of("v3", "m1"),
        of("v4", "m1"),
    ];
    let merged = texts(by_cause(all), &[Kind::VolumeUnprotected]);
    assert_eq!(
        merged,
        [
            "v1 waits for m1; the same holds for v3, v4",
            "v2 waits for m2"
        ]
    );
}

#[test]
fn the_standbys_on_one_lost_host_are_one_finding_whatever_their_ages() {
    let of = |(volume, host, age): (&str, &str, u8)| {
        let text = format!(
            "the standby of {volume} on {host} is unreachable, and its copy is {age} s old"
        );
        Problem {
            volume: volume.into(),
            ..Kind::StandbyFailing.warning(volume, text, "bring it back")
        }
    };
    let all = [
        ("v1", "m1", 9),
        ("v2", "m2", 9),
        ("v3", "m1", 8),
        ("v4", "m1", 7),
    ];
    let left = by_cause(all.map(of).into());
    assert_eq!(
        Vec::from_iter(left.iter().map(|it| &*it.volume)),
        ["v1", "v2"]
    );
}
