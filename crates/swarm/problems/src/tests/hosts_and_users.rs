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
    assert_eq!(reported_check(&all[1]), Some("firewall"));
    assert_eq!(
        ids(all.clone()),
        "router-failing/n/routes host-setup/n/firewall node-certificate/n/certificates"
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
