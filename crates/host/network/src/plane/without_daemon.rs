//! The tasks' resolvers while no daemon runs. They answer from the last facts, which the kernel's rules follow too.

use super::container::Container;
use super::planner::{self, Planner};
use super::record::{self, Record};
use super::view::Views;
use super::work::NAMESERVERS;
use super::{PlaneError, parts};
use crate::dns::{SocketStore, Upstreams};
use crate::kernel::{Namespace, sysctl};
use model::network::Facts;
use std::os::fd::OwnedFd;
use std::path::Path;

/// Serves the `kept` sockets for ever. `dir` is that of the last daemon's [`super::Settings`], and is only read.
pub async fn resolve_without_daemon(dir: &Path, mut facts: Facts, kept: Vec<(String, OwnedFd)>) {
    if !sysctl::has_v6() {
        facts.put.iter_mut().for_each(planner::without_v6);
    }
    // Names are the same on every node.
    let mut planner = Planner::new("".into());
    planner.learn(facts);
    let (mut views, host) = (Views::default(), Upstreams::of_file(NAMESERVERS.into()));
    let mut resolvers = Vec::new();
    for (task, sockets) in SocketStore::left(kept) {
        let start = || {
            let path = record::namespace_path(dir, &task);
            let Some((record, namespace)) = Record::beside(&path).zip(Namespace::open(&path)?)
            else {
                return Ok(None);
            };
            let container = Container::adopt(record, namespace, None);
            let view = views.of(planner.plan(), container.networks().cloned().collect());
            let names = parts::Names::start(sockets, &view.zone, container.upstreams(&host))?;
            Ok::<_, PlaneError>(Some(names))
        };
        match start() {
            Ok(names) => resolvers.extend(names),
            Err(error) => eprintln!("task {task} resolves no names until a daemon runs: {error}"),
        }
    }
    std::future::pending().await
}
