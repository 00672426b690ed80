//! The order in which tasks leave a host that is being rebooted, and return to it.

use super::overlaps::{node_of, start_first, with};
use super::planned::{bind, stop_first};
use super::update::mark;
use super::world::World;
use model::reboot::{Host, Reboots, Run, Step};
use model::service::UpdateOrder;
use model::task::ReplaceReason::{Rebalance, Restart};
use model::{Change, ServiceSpec};
use notation::mounts::{HOST_LABEL, SHARED_HOST};

type Edit = fn(&mut ServiceSpec);

fn writes(spec: &mut ServiceSpec) {
    bind(spec, false);
}

fn writes_and_starts_first(spec: &mut ServiceSpec) {
    writes(spec);
    start_first(spec);
}

fn shares_a_host(spec: &mut ServiceSpec) {
    let labels = [
        ("com.docker.stack.namespace", "shop"),
        (HOST_LABEL, SHARED_HOST),
    ];
    (spec.labels).extend(labels.map(|it| (it.0.into(), it.1.into())));
}

impl World {
    fn reboot(&mut self, node: &str, step: Step) {
        self.invariants.drained_start_first = true;
        let (node, name) = (node.into(), node.into());
        let run = Run {
            queue: vec![Host { node, name }],
            step,
            ..Run::default()
        };
        self.commit(vec![Change::SetReboots(Box::new(Reboots {
            revision: 1,
            run: Some(run),
            ..Reboots::default()
        }))]);
    }
}

#[test]
fn a_reboot_gives_written_files_a_second_writer_only_if_the_service_allows_it() {
    let cases: [(bool, Edit, usize); 4] = [
        (true, |_| {}, 1),
        (true, writes, 0),
        (true, writes_and_starts_first, 1),
        (false, writes, 1),
    ];
    for (index, (is_reboot, edit, fewest)) in cases.into_iter().enumerate() {
        let mut world = with(1, edit);
        let node = node_of(world.live(1)).to_owned();
        if is_reboot {
            world.reboot(&node, Step::Draining);
        }
        world.watch();
        world.drain(&node, 0, UpdateOrder::StartFirst);
        assert_eq!(world.fewest_running, Some(fewest), "case {index}");
    }
}

#[test]
fn only_a_single_task_without_data_returns_from_a_reboot_start_first() {
    let cases: [(u64, Edit, _, _, usize); 6] = [
        (1, stop_first, Step::Rebalancing, Rebalance, 1),
        (2, stop_first, Step::Rebalancing, Rebalance, 1),
        (1, stop_first, Step::Resuming, Rebalance, 0),
        (1, stop_first, Step::Rebalancing, Restart, 0),
        (1, writes, Step::Rebalancing, Rebalance, 0),
        (1, shares_a_host, Step::Rebalancing, Rebalance, 0),
    ];
    for (index, (replicas, edit, step, reason, fewest)) in cases.into_iter().enumerate() {
        let mut world = with(replicas, edit);
        world.reboot("n3", step);
        world.watch();
        mark(&mut world, &[1], reason);
        assert_eq!(world.fewest_running, Some(fewest), "case {index}");
    }
}
