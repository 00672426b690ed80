//! Groups paths between hosts that have the same fault, so that one closed firewall is one finding, not one per host.

use std::collections::BTreeSet;

/// A set of paths, each a pair of host indexes: source and target.
#[derive(Clone, Debug, Default)]
pub(super) struct Paths {
    tried: BTreeSet<(usize, usize)>,
    bad: BTreeSet<(usize, usize)>,
}

/// Which paths have a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FaultScope {
    /// All probed paths, among more than two hosts.
    All,
    /// All probed paths to one host.
    To(usize),
    /// All probed paths from one host.
    From(usize),
    /// A single path.
    One(usize, usize),
}

impl Paths {
    pub(super) fn note(&mut self, from: usize, to: usize, good: bool) {
        self.tried.insert((from, to));
        if !good {
            self.bad.insert((from, to));
        }
    }

    /// The faults, starting with those that cover many paths.
    pub(super) fn faults(&self) -> Vec<FaultScope> {
        let hosts = self.tried.iter().flat_map(|(from, to)| [*from, *to]);
        let hosts: BTreeSet<usize> = hosts.collect();
        if hosts.len() > 2 && self.bad == self.tried {
            return vec![FaultScope::All];
        }
        let mut rest = self.bad.clone();
        let mut faults = Vec::new();
        for extent in hosts
            .iter()
            .flat_map(|h| [FaultScope::To(*h), FaultScope::From(*h)])
        {
            let is_part = |(from, to): &&(usize, usize)| match extent {
                FaultScope::To(host) => *to == host,
                FaultScope::From(host) => *from == host,
                FaultScope::All | FaultScope::One(..) => false,
            };
            let tried = self.tried.iter().filter(is_part).count();
            let bad = self.bad.iter().filter(is_part).count();
            // Skip paths that an earlier fault already covers.
            let is_news = rest.iter().any(|path| is_part(&path));
            if tried > 1 && bad == tried && is_news {
                rest.retain(|path| !is_part(&path));
                faults.push(extent);
            }
        }
        faults.extend(rest.into_iter().map(|(from, to)| FaultScope::One(from, to)));
        faults
    }

    /// The source hosts and the target hosts of a fault.
    pub(super) fn hosts(&self, extent: &FaultScope) -> (BTreeSet<usize>, BTreeSet<usize>) {
        let is_part = |(from, to): &&(usize, usize)| match extent {
            FaultScope::All => true,
            FaultScope::To(host) => to == host,
            FaultScope::From(host) => from == host,
            FaultScope::One(one, other) => (from, to) == (one, other),
        };
        self.bad.iter().filter(is_part).copied().unzip()
    }
}
