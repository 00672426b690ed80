//! Makes a history of steps and faults from a seed, and runs it.

use super::steps::Step;
use super::{HOSTS, TICK, World};
use crate::rng::Rng;
use std::collections::BTreeSet;

/// The default number of seeds. `scripts/slow sim` runs more.
const SEEDS: u64 = 60;
const STEPS_OF_A_SEED: usize = 8;
/// The seconds that a fault lasts. A failover and the relocation of a restore fit.
const FAULT_TIME: u32 = 50;
/// The seconds in which the stack must be at rest afterwards.
const REST_TIME: u32 = 200;

const STEPS: [Step; 21] = [
    Step::Wal,
    Step::WebVolume("uploads"),
    Step::WebVolume("media"),
    Step::WebVolume(""),
    Step::Cache,
    Step::Rename,
    Step::FailedDeploy,
    Step::ForcedUpdate,
    Step::Scale,
    Step::Stop,
    Step::RollBackService,
    Step::RollBackStack,
    Step::RemoveAndDeploy,
    Step::Restore { is_whole: true },
    Step::Restore { is_whole: false },
    Step::CancelledRestore,
    Step::Undo,
    Step::Move(0),
    Step::Move(1),
    Step::Move(2),
    Step::Nothing,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    None,
    LostLeader,
    /// The stack's host, or the one that many further on.
    LostHost(usize),
    FullDisk(usize),
    FailingBucket,
}

/// A step, and a fault this many ticks after its beginning, or before it.
type Scene = (Step, Fault, i32);

impl World {
    fn with_stack(seed: u64) -> World {
        let mut world = World::new(seed);
        world.pass(2, false);
        world.deploy_first();
        world.await_rest(false);
        world.pass(10, true);
        world
    }

    /// With `keeps_standbys`, no volume may lose a standby that is in step.
    pub(super) fn pass(&mut self, seconds: u32, keeps_standbys: bool) {
        self.pass_ticks(seconds * 1000 / TICK.subsec_millis(), keeps_standbys);
    }

    fn pass_ticks(&mut self, ticks: u32, keeps_standbys: bool) {
        for _ in 0..ticks {
            let before = self.in_step();
            self.tick();
            let lost = &(&before & &self.mounted()) - &self.in_step();
            if keeps_standbys && !lost.is_empty() {
                self.fail(format!("{lost:?} have lost their standby"));
            }
        }
    }

    fn await_rest(&mut self, keeps_standbys: bool) {
        // A step may take some seconds to show any effect.
        let mut calm = 0;
        for _ in 0..REST_TIME {
            self.pass(1, keeps_standbys);
            calm = if self.unrest().is_none() { calm + 1 } else { 0 };
            if calm == 10 {
                return;
            }
        }
        self.fail(
            self.unrest()
                .unwrap_or("the stack does not stay at rest".into()),
        );
    }

    fn inject(&mut self, fault: Fault) {
        let home = self.host_of(&self.store.claim("data").expect("a claim").node);
        self.note(format!("== {fault:?}, with the stack on host{home}"));
        match fault {
            Fault::None => {}
            Fault::LostLeader => self.elect(),
            Fault::LostHost(further) => self.lose_power((home + further) % HOSTS),
            Fault::FullDisk(further) => self.hosts[(home + further) % HOSTS].is_full = true,
            Fault::FailingBucket => self.bucket.fails = true,
        }
    }

    /// Returns whether the step was accepted.
    fn play(&mut self, (step, fault, ticks): Scene) -> bool {
        // These need new copies, or remove all services for a while.
        let is_gentle = matches!(
            fault,
            Fault::None | Fault::LostLeader | Fault::FailingBucket
        ) && !matches!(
            step,
            Step::Restore { .. }
                | Step::CancelledRestore
                | Step::Undo
                | Step::Move(_)
                | Step::RemoveAndDeploy
        );
        if ticks < 0 {
            self.inject(fault);
            self.pass_ticks(ticks.unsigned_abs(), is_gentle);
        }
        self.note(format!("== {step:?}"));
        let answer = self.begin(step);
        self.note(format!("== {answer:?}"));
        if let Ok(ticks) = ticks.try_into() {
            self.pass_ticks(ticks, is_gentle);
            self.inject(fault);
        }
        if answer.is_ok() {
            self.pass(2, is_gentle);
            let second = self.go_on(step);
            self.note(format!("== then {second:?}"));
        }
        if !matches!(fault, Fault::None | Fault::LostLeader) {
            self.pass(FAULT_TIME, is_gentle);
            self.note("== the fault ends".into());
        }
        self.bucket.fails = false;
        (self.hosts.iter_mut()).for_each(|it| (it.is_up, it.is_full) = (true, false));
        self.await_rest(is_gentle);
        self.truth.may_share = false;
        answer.is_ok()
    }
}

fn scene(rng: &mut Rng, last: Step) -> Scene {
    let follows_restore = matches!(last, Step::Restore { .. }) && rng.chance(40);
    let step = if follows_restore {
        Step::Undo
    } else {
        *rng.pick(&STEPS)
    };
    let fault = match rng.below(10) {
        0..2 => Fault::None,
        2 => Fault::LostLeader,
        3..6 => Fault::LostHost(0),
        6 => Fault::LostHost(1 + rng.below(HOSTS - 1)),
        7..9 => Fault::FullDisk(rng.below(HOSTS)),
        _ => Fault::FailingBucket,
    };
    let ticks = match rng.chance(20) {
        true => -1 - rng.below(40) as i32,
        false => rng.below(16) as i32,
    };
    (step, fault, ticks)
}

#[test]
fn a_stack_stays_whole_and_keeps_its_rows_through_all_changes() {
    let (seeds, mut accepted) = (crate::tests::seeds(SEEDS), BTreeSet::new());
    let is_full = seeds.start == 0 && seeds.end >= SEEDS;
    let mut failed = Vec::new();
    for seed in seeds {
        let history = std::panic::catch_unwind(|| {
            let (mut rng, mut world) = (Rng::new(seed), World::with_stack(seed));
            let (mut last, mut accepted) = (Step::Nothing, Vec::new());
            for _ in 0..STEPS_OF_A_SEED {
                let next = scene(&mut rng, last);
                last = next.0;
                accepted.extend(world.play(next).then_some(last));
            }
            accepted
        });
        match history {
            Ok(steps) => accepted.extend(steps),
            Err(_) => {
                eprintln!("seed {seed} has failed\n");
                failed.push(seed);
            }
        }
    }
    assert!(failed.is_empty(), "these seeds have failed: {failed:?}");
    assert!(
        !is_full || accepted == STEPS.into(),
        "only these were accepted: {accepted:?}"
    );
}

#[test]
fn an_undo_leaves_the_stack_whole_whenever_its_host_is_lost() {
    for ticks in 0..16 {
        let mut world = World::with_stack(0);
        for step in [
            Step::Wal,
            Step::Restore { is_whole: true },
            Step::WebVolume("media"),
        ] {
            assert!(world.play((step, Fault::None, 0)));
        }
        assert!(world.play((Step::Undo, Fault::LostHost(0), ticks)));
    }
}

#[test]
fn a_new_volume_follows_a_failover_once_its_host_is_back() {
    for ticks in 0..10 {
        let scene = (Step::WebVolume("media"), Fault::LostHost(0), ticks);
        assert!(World::with_stack(0).play(scene));
    }
}

#[test]
fn scaling_keeps_the_standbys_of_a_stack_whose_volumes_have_changed() {
    for change in [Step::Wal, Step::WebVolume(""), Step::WebVolume("media")] {
        let mut world = World::with_stack(0);
        for step in [change, Step::Scale] {
            assert!(world.play((step, Fault::None, 10)));
        }
    }
}
