use super::*;
use model::network::ServiceFact;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use std::ops::Range;

/// Version 0 removes the facts.
fn changes(network: u8, services: Range<u32>, version: u8) -> (NetworkId, Changes) {
    let id = NetworkId::from(network.to_string());
    let change = |service: u32| {
        let fact = Fact::Service(Arc::new(ServiceFact {
            service: service.to_string().into(),
            network: id.clone(),
            names: vec![version.to_string()],
            mode: Default::default(),
            addresses: Vec::new(),
            ports: Vec::new(),
            routed_ports: Vec::new(),
            expects_task: false,
            task_ports: Vec::new(),
        }));
        (fact.key(), (version > 0).then_some(fact))
    };
    (id.clone(), services.map(change).collect())
}

#[derive(Default)]
struct Agent {
    held: Held,
    facts: BTreeMap<FactKey, Fact>,
    wanted: Arc<BTreeSet<NetworkId>>,
}

#[derive(Default)]
struct Case {
    feed: Feed,
    index: u64,
    state: BTreeMap<NetworkId, Changes>,
    agents: [Agent; 3],
}

impl Case {
    /// All agents need all three networks, each of this size.
    fn new(size: u32) -> Case {
        let mut case = Case::default();
        (0..3).for_each(|network| case.change(network, 0..size, 1));
        (0..3).for_each(|agent| case.want(agent, [0, 1, 2].into()));
        case.elect();
        case
    }

    fn change(&mut self, network: u8, services: Range<u32>, version: u8) {
        let (id, changes) = changes(network, services, version);
        self.state
            .entry(id.clone())
            .or_default()
            .extend(changes.clone());
        self.index += 1;
        self.feed.update(Update {
            index: self.index,
            changes: [(id, changes)].into(),
            ..Update::default()
        });
    }

    fn want(&mut self, agent: usize, networks: BTreeSet<u8>) {
        self.agents[agent].wanted =
            Arc::new(networks.iter().map(|it| it.to_string().into()).collect());
        let sessions = vec![(SessionId(agent as u64), self.agents[agent].wanted.clone())];
        self.feed.update(Update {
            sessions,
            ..Update::default()
        });
    }

    fn elect(&mut self) {
        self.feed = Feed::default();
        let mut sessions = Vec::new();
        for (number, agent) in self.agents.iter().enumerate() {
            let session = SessionId(number as u64);
            self.feed.open(session, agent.held.clone());
            sessions.push((session, agent.wanted.clone()));
        }
        self.feed.update(Update {
            index: self.index,
            changes: self.state.clone(),
            sessions,
            removed: Vec::new(),
        });
    }

    /// Checks that the agent then has exactly the facts of its networks.
    fn read(&mut self, number: usize) -> Delivery {
        let got = self.feed.read(SessionId(number as u64)).unwrap_or_default();
        let Agent {
            held,
            facts,
            wanted,
        } = &mut self.agents[number];
        got.to_facts().update(facts);
        held.index = held.index.max(got.index);
        held.digests
            .retain(|id, _| !got.complete && !got.left.contains(id));
        held.digests.extend(got.digests.iter().cloned());
        let expected = wanted.iter().filter_map(|id| self.state.get(id));
        assert!(
            facts
                .values()
                .eq(expected.flat_map(|it| it.values().flatten()))
        );
        got
    }

    fn count(&mut self, agent: usize) -> usize {
        self.read(agent).batches.iter().map(|it| it.changes()).sum()
    }
}

#[test]
fn sessions_share_their_batches() {
    let mut case = Case::new(1000);
    for size in [1000, 1] {
        let [one, other] = [0, 1].map(|agent| case.read(agent).batches.remove(0));
        assert!(Arc::ptr_eq(&one, &other));
        assert_eq!(one.changes(), size);
        (2..9).for_each(|version| case.change(0, 0..1, version));
    }
}

#[test]
fn a_snapshot_is_shared_until_a_quarter_of_its_facts_has_changed() {
    let mut log = log::Log::new(changes(0, 0..100, 1).1);
    let first = log.all().remove(0);
    for (services, is_shared) in [(0..25, true), (25..26, false)] {
        log.apply(changes(0, services, 2).1);
        assert_eq!(Arc::ptr_eq(&log.all()[0], &first), is_shared);
    }
}

#[test]
fn a_new_leader_sends_only_the_networks_that_differ_and_its_own_changes() {
    let mut case = Case::new(100);
    assert_eq!(case.count(0), 300);
    case.elect();
    assert_eq!(case.count(0), 0);
    case.change(0, 0..1, 0);
    case.elect();
    case.change(1, 0..2, 2);
    assert_eq!(case.count(0), 99 + 2);
    case.index = 1;
    case.elect();
    assert!(case.read(0).complete, "the state is older than the agent's");
}

#[test]
fn a_log_does_not_grow_for_an_agent_that_does_not_read() {
    let mut case = Case::new(100);
    (0..3).for_each(|agent| _ = case.read(agent));
    for version in 2..20 {
        case.change(0, 0..100, version);
        case.read(0);
    }
    assert_eq!(case.count(1), 100);
}

#[test]
fn a_change_without_effect_is_confirmed_and_nothing_remains_of_what_is_gone() {
    let mut case = Case::new(1);
    case.read(0);
    case.change(0, 0..1, 1);
    let got = case.read(0);
    assert_eq!((got.index, got.batches.len()), (case.index, 0));
    let removed = vec![case.state.pop_first().unwrap().0];
    case.feed.update(Update {
        removed,
        ..Update::default()
    });
    assert_eq!(case.read(0).left.len(), 1);
    case.feed.close(SessionId(0));
    assert_eq!(
        Vec::from_iter(case.feed.networks.values().map(|it| it.current.len())),
        [0, 0]
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn an_agent_that_has_read_has_the_facts_of_its_networks(
        steps in vec((0..12, 0..3_u8, 0..40_u32, 0..3_u8, btree_set(0..3_u8, 0..3)), 0..60)
    ) {
        let mut case = Case::new(40);
        for (kind, which, first, version, networks) in steps {
            match kind {
                0 => case.elect(),
                1 => case.change(which, first..300, version),
                2..6 => case.change(which, first..first + 2, version),
                6..8 => case.want(which.into(), networks),
                _ => _ = case.read(which.into()),
            }
        }
    }
}
