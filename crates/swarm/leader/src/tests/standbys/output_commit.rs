//! Which stacks the leader lets have a gate.

use super::one_host::{SYNC, listing, member, spread};
use super::*;
use model::container::{Mount, MountKind};

fn db(label: &str) -> ServiceSpec {
    labelled(member("db", "data"), label)
}

fn web(change: impl FnOnce(&mut model::container::ContainerSpec)) -> ServiceSpec {
    changed(&member("web", ""), |task| change(&mut task.container))
}

fn binding(source: &str) -> ServiceSpec {
    web(|it| {
        it.mounts.push(Mount {
            kind: MountKind::Bind(None),
            source: source.into(),
            target: "/a".into(),
            read_only: true,
            consistency: String::new(),
        })
    })
}

fn deployed(specs: &[ServiceSpec]) -> Swarm {
    let mut s = Swarm::for_stacks();
    let format = model::feature::Release::CURRENT.format();
    s.h.write(vec![Change::RaiseFormat { format }]);
    s.edit = listing;
    s.stack(specs);
    s
}

/// Whether the primary's order allows a gate, whether all tasks get one, and the reason for waits.
fn verdict(s: &Swarm) -> (bool, bool, String) {
    let (mut orders, store) = (s.orders.values().flat_map(|it| &it.serve), &s.h.store);
    let (has_gate, status) = (orders.any(|it| it.has_gate), s.status());
    assert_eq!(has_gate, status.has_gate);
    (
        has_gate,
        store.tasks().all(|it| store.is_gated(it)),
        status.wait_reason,
    )
}

#[test]
fn a_closed_stack_gets_a_gate() {
    let mut replicas = db(SYNC);
    replicas.mode = replicated("db", 2).mode;
    for specs in [
        [db(SYNC), web(|it| it.cap_add = vec!["SYS_NICE".into()])],
        [db(SYNC), binding("/etc/localtime")],
        [replicas, labelled(member("web", "data"), SYNC)],
    ] {
        assert_eq!(verdict(&deployed(&specs)), (true, true, String::new()));
    }
}

#[test]
fn any_other_is_told_why_not() {
    let waits = format!("{SYNC},alone=wait");
    for (specs, why) in [
        (
            [db(SYNC), binding("/srv")],
            "service web has a bind of /srv",
        ),
        (
            [db(SYNC), web(|it| it.cap_add = vec!["NET_RAW".into()])],
            "service web has the capability NET_RAW",
        ),
        (
            [db(SYNC), spread(web(|_| ()))],
            "service web does not share one host with the stack",
        ),
        ([db(&waits), web(|_| ())], "it has alone=wait"),
        ([db("sync=commit"), web(|_| ())], ""),
    ] {
        assert_eq!(verdict(&deployed(&specs)), (false, false, why.into()));
    }
}

#[test]
fn a_held_swarm_gets_none() {
    let mut s = Swarm::for_stacks();
    s.edit = listing;
    s.stack(&[db(SYNC)]);
    let (has_gate, is_gated, why) = verdict(&s);
    assert!(!has_gate && !is_gated && why.contains("0.7.0"), "{why}");
}

#[test]
fn a_standby_that_the_quorum_needs_keeps_the_waits() {
    for (managers, has_gate) in [
        (&["a", "b"][..], false),
        (&["a", "b", "c"], true),
        (&["a"], true),
    ] {
        let mut s = deployed(&[db(SYNC)]);
        assert_eq!(s.groups(), "data:ab");
        s.make_managers(managers);
        s.pass(2);
        assert_eq!(verdict(&s).0, has_gate, "{managers:?}");
    }
}
