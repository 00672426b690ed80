//! Which published ports and routes stay open for the tasks of an earlier spec.
//!
//! One that a later spec replaces stays as long as those tasks, because the replacement may never get a task. One that is
//! only removed closes at once, and so does one that would bypass the restrictions of its replacement or its target.

use crate::network::{Port, Protocol, PublishMode};
use crate::route::Route;
use crate::{Service, ServiceSpec, Task};

/// The ports and routes of an earlier spec for which the current spec has replacements.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Replaced<'a> {
    /// The ports, as that spec has them.
    pub ports: Vec<&'a Port>,
    /// The routes that a port replaces.
    pub routes: Vec<&'a Route>,
}

/// A way by which clients outside the swarm reach tasks.
#[derive(Clone, Copy)]
enum Way<'a> {
    Port(&'a Port),
    Route(&'a Route),
}

impl Way<'_> {
    fn target(self) -> (Protocol, u16) {
        match self {
            Way::Port(port) => (port.protocol, port.target),
            Way::Route(route) => (Protocol::Tcp, route.port),
        }
    }

    fn is_in(self, spec: &ServiceSpec) -> bool {
        match self {
            Way::Port(port) => ingress_ports(spec).any(|it| it.is_published_as(port)),
            Way::Route(route) => spec.routes.iter().any(|it| it.is_at(route)),
        }
    }

    fn is_restricted(self) -> bool {
        matches!(self, Way::Route(route) if route.has_login() || !route.allow.is_empty())
    }
}

fn ingress_ports(spec: &ServiceSpec) -> impl Iterator<Item = &Port> {
    let ports = spec.endpoint.iter().flat_map(|it| &it.ports);
    ports.filter(|it| it.mode == PublishMode::Ingress)
}

fn ways(spec: &ServiceSpec) -> impl Iterator<Item = Way<'_>> {
    let routes = spec.routes.iter().filter(|it| it.forwards());
    (ingress_ports(spec).map(Way::Port)).chain(routes.map(Way::Route))
}

/// A new way replaces the removed ones with its target. If the targets have changed too, the ways are only counted.
fn replaced<'a>(old: &'a ServiceSpec, new: &ServiceSpec) -> Replaced<'a> {
    let removed = Vec::from_iter(ways(old).filter(|it| !it.is_in(new)));
    let added = Vec::from_iter(ways(new).filter(|it| !it.is_in(old)));
    let has_heir = |way: &Way<'_>| added.iter().any(|it| it.target() == way.target());
    let without_heir = removed.iter().filter(|it| !has_heir(it)).count();
    let is_elsewhere = |way: &Way<'_>| ways(old).all(|it| it.target() != way.target());
    let elsewhere = Vec::from_iter(added.iter().copied().filter(is_elsewhere));
    let mut replaced = Replaced::default();
    for way in removed {
        let is_heir = |it: &Way<'_>| it.target() == way.target();
        let mut heirs = Vec::from_iter(added.iter().copied().filter(is_heir));
        if heirs.is_empty() && without_heir <= elsewhere.len() {
            let has_protocol = |it: &&Way<'_>| it.target().0 == way.target().0;
            heirs.extend(elsewhere.iter().filter(has_protocol));
        }
        let is_bypass = ways(new).any(|it| is_heir(&it) && it.is_restricted());
        if is_bypass || heirs.is_empty() || heirs.iter().any(|it| it.is_restricted()) {
            continue;
        }
        let has_port = heirs.iter().any(|it| matches!(it, Way::Port(_)));
        match way {
            Way::Port(port) => replaced.ports.push(port),
            Way::Route(route) => replaced.routes.extend(has_port.then_some(route)),
        }
    }
    replaced
}

impl Port {
    /// Whether both have the same number on the hosts. A port of which the spec leaves that open keeps its number as long
    /// as its name and its target stay.
    pub fn is_published_as(&self, other: &Port) -> bool {
        let is_same = match (self.published, other.published) {
            (0, _) | (_, 0) => self.name == other.name && self.target == other.target,
            (own, others) => own == others,
        };
        is_same && self.protocol == other.protocol && self.mode == other.mode
    }
}

impl Task {
    /// Whether `spec` has another endpoint than the task's own. A task without one is reached as its service says.
    pub fn has_other_endpoint(&self, spec: &ServiceSpec) -> bool {
        self.endpoint.is_some() && self.endpoint != spec.endpoint
    }

    /// Where its own spec takes the connections to a port of its service, if anywhere.
    pub fn target_of(&self, port: &Port) -> Option<u16> {
        let own = || {
            let ports = self.endpoint.iter().flat_map(|it| &it.ports);
            ports.filter(|it| it.protocol == port.protocol && it.mode == port.mode)
        };
        let same = own().find(|it| it.is_published_as(port));
        let found = same.or_else(|| own().find(|it| it.target == port.target));
        found.map(|it| it.target)
    }
}

impl Service {
    /// Whether it has this allocated port only for the tasks of an earlier spec.
    pub fn is_former_port(&self, port: &Port) -> bool {
        port.mode == PublishMode::Ingress && !Way::Port(port).is_in(self.serving_spec())
    }

    /// What stays open for this task. The last spec with the task's endpoint counts, since it has the newest restrictions.
    pub fn replaced_for(&self, task: &Task) -> Replaced<'_> {
        if !(task.is_wanted() && task.may_run() && task.has_other_endpoint(&self.spec)) {
            return Replaced::default();
        }
        let mut earlier = self.history.iter().rev();
        let own = earlier.find(|it| it.spec.endpoint == task.endpoint);
        own.map(|it| replaced(&it.spec, &self.spec))
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::EndpointSpec;

    /// Each word is `PUBLISHED:TARGET` or a route.
    fn spec(words: &str) -> ServiceSpec {
        let (routes, ports): (Vec<_>, Vec<_>) =
            words.split_whitespace().partition(|it| it.contains("//"));
        let port = |word: &str| {
            let (published, target) = word.split_once(':').unwrap();
            Port {
                name: String::new(),
                protocol: Protocol::Tcp,
                target: target.parse().unwrap(),
                published: published.parse().unwrap(),
                mode: PublishMode::Ingress,
                address: None,
            }
        };
        let route = |word| Route::parse("", word).unwrap();
        ServiceSpec {
            routes: routes.into_iter().map(route).collect(),
            endpoint: Some(EndpointSpec {
                mode: None,
                ports: ports.into_iter().map(port).collect(),
            }),
            ..ServiceSpec::default()
        }
    }

    #[test]
    fn only_what_has_an_unrestricted_replacement_stays() {
        #[rustfmt::skip]
        let cases = [
            ("81:1", "81:2", ""),
            ("81:1", "82:1", "81:1"),
            ("81:1", "82:2", "81:1"),
            ("0:1", "0:2", "0:1"),
            ("81:1", "", ""),
            ("81:1 89:9", "81:1", ""),
            ("81:1 89:9", "82:1", "81:1"),
            ("81:1 89:9", "82:2", ""),
            ("81:1 89:9", "81:1 http://a.b,port=1", ""),
            ("81:1", "http://a.b,port=1", "81:1"),
            ("81:1", "http://a.b,port=2", "81:1"),
            ("81:1", "http://a.b,port=1,auth=u", ""),
            ("81:1", "http://a.b,port=2,allow=192.0.2.0/24", ""),
            ("81:1 http://a.b,port=1", "http://a.b,port=1,auth=u 89:9", ""),
            ("81:1 http://a.b,port=2", "http://a.b,port=2,auth=u 89:9", "81:1"),
            ("http://a.b,port=1 http://c.d,port=1", "http://a.b,port=1,auth=u 89:9", ""),
            ("81:1", "http://a.b,redirect=http://c.d", ""),
            ("http://a.b,port=1,auth=u", "81:1", "http://a.b,port=1,auth=u"),
            ("http://a.b,port=1", "http://c.d,port=1", ""),
            ("http://a.b,port=1", "http://a.b,redirect=http://c.d 81:1", ""),
        ];
        for (old, new, expected) in cases {
            let (earlier, later, kept) = (spec(old), spec(new), spec(expected));
            let expected = Replaced {
                ports: ingress_ports(&kept).collect(),
                routes: kept.routes.iter().collect(),
            };
            assert_eq!(replaced(&earlier, &later), expected, "{old} to {new}");
        }
    }
}
