//! Resolves a service's names to the task itself if that task's health probe asks, so that the probe does not test the
//! other tasks. The task's other processes get the usual answer, because they may join a cluster by that name.

use super::{KnownFacts, Networks, lock};
use executor::Tasks;
use futures_util::future::BoxFuture;
use model::network::{Fact, FactKey};
use network::dns::{Exceptions, Query};
use nix::unistd::{Pid, getsid};
use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

struct Probes {
    known: Arc<Mutex<KnownFacts>>,
    tasks: Tasks,
}

impl Networks {
    pub(crate) fn lead_probes_to_their_tasks(&self, tasks: Tasks) {
        let known = Arc::clone(&self.known);
        self.plane.except(Box::new(Probes { known, tasks }));
    }
}

impl Exceptions for Probes {
    fn addresses<'a>(&'a self, query: Query<'a>) -> BoxFuture<'a, Option<Vec<IpAddr>>> {
        Box::pin(async move {
            let own = own_addresses(&lock(&self.known), query)?;
            let probe = Pid::from_raw(self.tasks.running_probe(query.task).await?);
            let (port, is_tcp) = (query.source_port, query.is_tcp);
            let has_asked = isolation::plain::spawn_blocking(move || has_port(probe, port, is_tcp));
            has_asked.await.ok()?.then_some(own)
        })
    }
}

/// The task's addresses on the network on which its service has the name.
fn own_addresses(known: &KnownFacts, query: Query<'_>) -> Option<Vec<IpAddr>> {
    known.memberships(query.task).find_map(|member| {
        let key = FactKey::Service(member.network.clone(), member.service.clone());
        let Fact::Service(service) = known.facts.get(&key)? else {
            return None;
        };
        let network = format!(".{}", known.name(&member.network)?).to_lowercase();
        let asked = [Some(query.name), query.name.strip_suffix(&network)];
        let is_asked = |name: &String| {
            asked
                .iter()
                .flatten()
                .any(|it| it.eq_ignore_ascii_case(name))
        };
        (service.names.iter().any(is_asked)).then(|| member.addresses.clone())
    })
}

/// Whether a process of this session has a socket with this local port. Processes that end meanwhile ask nothing.
fn has_port(session: Pid, port: u16, is_tcp: bool) -> bool {
    let tables = if is_tcp {
        ["tcp", "tcp6"]
    } else {
        ["udp", "udp6"]
    };
    let tables = tables.map(|it| fs::read_to_string(format!("/proc/{session}/net/{it}")));
    let lines = tables.iter().flatten().flat_map(|it| it.lines());
    let sockets = BTreeSet::from_iter(lines.filter_map(|line| {
        // The second field is the local end, and the tenth the inode.
        let mut fields = line.split_whitespace();
        let own = u16::from_str_radix(fields.nth(1)?.rsplit(':').next()?, 16).ok()?;
        let inode = fields.nth(7).filter(|_| own == port)?;
        Some(format!("socket:[{inode}]"))
    }));
    let entries = |path: String| fs::read_dir(path).into_iter().flatten().flatten();
    let pids = entries("/proc".into()).filter_map(|it| it.file_name().to_str()?.parse().ok());
    pids.filter(|pid| getsid(Some(Pid::from_raw(*pid))) == Ok(session))
        .flat_map(|pid| entries(format!("/proc/{pid}/fd")))
        .filter_map(|descriptor| fs::read_link(descriptor.path()).ok())
        .any(|target| target.to_str().is_some_and(|it| sockets.contains(it)))
}
