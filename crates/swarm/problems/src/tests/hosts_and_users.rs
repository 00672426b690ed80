//! What nodes report, and certificates.

use super::*;
use model::actor::Actor;
use model::user::{Fingerprint, User, UserCertificate};
use model::{NodeDescription, doctor};

fn reported(sent: Vec<doctor::Problem>) -> Facts {
    Facts {
        hosts: [("n".into(), Arc::new(HostReport::of(sent)))].into(),
        ..Facts::default()
    }
}

#[test]
fn a_host_has_its_worst_problem_of_each_check_which_no_deployer_sees() {
    let checks = ["firewall", "routes", "certificates", "disk"];
    let mut sent = Vec::from(checks.map(|it| doctor::Problem::warning(it, "slow", "")));
    sent.push(doctor::Problem::severe("routes", "dead", ""));
    let mut all = list(&swarm(), &reported(sent), HOUR);
    assert!(all[0].text.ends_with(", dead"));
    assert_eq!(reported_check(&all[2]), Some("firewall"));
    assert_eq!(
        ids(all.clone()),
        "router-failing/n/routes disk-low/n/disk host-setup/n/firewall node-certificate/n/certificates"
    );
    confine(&mut all, &["shop".into()].into());
    assert_eq!(all, []);
}

#[test]
fn the_report_of_a_node_is_limited() {
    let long = |at| format!("{at}{}", "x".repeat(10_000));
    let sent = (0..100).map(|at| doctor::Problem::severe(&long(at), long(at), long(at)));
    assert!(format!("{:?}", HostReport::of(sent.collect())).len() < 40_000);
}

#[test]
fn a_locked_manager_and_a_full_disk_are_one_problem_each() {
    let (mut store, sent) = (
        swarm(),
        ["node", "disk"].map(|it| doctor::Problem::severe(it, "", "")),
    );
    let facts = reported(sent.into());
    for (is_set, expected) in [
        (true, "manager-locked/n disk-full/n"),
        (false, "host-setup/n/node"),
    ] {
        let description = Box::new(NodeDescription {
            is_locked: is_set,
            disk_nearly_full: is_set,
            ..NodeDescription::default()
        });
        apply(
            &mut store,
            vec![Change::SetNodeDescription {
                id: "n".into(),
                description,
            }],
        );
        assert_eq!(ids(list(&store, &facts, HOUR)), expected);
    }
}

#[test]
fn the_root_is_a_problem_in_its_last_90_days() {
    let facts = Facts {
        root_expiry: Some(Timestamp(0) + DAY * 100),
        ..Facts::default()
    };
    let found = [10, 11].map(|days| ids(list(&swarm(), &facts, DAY * days)));
    assert_eq!(found, ["", "root-certificate/swarm"]);
}

#[test]
fn the_certificate_of_a_user_is_a_problem_from_its_last_14_days_on() {
    let store = swarm();
    let mut cluster = Cluster::clone(store.cluster().unwrap());
    cluster.users.list.push(User {
        id: "u".into(),
        name: "ci".into(),
        grant: Actor::root().grant,
        certificate: UserCertificate {
            fingerprint: Fingerprint([0; 32]),
            expires_at: Timestamp(0) + DAY * 20,
            host: String::new(),
        },
        version: 1,
        reductions: 0,
        created_at: Timestamp(0),
    });
    let found = |days: u32| upkeep::of_swarm(&store, &cluster, Timestamp(0) + DAY * days);
    assert_eq!(found(6), []);
    assert_eq!(ids(found(7)), "user-certificate/ci");
    assert!(found(21)[0].text.ends_with("has expired"));
}

#[test]
fn skewed_clocks_are_one_problem_that_is_notified() {
    let at = |seconds: i64| Timestamp(seconds * 1_000_000_000);
    assert_eq!([skew(at(110), at(100)), skew(at(90), at(100))], [None; 2]);
    let behind = skew(at(0), at(8 * 3600)).unwrap();
    let facts = Facts {
        skews: [("n".into(), behind), ("removed".into(), i64::MIN)].into(),
        ..Facts::default()
    };
    let all = list(&swarm(), &facts, HOUR);
    assert!(
        all[0].text.ends_with("is 8 hours behind the leader's"),
        "{all:?}"
    );
    assert_eq!(ids(all), "clock-skew/swarm");
}

#[test]
fn a_restore_names_its_nodes_until_the_leader_has_ended_the_wait() {
    let mut store = swarm();
    set_node(&mut store, NodeState::Ready);
    let nodes = Vec::from_iter(store.nodes().map(|it| &**it));
    let mut recovery = model::backup::Recovery::default();
    assert_eq!(awaited(&recovery, &nodes).len(), 0);
    recovery.awaited.insert("n".into());
    assert_eq!(awaited(&recovery, &nodes).len(), 1);
}

#[test]
fn a_backup_of_the_swarm_that_names_a_former_destination_is_a_problem() {
    let mut store = swarm();
    let saved = || Change::Backup(model::backup::BackupChange::Saved);
    apply(&mut store, vec![saved()]);
    change(
        &mut store,
        VolumeBackupChange::SetDestination(Box::default()),
    );
    let listed = |store: &Store| ids(list(store, &Facts::default(), HOUR));
    assert_eq!(listed(&store), "backup-predates-target/swarm");
    apply(&mut store, vec![saved()]);
    assert_eq!(listed(&store), "");
}

#[test]
fn a_host_that_is_rebooting_counts_as_a_problem_only_once_its_run_has_failed() {
    use model::reboot::{Host, Reboots, Run, Step};
    let mut store = swarm();
    let status = model::NodeStatus {
        state: NodeState::Down,
        ..Default::default()
    };
    let manager = Some(model::node::ManagerStatus::default());
    apply(
        &mut store,
        vec![
            Change::SetNodeStatus {
                id: "n".into(),
                status,
            },
            Change::SetNodeManager {
                id: "n".into(),
                manager,
            },
        ],
    );
    for (revision, step, is_other_reached, expected) in [
        (1, Step::Rebooting, true, ""),
        (2, Step::Rebooting, false, "quorum-at-risk/swarm"),
        (
            3,
            Step::Failed,
            true,
            "quorum-at-risk/swarm reboot-failed/swarm host-down/n",
        ),
    ] {
        let queue = vec![Host {
            node: "n".into(),
            name: "n".into(),
        }];
        let (window, run) = (
            None,
            Some(Run {
                step,
                queue,
                ..Run::default()
            }),
        );
        apply(
            &mut store,
            vec![Change::SetReboots(Box::new(Reboots {
                revision,
                window,
                run,
            }))],
        );
        let mut all =
            crate::hosts::of_swarm(&store, &[(0, false), (1, true), (2, is_other_reached)]);
        all.retain(Problem::counts);
        assert_eq!(ids(all), expected);
    }
}

#[test]
fn a_manager_that_is_down_may_be_locked_only_with_autolock() {
    for (is_member, has_autolock) in [(true, true), (true, false), (false, true)] {
        let remedy = absent("m1", NodeState::Down, is_member, has_autolock).remedy;
        let unlocks = remedy.starts_with("if it has rebooted, run 'starling swarm unlock'");
        assert_eq!(unlocks, is_member && has_autolock, "{remedy}");
    }
}

#[test]
fn an_older_node_that_is_down_may_be_removed_instead_of_upgraded() {
    let mut node = Node::clone(swarm().node(&"n".into()).unwrap());
    for state in [NodeState::Ready, NodeState::Down] {
        node.status.state = state;
        let removes = node.refusal_as_outdated("it").contains("starling node rm");
        assert_eq!(removes, state == NodeState::Down);
    }
}
