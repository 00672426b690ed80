//! What hosts use, and the history of volumes.

use super::{id, text, texts, time};
use model::usage::*;
use model::volume::relocation::*;
use proptest::collection::{btree_map, vec};
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;
use std::sync::Arc;
use std::time::Duration;

fn duration() -> impl Strategy<Value = Duration> {
    any::<u64>().prop_map(Duration::from_nanos)
}

fn cause() -> impl Strategy<Value = Cause> {
    use Cause::*;
    select(vec![
        Request, Reboot, Undo, FullDisk, Shutdown, DaemonAway, Silent, Broken, Drain, Stack,
    ])
}

pub fn weights() -> BoxedStrategy<Weights> {
    let maps = (
        btree_map(id(), any::<u64>(), 0..3),
        btree_map(id(), any::<u64>(), 0..3),
    );
    maps.prop_map(|(services, capacities)| Weights {
        services,
        capacities,
    })
    .boxed()
}

pub fn node_usage() -> BoxedStrategy<NodeUsage> {
    let service = (id(), any::<[u64; 2]>()).prop_map(|(service, [tasks, bytes])| ServiceUsage {
        service,
        tasks,
        bytes,
    });
    let largest = (text(), any::<u64>()).prop_map(|(name, bytes)| ContainerUsage { name, bytes });
    let kill = (text(), duration()).prop_map(|(name, age)| Kill { name, age });
    let parts = (
        id(),
        any::<[u64; 6]>(),
        vec(service, 0..2),
        vec(largest, 0..2),
        of(kill),
    );
    let usage = parts.prop_map(|(node, sizes, services, largest, kill)| {
        let [
            load,
            memory_total,
            memory_available,
            swap_free,
            disk_total,
            disk_available,
        ] = sizes;
        let usage = HostUsage {
            memory_total,
            memory_available,
            swap_free,
            disk_total,
            disk_available,
            services,
            largest,
            kill,
        };
        NodeUsage { node, usage, load }
    });
    usage.boxed()
}

pub fn failover_cause() -> BoxedStrategy<FailoverCause> {
    let parts = (id(), cause(), text(), of(time()));
    parts
        .prop_map(|(id, cause, error, stopped_at)| FailoverCause {
            id,
            cause,
            error,
            stopped_at,
        })
        .boxed()
}

pub fn relocations() -> BoxedStrategy<Vec<Arc<Relocation>>> {
    let parts = (
        failover_cause(),
        [text(), text(), text(), text()],
        time(),
        any::<[bool; 2]>(),
        of(duration()),
        duration(),
    );
    let one = parts.prop_map(
        |(why, [volume, stack, from, to], at, [is_failover, has_all_writes], pause, age)| {
            let FailoverCause {
                id,
                cause,
                error,
                stopped_at,
            } = why;
            Arc::new(Relocation {
                id,
                volume,
                stack,
                at,
                from,
                to,
                is_failover,
                cause,
                error,
                stopped_at,
                pause,
                age,
                has_all_writes,
            })
        },
    );
    vec(one, 0..3).boxed()
}

pub fn suggested_move() -> BoxedStrategy<SuggestedMove> {
    (texts(), id(), id())
        .prop_map(|(volumes, from, to)| SuggestedMove { volumes, from, to })
        .boxed()
}
