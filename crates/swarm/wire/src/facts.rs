//! The network facts that hosts receive.

pub mod batches;

use crate::DecodeError;
use crate::convert::Wire;
use crate::convert::network::ADDRESS;
use crate::convert::rules::Required;
use crate::pb::dispatcher as pb;
use model::network::{Fact, FactKey, Facts, MemberFact, ServiceFact, TaskPorts};
use prost::Message as _;

/// The format of facts on disk: length-delimited messages, first the full set and then changes.
const FORMAT: u8 = 2;
/// The format of version 0.2: a single message.
const ONE_MESSAGE: u8 = 1;

/// Encodes all facts that a host knows, for its next daemon process.
pub fn write(facts: &Facts) -> Vec<u8> {
    [vec![FORMAT], write_more(facts)].concat()
}

/// Encodes later facts, to append to the output of [`write()`].
pub fn write_more(facts: &Facts) -> Vec<u8> {
    pb::Facts::from(facts).encode_length_delimited_to_vec()
}

/// Reads what [`write()`] and [`write_more`] wrote, ignoring a truncated last change.
///
/// # Errors
/// When a later version wrote it, or it is damaged.
pub fn read(bytes: &[u8]) -> Result<Vec<Facts>, DecodeError> {
    match bytes.split_first() {
        Some((&ONE_MESSAGE, facts)) => Ok(vec![pb::Facts::decode(facts)?.try_into()?]),
        Some((&FORMAT, mut rest)) => {
            let mut all = vec![pb::Facts::decode_length_delimited(&mut rest)?.try_into()?];
            while let Ok(more) = pb::Facts::decode_length_delimited(&mut rest) {
                all.push(more.try_into()?);
            }
            Ok(all)
        }
        other => Err(DecodeError::Format {
            what: "facts about networks",
            found: other.map_or(0, |(found, _)| u32::from(*found)),
            known: u32::from(FORMAT),
        }),
    }
}

impl From<&Facts> for pb::Facts {
    fn from(facts: &Facts) -> Self {
        pb::Facts {
            index: facts.index,
            complete: facts.complete,
            put: facts.put.to_wire(),
            removed: facts.removed.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Facts> for Facts {
    type Error = DecodeError;
    fn try_from(facts: pb::Facts) -> Result<Self, DecodeError> {
        // Skip the kinds of fact that only later versions know.
        let known = facts.put.into_iter().filter(|put| put.fact.is_some());
        Ok(Facts {
            index: facts.index,
            complete: facts.complete,
            put: known.map(Fact::from_wire).collect::<Result<_, _>>()?,
            removed: facts.removed.into_iter().filter_map(read_key).collect(),
        })
    }
}

impl From<&FactKey> for pb::FactKey {
    fn from(key: &FactKey) -> Self {
        use pb::fact_key::Key;
        let inner = match key {
            FactKey::Network(_) => Key::Itself(true),
            FactKey::Service(_, service) => Key::Service(service.as_str().into()),
            FactKey::Member(_, task) => Key::Task(task.as_str().into()),
        };
        pb::FactKey {
            network: key.network().as_str().into(),
            key: Some(inner),
        }
    }
}

fn read_key(key: pb::FactKey) -> Option<FactKey> {
    use pb::fact_key::Key;
    let network = key.network.into();
    Some(match key.key? {
        Key::Itself(_) => FactKey::Network(network),
        Key::Service(service) => FactKey::Service(network, service.into()),
        Key::Task(task) => FactKey::Member(network, task.into()),
    })
}

messages! {
    ServiceFact = pb::ServiceFact {
        service, network, names, addresses: ADDRESS, mode, ports, routed_ports, expects_task, task_ports,
    }
    TaskPorts = pb::TaskPorts { tasks, ports }
    MemberFact = pb::MemberFact {
        task, network, service, names, addresses: ADDRESS, node, host: ADDRESS, sends_from_host, serves, starts, tunnel_key,
    }
}

wrappers! {
    Fact = pb::Fact { fact: Required("a fact (or it is unknown)") }
}

exported!(Fact = pb::Fact);

oneof! {
    Fact = pb::fact::Fact;
    values { Network.0 = Network, Service.0 = Service, Member.0 = Member }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::network::{Port, Protocol, PublishMode};

    #[test]
    fn stored_facts_round_trip() {
        let port = Port {
            name: "web".into(),
            protocol: Protocol::Udp,
            target: 80,
            published: 8080,
            mode: PublishMode::Host,
            address: None,
        };
        let service = ServiceFact {
            service: "s".into(),
            network: "n".into(),
            names: vec!["web".into(), "www".into()],
            mode: Default::default(),
            addresses: vec!["10.0.1.2".parse().unwrap(), "fd00::2".parse().unwrap()],
            ports: vec![port.clone()],
            routed_ports: vec![8000],
            expects_task: true,
            task_ports: vec![TaskPorts {
                tasks: vec!["t".into()],
                ports: vec![port],
            }],
        };
        let member = MemberFact {
            task: "t".into(),
            network: "n".into(),
            service: "s".into(),
            names: vec!["web.1.t".into()],
            addresses: vec!["10.0.1.3".parse().unwrap()],
            node: "node".into(),
            host: "10.9.0.1".parse().unwrap(),
            sends_from_host: true,
            serves: true,
            starts: true,
            tunnel_key: Some([7; 32]),
        };
        let facts = Facts {
            index: 7,
            complete: true,
            put: vec![Fact::Service(service.into()), Fact::Member(member.into())],
            removed: vec![FactKey::Network("m".into())],
        };
        let mut bytes = write(&facts);
        assert!(read(&bytes[..bytes.len() - 1]).is_err());
        bytes.extend(write_more(&facts));
        assert_eq!(read(&bytes), Ok(vec![facts.clone(); 2]));
        assert_eq!(read(&bytes[..bytes.len() - 1]), Ok(vec![facts.clone()]));
        let released = [vec![ONE_MESSAGE], pb::Facts::from(&facts).encode_to_vec()].concat();
        assert_eq!(read(&released), Ok(vec![facts]));
        bytes[0] += 1;
        let later = read(&bytes).unwrap_err().to_string();
        assert!(later.starts_with("format 3 of the facts"), "{later}");
        assert!(read(&[]).is_err());
    }
}
