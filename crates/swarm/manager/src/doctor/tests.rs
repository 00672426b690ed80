//! Tests of how responses are evaluated.

use super::findings::{Answer, diagnose};
use super::paths::{FaultScope, Paths};
use super::questions::{Absent, Connection, Host, PortKind, ProbePlan, add_nodes};
use model::doctor::{Decrypted, Diagnosis, Heard, Problem, Reached, Symptoms, Tunnels};
use model::{NodeState, Timestamp};
use std::net::SocketAddr;

const ALL: Heard = Heard {
    small: true,
    summed: true,
    large: true,
    stream: true,
};

/// Hosts with working tunnels and nothing else to check.
fn healthy(count: usize) -> (ProbePlan, Vec<Option<Answer>>) {
    let host = |index: usize| Host {
        node: format!("node{index}").into(),
        name: format!("h{index}"),
        addr: format!("10.0.0.{index}").parse().unwrap(),
        data_path: None,
        manager: None,
        presence: None,
        transfers: None,
    };
    let plan = ProbePlan {
        hosts: (0..count).map(host).collect(),
        data_port: 4789,
        paths: vec![Vec::new(); count],
        ..ProbePlan::default()
    };
    let answer = || Answer {
        ahead: 0,
        symptoms: Symptoms {
            clock: Timestamp(0),
            tunnels: Ok(Tunnels {
                device: "eth0".into(),
                mtu: 1500,
                heard: vec![ALL; count],
            }),
            encrypted: None,
            connections: Vec::new(),
            resolvers: 0,
            silent_resolvers: Vec::new(),
            decrypted: Decrypted::default(),
            problems: Some(Vec::new()),
        },
    };
    (plan, (0..count).map(|_| Some(answer())).collect())
}

fn symptoms(answers: &mut [Option<Answer>], index: usize) -> &mut Symptoms {
    &mut answers[index].as_mut().unwrap().symptoms
}

/// Sets which packets arrive from one host at another.
fn set_received(answers: &mut [Option<Answer>], from: usize, to: usize, heard: Heard) {
    symptoms(answers, to).tunnels.as_mut().unwrap().heard[from] = heard;
}

fn add_connection(
    plan: &mut ProbePlan,
    answers: &mut [Option<Answer>],
    (from, to): (usize, usize),
    port: u16,
    what: PortKind,
    reached: Reached,
) {
    let addr = SocketAddr::new(plan.hosts[to].addr, port);
    plan.paths[from].push(Connection { to, addr, what });
    symptoms(answers, from).connections.push(reached);
}

fn descriptions(diagnosis: &Diagnosis) -> Vec<String> {
    let findings = diagnosis.findings.iter();
    let descriptions = findings.map(|finding| format!("{}: {}", finding.problem, finding.remedy));
    descriptions.collect()
}

#[test]
fn healthy_hosts_have_no_findings() {
    let (plan, answers) = healthy(3);
    let diagnosis = diagnose(&plan, &answers);
    assert_eq!(descriptions(&diagnosis), [""; 0]);
    assert_eq!(diagnosis.unchecked, [""; 0]);
    assert_eq!(diagnosis.hosts, ["h0", "h1", "h2"]);
    assert_eq!(diagnosis.checked.len(), 2, "{diagnosis:?}");
}

#[test]
fn tunnels_are_not_checked_on_a_single_host() {
    let (plan, answers) = healthy(1);
    let diagnosis = diagnose(&plan, &answers);
    assert_eq!(descriptions(&diagnosis), [""; 0]);
    assert_eq!(diagnosis.checked, [""; 0]);
    assert_eq!(diagnosis.unchecked.len(), 1);
}

#[test]
fn each_tunnel_fault_has_a_distinct_finding() {
    let check = |heard: Heard, texts: &[&str]| {
        let (plan, mut answers) = healthy(3);
        set_received(&mut answers, 1, 2, heard);
        let diagnosis = diagnose(&plan, &answers);
        let descriptions = descriptions(&diagnosis);
        assert_eq!(descriptions.len(), 1, "{descriptions:?}");
        for text in texts {
            assert!(descriptions[0].contains(text), "{descriptions:?}");
        }
        assert_eq!(diagnosis.findings[0].from, ["h1"]);
        assert_eq!(diagnosis.findings[0].to, ["h2"]);
        assert!(diagnosis.findings[0].severe);
    };
    let closed = "UDP port 4789 from h1 to h2 is closed: open it in the firewall between them";
    check(Heard::default(), &[closed]);
    let large = Heard {
        large: false,
        stream: false,
        ..ALL
    };
    check(large, &["packets of 1500 bytes from h1 to h2", "MTU"]);
    let summed = Heard {
        summed: false,
        stream: false,
        ..ALL
    };
    check(summed, &["checksums", "'ethtool -K eth0 tx off' on h1"]);
    let stream = Heard {
        stream: false,
        ..ALL
    };
    check(
        stream,
        &["TCP from h1 to h2", "tx-udp_tnl-segmentation off"],
    );
}

#[test]
fn different_mtus_are_reported_as_such() {
    let (plan, mut answers) = healthy(2);
    let small = Heard {
        large: false,
        ..ALL
    };
    set_received(&mut answers, 0, 1, small);
    symptoms(&mut answers, 0).tunnels.as_mut().unwrap().mtu = 9000;
    let descriptions = descriptions(&diagnose(&plan, &answers));
    assert!(
        descriptions[0].contains("from 1500 to 9000"),
        "{descriptions:?}"
    );
}

#[test]
fn a_firewalled_host_is_one_finding_per_direction() {
    let (plan, mut answers) = healthy(5);
    for other in [0, 1, 2, 4] {
        set_received(&mut answers, other, 3, Heard::default());
    }
    let descriptions = descriptions(&diagnose(&plan, &answers));
    assert_eq!(descriptions.len(), 1, "{descriptions:?}");
    assert!(descriptions[0].starts_with("UDP port 4789 from all others to h3 is closed"));
}

#[test]
fn faults_of_many_paths_are_grouped() {
    let faults = |count: usize, bad: &[(usize, usize)]| {
        let mut paths = Paths::default();
        for from in 0..count {
            for to in (0..count).filter(|to| *to != from) {
                paths.note(from, to, !bad.contains(&(from, to)));
            }
        }
        paths.faults()
    };
    assert_eq!(faults(3, &[]), []);
    assert_eq!(faults(2, &[(0, 1)]), [FaultScope::One(0, 1)]);
    let both = [(0, 1), (1, 0)];
    assert_eq!(
        faults(2, &both),
        [FaultScope::One(0, 1), FaultScope::One(1, 0)]
    );
    let all = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];
    assert_eq!(faults(3, &all), [FaultScope::All]);
    let of_one = [(0, 1), (0, 2), (1, 0), (2, 0)];
    assert_eq!(faults(3, &of_one), [FaultScope::To(0), FaultScope::From(0)]);
    let mixed = [(0, 1), (0, 2), (0, 3), (2, 3)];
    assert_eq!(
        faults(4, &mixed),
        [FaultScope::From(0), FaultScope::One(2, 3)]
    );
}

#[test]
fn closed_ports_between_hosts_are_findings() {
    let (mut plan, mut answers) = healthy(2);
    let paths = [
        ((0, 1), 7946, PortKind::Presence, Reached::Silent),
        ((1, 0), 2377, PortKind::Manager, Reached::Refused),
    ];
    for (hosts, port, what, reached) in paths {
        add_connection(&mut plan, &mut answers, hosts, port, what, reached);
    }
    let diagnosis = diagnose(&plan, &answers);
    let descriptions = descriptions(&diagnosis);
    let manager = "TCP port 2377 from h1 to h0 is closed: open it in the firewall between them";
    assert_eq!(descriptions[0], manager, "the worst comes first");
    assert!(descriptions[1].starts_with("TCP port 7946 from h0 to h1 is closed"));
    assert!(!diagnosis.findings[1].severe);
}

#[test]
fn the_port_for_transfers_is_probed_between_the_hosts_that_use_it() {
    let (mut plan, mut answers) = healthy(4);
    // h2 could not listen, and h3 has not reported its port.
    let ports = [Some(2378), Some(9000), Some(0), None];
    for (host, port) in plan.hosts.iter_mut().zip(ports) {
        host.transfers = port;
    }
    add_nodes(&mut plan);
    let asked = [0, 1, 2, 3].map(|index| format!("{:?}", plan.of(1, index).connect));
    let both = "[10.0.0.0:2378, 10.0.0.1:9000]";
    assert_eq!(asked, ["[10.0.0.1:9000]", "[10.0.0.0:2378]", both, "[]"]);
    for (index, paths) in plan.paths.iter().enumerate() {
        symptoms(&mut answers, index).connections = vec![Reached::Answered; paths.len()];
    }
    let diagnosis = diagnose(&plan, &answers);
    assert_eq!(descriptions(&diagnosis), [""; 0]);
    assert!(
        diagnosis
            .checked
            .contains(&"TCP port 9000 for transfers".to_owned())
    );

    symptoms(&mut answers, 2).connections[0] = Reached::Silent;
    let closed = "TCP port 2378 from h2 to h0 is closed: open it in the firewall between them, \
                  or transfers of images and moves of volumes fail";
    assert_eq!(descriptions(&diagnose(&plan, &answers)), [closed]);
}

#[test]
fn the_encrypted_tunnel_port_is_checked_between_hosts_that_use_it() {
    let (mut plan, mut answers) = healthy(3);
    plan.encrypted = true;
    symptoms(&mut answers, 0).encrypted = Some(vec![false; 3]);
    let diagnosis = diagnose(&plan, &answers);
    assert_eq!(
        (descriptions(&diagnosis).len(), diagnosis.unchecked.len()),
        (0, 1)
    );
    symptoms(&mut answers, 2).encrypted = Some(vec![true; 3]);
    let diagnosis = diagnose(&plan, &answers);
    let descriptions = descriptions(&diagnosis);
    assert!(descriptions[0].starts_with("UDP port 4790 from h2 to h0 is closed"));
    assert_eq!((descriptions.len(), diagnosis.unchecked.len()), (1, 0));
}

#[test]
fn published_ports() {
    let published = || PortKind::Published {
        service: "web".into(),
        target: 80,
    };
    let check = |reached: [Reached; 4], closed: bool, expected: &[&str]| {
        let (mut plan, mut answers) = healthy(3);
        if closed {
            set_received(&mut answers, 0, 1, Heard::default());
        }
        let hosts = [(0, 1), (2, 1), (0, 2), (1, 2)];
        for (hosts, reached) in hosts.into_iter().zip(reached) {
            add_connection(&mut plan, &mut answers, hosts, 8080, published(), reached);
        }
        let diagnosis = diagnose(&plan, &answers);
        let descriptions: Vec<String> = descriptions(&diagnosis).split_off(usize::from(closed));
        assert_eq!(descriptions.len(), expected.len(), "{descriptions:?}");
        for (descriptions, expected) in descriptions.iter().zip(expected) {
            assert!(descriptions.contains(expected), "{descriptions}");
        }
        assert_eq!(diagnosis.unchecked.len(), usize::from(closed));
    };
    use Reached::{Answered, Refused, Silent};
    check([Answered, Silent, Answered, Answered], false, &[]);
    let one = "TCP port 8080 of h1, which service web publishes, does not answer h0 and h2";
    check([Silent, Silent, Answered, Answered], false, &[one]);
    let program = "check that its process listens on port 80";
    check([Refused; 4], false, &[program]);
    // The path to the task goes through the tunnels.
    check([Silent, Silent, Answered, Answered], true, &[]);
}

#[test]
fn unresponsive_hosts_are_findings() {
    let (mut plan, mut answers) = healthy(3);
    plan.absent.push(Absent {
        name: "h9".into(),
        state: NodeState::Down,
        is_member: true,
    });
    answers[1] = None;
    symptoms(&mut answers, 2).tunnels = Err("the kernel lacks it".into());
    let diagnosis = diagnose(&plan, &answers);
    let descriptions = descriptions(&diagnosis);
    assert!(descriptions[0].starts_with("h9 is down: start its daemon"));
    assert!(descriptions[0].ends_with("'starling node demote h9' and 'starling node rm h9'"));
    assert!(descriptions[1].starts_with("h1 did not answer"));
    assert!(
        descriptions[2].contains("h2 cannot create tunnels to other hosts (the kernel lacks it)")
    );
    assert_eq!(descriptions.len(), 3, "an unchecked path is not a finding");
    assert_eq!(diagnosis.hosts, ["h0", "h2"]);
    assert_eq!(diagnosis.unchecked.len(), 1);
}

#[test]
fn a_busy_host_is_not_reported_as_unreachable() {
    let (plan, mut answers) = healthy(3);
    symptoms(&mut answers, 1).tunnels.as_mut().unwrap().heard = Vec::new();
    for other in [0, 2] {
        set_received(&mut answers, 1, other, Heard::default());
    }
    let diagnosis = diagnose(&plan, &answers);
    assert_eq!(descriptions(&diagnosis), [""; 0]);
    assert_eq!(diagnosis.unchecked, ["tunnels of h1: it is too busy"]);
}

#[test]
fn clock_skew_and_silent_resolvers_are_findings() {
    let (plan, mut answers) = healthy(3);
    // The leader's clock is wrong: all others are ahead of it.
    for index in [1, 2] {
        answers[index].as_mut().unwrap().ahead = 3_200_000_000;
    }
    let names = symptoms(&mut answers, 1);
    names.resolvers = 4;
    names.silent_resolvers = vec!["task".into()];
    let descriptions = descriptions(&diagnose(&plan, &answers));
    assert!(descriptions[0].starts_with("1 of 4 containers on h1 get no answer"));
    assert!(descriptions[1].starts_with("the clock of h0 is 3.2 s behind that of h"));
    assert_eq!(descriptions.len(), 2, "{descriptions:?}");
}

#[test]
fn problems_reported_by_a_daemon_replace_inferred_findings() {
    let taken = Problem {
        port: Some(8080),
        ..Problem::severe("published ports", "the port is taken", "free it")
    };
    let missing = Problem::severe(Problem::NETWORKS, "a network is missing", "make it");
    for problem in [taken, missing] {
        let (mut plan, mut answers) = healthy(3);
        for (hosts, reached) in [((0, 1), Reached::Refused), ((0, 2), Reached::Answered)] {
            let (service, target) = ("web".into(), 80);
            let what = PortKind::Published { service, target };
            add_connection(&mut plan, &mut answers, hosts, 8080, what, reached);
        }
        symptoms(&mut answers, 1).problems = Some(vec![problem.clone()]);
        let diagnosis = diagnose(&plan, &answers);
        assert_eq!(descriptions(&diagnosis), [format!("on h1, {problem}")]);
    }
}

#[test]
fn a_port_that_is_closed_inside_of_encrypted_tunnels_is_found() {
    let (mut plan, mut answers) = healthy(4);
    plan.encrypted = true;
    // h2 has a tunnel only to h1, and h3 runs a version that does not probe.
    let probes = [
        (vec![1, 3], vec![1]),
        (vec![0, 2], vec![0, 2]),
        (vec![1], vec![1]),
        (vec![], vec![]),
    ];
    for (index, (peers, heard)) in probes.into_iter().enumerate() {
        let symptoms = symptoms(&mut answers, index);
        symptoms.encrypted = Some(vec![true; 4]);
        symptoms.decrypted = Decrypted {
            peers,
            heard,
            ..Decrypted::default()
        };
    }
    assert_eq!(descriptions(&diagnose(&plan, &answers)), [""; 0]);
    symptoms(&mut answers, 1).decrypted.heard.clear();
    let descriptions = descriptions(&diagnose(&plan, &answers));
    assert_eq!(descriptions.len(), 1, "{descriptions:?}");
    for text in ["UDP port 4791", "firewall of h1", "starling-sec"] {
        assert!(descriptions[0].contains(text), "{descriptions:?}");
    }
}

#[test]
fn tunnels_are_probed_at_the_data_path_address() {
    let (mut plan, _) = healthy(2);
    plan.hosts[1].data_path = Some([192, 168, 50, 1].into());
    assert_eq!(
        format!("{:?}", plan.of(1, 0).hosts),
        "[10.0.0.0, 192.168.50.1]"
    );
}

#[test]
fn a_small_path_mtu_is_found_in_encrypted_tunnels_and_no_host_is_its_own_peer() {
    let (mut plan, mut answers) = healthy(2);
    (plan.encrypted, plan.is_all_encrypted) = (true, true);
    for index in 0..2 {
        let symptoms = symptoms(&mut answers, index);
        symptoms.encrypted = Some(vec![true; 2]);
        // An older host that has joined again has a tunnel to its former node.
        (symptoms.decrypted.peers, symptoms.decrypted.heard) = (vec![0, 1], vec![1 - index]);
    }
    assert_eq!(descriptions(&diagnose(&plan, &answers)), [""; 0]);
    symptoms(&mut answers, 1).decrypted.lost_large = vec![0];
    let lost = descriptions(&diagnose(&plan, &answers));
    let start = "packets of 1500 bytes from h0 to h1 are lost in the tunnels";
    assert!(
        matches!(&lost[..], [it] if it.starts_with(start)),
        "{lost:?}"
    );
    plan.is_all_encrypted = false;
    set_received(
        &mut answers,
        0,
        1,
        Heard {
            large: false,
            ..ALL
        },
    );
    assert_eq!(descriptions(&diagnose(&plan, &answers)), lost);
}
