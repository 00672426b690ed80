//! Planned steps under visitors: updates, drains, changed labels and rebalances that overlap, with changes of the leader.
//!
//! A seed becomes a [script](crate::script), which a failure prints. Its services have default settings, or a written order.

use crate::rng::Rng;
use crate::tests::seeds;
use std::fmt::Write as _;

/// The default number of seeds.
const SEEDS: u64 = 24;
/// Seeds that once failed.
const REGRESSION_SEEDS: [u64; 2] = [1032, 1041];
const ROUNDS: u64 = 3;
/// The seconds in which ten replicas are replaced three times over, each with a slow stop.
const ROUND: u64 = 420;
/// The hosts that steps may take away. Three others remain.
const SPARE_HOSTS: [usize; 2] = [3, 4];

struct Service {
    name: &'static str,
    replicas: usize,
    /// How its images begin. The simulated engine gives `slow` ones a health check.
    kind: &'static str,
    has_volume: bool,
    starts_first: bool,
    image: String,
}

#[derive(Default)]
struct Script(Vec<(u64, String)>);

impl Script {
    fn at(&mut self, seconds: u64, command: String) {
        self.0.push((seconds, command));
    }

    fn text(mut self) -> String {
        self.0.sort_by_key(|(at, _)| *at);
        let mut text = String::new();
        for (at, command) in self.0 {
            writeln!(text, "{at} {command}").expect("a string has room");
        }
        text
    }
}

fn create(rng: &mut Rng, script: &mut Script, name: &'static str) -> Service {
    let replicas = *rng.pick(&[1, 1, 2, 3, 5, 10]);
    let (kind, has_volume) = (*rng.pick(&["quick", "slow"]), rng.chance(25));
    let order = match rng.below(5) {
        0 => " order=stop-first",
        1 if !has_volume => " order=start-first",
        _ => "",
    };
    let storage = match has_volume {
        true => "volume",
        false => "constraint=node.labels.pool!=off",
    };
    let image = format!("{kind}:0");
    script.at(
        5,
        format!("create {name} replicated:{replicas} image={image} port {storage}{order}"),
    );
    Service {
        name,
        replicas,
        kind,
        has_volume,
        starts_first: order.contains("start") || (order.is_empty() && replicas > 1 && !has_volume),
        image,
    }
}

/// An update that begins with the round or a little later, and what must hold during it and afterwards.
fn release(rng: &mut Rng, script: &mut Script, service: &mut Service, begin: u64) {
    let Service {
        name,
        replicas,
        kind,
        ..
    } = *service;
    let (at, end) = (begin + 1 + rng.below(15) as u64, begin + ROUND - 10);
    let bad = match rng.below(6) {
        0 => Some(format!("{kind}-exits:1")),
        // Early probes have let it serve, and its first regular probe is still to come.
        1 if kind == "slow" => Some("slow-exits:20".to_owned()),
        // A task with data gets much longer to become healthy.
        2 if !service.has_volume => Some("sick".to_owned()),
        _ => None,
    };
    let overlap = if service.starts_first { "" } else { " alone" };
    match bad {
        Some(bad) => {
            let kept = if service.starts_first { replicas } else { 0 };
            let old = &service.image;
            script.at(
                begin,
                format!("watch {name} fewest={kept} of={old} rejected={bad}{overlap}"),
            );
            let pauses = rng.chance(50);
            let action = if pauses { "pause" } else { "rollback" };
            script.at(at, format!("update {name} image={bad} action={action}"));
            if pauses {
                script.at(begin + ROUND / 2, format!("expect {name} state=paused"));
                script.at(begin + ROUND / 2, format!("rollback {name}"));
            }
            script.at(end, format!("expect {name} state=rollback_completed"));
        }
        None => {
            let fewest = replicas - usize::from(!service.starts_first);
            script.at(
                begin,
                format!("watch {name} fewest={fewest} visited{overlap}"),
            );
            if rng.chance(70) {
                service.image = format!("{kind}:{begin}");
            }
            script.at(at, format!("update {name} image={} force", service.image));
            if rng.chance(30) {
                script.at(at + 25, format!("update {name} force"));
            }
            script.at(end, format!("expect {name} state=completed"));
        }
    }
    let image = &service.image;
    script.at(
        end,
        format!("expect {name} running={replicas} image={image}"),
    );
}

fn script_of(seed: u64) -> String {
    let (mut rng, mut script) = (Rng::new(seed), Script::default());
    let mut services = ["a", "b"].map(|name| create(&mut rng, &mut script, name));
    for round in 0..ROUNDS {
        let begin = 40 + round * ROUND;
        let end = begin + ROUND - 10;
        for service in &mut services {
            release(&mut rng, &mut script, service, begin);
        }
        let mut soon = || begin + 1 + rng.below(40) as u64;
        let times = [soon(), soon(), soon(), soon()];
        for (host, at) in SPARE_HOSTS.into_iter().zip(times) {
            // A volume keeps its task on a drained host, which no update could then replace.
            let may_drain = services.iter().all(|it| !it.has_volume);
            let step = match rng.below(3) {
                0 => continue,
                1 if may_drain => "drain",
                _ => "pool=off",
            };
            script.at(at, format!("node {host} {step}"));
            for service in services.iter().filter(|it| !it.has_volume) {
                script.at(end, format!("expect {} none-on={host}", service.name));
            }
            script.at(end + 1, format!("node {host} active pool=on"));
        }
        if rng.chance(50) {
            script.at(times[2], "rebalance a b".into());
        }
        script.at(times[3], (*rng.pick(&["resign", "hops 20"])).into());
    }
    script.at(40 + ROUNDS * ROUND + 20, "end".into());
    script.text()
}

#[test]
fn no_visitor_sees_a_planned_step() {
    let is_chosen = std::env::var_os("STARLING_SEED").is_some();
    for seed in seeds(SEEDS).chain(REGRESSION_SEEDS.into_iter().filter(|_| !is_chosen)) {
        let script = script_of(seed);
        if let Err(failure) = crate::script::run_newest(&script, seed) {
            panic!("{failure}\n{script}");
        }
    }
}
