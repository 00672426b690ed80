//! Connectivity probes between hosts, for `swarm doctor`.

use crate::DecodeError;
use crate::convert::Wire;
use crate::convert::rules::{Rule, Text};
use crate::pb::{control, dispatcher as pb};
use model::Timestamp;
use model::doctor::{
    Decrypted, Diagnosis, Examination, Finding, Heard, Problem, Symptoms, Tunnels,
};
use model::problem::{Problem as Listed, ProblemList};

impl From<&Examination> for pb::Examine {
    fn from(examination: &Examination) -> Self {
        let hosts = examination.hosts.iter();
        let connect = examination.connect.iter();
        pb::Examine {
            number: examination.number,
            place: u32::try_from(examination.place).unwrap_or(u32::MAX),
            hosts: hosts.map(ToString::to_string).collect(),
            data_port: examination.data_port.into(),
            encrypted: examination.encrypted,
            connect: connect.map(ToString::to_string).collect(),
            former_keys: (examination.former_keys.iter().map(|it| it.to_vec().into())).collect(),
        }
    }
}

impl TryFrom<pb::Examine> for Examination {
    type Error = DecodeError;
    fn try_from(examine: pb::Examine) -> Result<Self, DecodeError> {
        let place = examine.place as usize;
        if place >= examine.hosts.len() {
            return Err(DecodeError::OutOfRange {
                what: "the index of a host",
                value: examine.place.into(),
            });
        }
        Ok(Examination {
            number: examine.number,
            place,
            hosts: Text("the address of a host").read(examine.hosts)?,
            data_port: Wire::from_wire(examine.data_port)?,
            encrypted: examine.encrypted,
            connect: Text("an address with a port").read(examine.connect)?,
            former_keys: (examine.former_keys.iter().flat_map(|it| it[..].try_into())).collect(),
        })
    }
}

impl From<Problem> for pb::Problem {
    fn from(it: Problem) -> Self {
        pb::Problem {
            severe: it.severe,
            check: it.check,
            port: it.port.unwrap_or_default().into(),
            problem: it.problem,
            remedy: it.remedy,
        }
    }
}

impl From<pb::Problem> for Problem {
    fn from(it: pb::Problem) -> Self {
        Problem {
            severe: it.severe,
            check: it.check,
            port: it.port.try_into().ok().filter(|port| *port != 0),
            problem: it.problem,
            remedy: it.remedy,
        }
    }
}

/// Encodes a host's results for the examination with this number.
pub fn examined(number: u32, symptoms: Symptoms) -> pb::Examined {
    let (no_tunnels, tunnels) = parts(symptoms.tunnels);
    let silent = symptoms.silent_resolvers.iter();
    let indexes = |indexes: Vec<usize>| indexes.into_iter().flat_map(u32::try_from).collect();
    pb::Examined {
        number,
        clock: symptoms.clock.0,
        no_tunnels,
        device: tunnels.device,
        mtu: tunnels.mtu,
        heard: tunnels.heard.to_wire(),
        has_encrypted: symptoms.encrypted.is_some(),
        encrypted: symptoms.encrypted.unwrap_or_default(),
        connections: symptoms.connections.to_wire(),
        resolvers: u32::try_from(symptoms.resolvers).unwrap_or(u32::MAX),
        silent_resolvers: silent.map(ToString::to_string).collect(),
        tells_problems: symptoms.problems.is_some(),
        problems: symptoms
            .problems
            .into_iter()
            .flatten()
            // Notes reach the leader with a heartbeat. Here, they would become findings.
            .filter(|it| it.check != Problem::PROCESSES)
            .map(Into::into)
            .collect(),
        decrypted_peers: indexes(symptoms.decrypted.peers),
        decrypted_heard: indexes(symptoms.decrypted.heard),
        decrypted_lost_large: indexes(symptoms.decrypted.lost_large),
    }
}

fn parts<T: Default>(seen: Result<T, String>) -> (String, T) {
    match seen {
        Ok(seen) => (String::new(), seen),
        Err(why) => (why, T::default()),
    }
}

fn whole<T>(why_not: String, seen: T) -> Result<T, String> {
    match why_not.is_empty() {
        true => Ok(seen),
        false => Err(why_not),
    }
}

/// Decodes a host's results.
///
/// # Errors
/// Fails if the message contains a value that this version does not understand.
pub fn symptoms(examined: pb::Examined) -> Result<Symptoms, DecodeError> {
    let tunnels = Tunnels {
        device: examined.device,
        mtu: examined.mtu,
        heard: Wire::from_wire(examined.heard)?,
    };
    let silent = examined.silent_resolvers.into_iter();
    let problems = examined.problems.into_iter().map(Problem::from);
    let indexes = |indexes: Vec<u32>| indexes.into_iter().map(|index| index as usize).collect();
    Ok(Symptoms {
        clock: Timestamp(examined.clock),
        tunnels: whole(examined.no_tunnels, tunnels),
        encrypted: examined.has_encrypted.then_some(examined.encrypted),
        connections: Wire::from_wire(examined.connections)?,
        resolvers: examined.resolvers as usize,
        silent_resolvers: silent.map(Into::into).collect(),
        problems: examined.tells_problems.then(|| problems.collect()),
        decrypted: Decrypted {
            peers: indexes(examined.decrypted_peers),
            heard: indexes(examined.decrypted_heard),
            lost_large: indexes(examined.decrypted_lost_large),
        },
    })
}

messages! {
    Heard = pb::Heard { small, summed, large, stream }
    Diagnosis = control::Diagnosis { hosts, checked, findings, unchecked }
    ProblemList = control::ProblemList { problems, omitted }
    Listed = control::Problem { kind, subject, severity, text, remedy, stack, service, volume, node, hosts, since }
    Finding = control::Finding { severe, check, from, to, problem, remedy }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::doctor::Reached;

    #[test]
    fn examinations_round_trip() {
        let examination = Examination {
            number: 7,
            place: 1,
            hosts: vec!["10.0.0.1".parse().unwrap(), "fd00::2".parse().unwrap()],
            data_port: 4789,
            encrypted: true,
            connect: vec!["[fd00::2]:2377".parse().unwrap()],
            former_keys: vec![[7; 32]],
        };
        let message = pb::Examine::from(&examination);
        assert_eq!(Examination::try_from(message.clone()), Ok(examination));
        let nowhere = pb::Examine {
            place: 2,
            ..message
        };
        Examination::try_from(nowhere).unwrap_err();
    }

    #[test]
    fn symptoms_round_trip() {
        let whole = Symptoms {
            clock: Timestamp(5),
            tunnels: Ok(Tunnels {
                device: "eth0".into(),
                mtu: 1500,
                heard: vec![Heard {
                    summed: true,
                    ..Heard::default()
                }],
            }),
            encrypted: Some(vec![false, true]),
            connections: vec![Reached::Answered, Reached::Refused, Reached::Silent],
            resolvers: 3,
            silent_resolvers: vec!["task".into()],
            problems: Some(vec![
                Problem::warning("firewall", "closed", "open it"),
                Problem {
                    port: Some(80),
                    ..Problem::severe("published ports", "taken", "free it")
                },
            ]),
            decrypted: Decrypted {
                peers: vec![1, 2],
                heard: vec![2],
                lost_large: vec![2],
            },
        };
        let poor = Symptoms {
            tunnels: Err("no VXLAN".into()),
            encrypted: None,
            problems: None,
            ..whole.clone()
        };
        for seen in [whole, poor] {
            assert_eq!(symptoms(examined(7, seen.clone())), Ok(seen));
        }
    }

    #[test]
    fn a_diagnosis_round_trips() {
        let diagnosis = Diagnosis {
            hosts: vec!["h1".into()],
            checked: vec!["clocks".into()],
            findings: vec![Finding {
                severe: true,
                check: "tunnels".into(),
                from: vec!["h1".into()],
                to: vec!["h2".into()],
                problem: "closed".into(),
                remedy: "open it".into(),
            }],
            unchecked: vec!["h3".into()],
        };
        let message = control::Diagnosis::from(&diagnosis);
        assert_eq!(Diagnosis::try_from(message), Ok(diagnosis));
    }
}
