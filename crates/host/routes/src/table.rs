//! Finds the route of a request.

use crate::host;
use crate::path::{self, Readings};
use std::collections::BTreeMap;

/// Each host's paths and values, with the longest path first.
type Hosts<T> = BTreeMap<String, Vec<(String, T)>>;

/// Values by host and path.
pub struct Table<T> {
    exact: Hosts<T>,
    /// The values of wildcard hosts, by what follows `*.`.
    wildcards: Hosts<T>,
}

/// Why a request has no route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Miss {
    /// No route matches.
    Unknown,
    /// The path has a plain dot segment, or a task could read it as one outside of its route.
    Ambiguous,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Table {
            exact: BTreeMap::new(),
            wildcards: BTreeMap::new(),
        }
    }
}

impl<T> Table<T> {
    /// Adds a value. While a route passes from one service to another both may be present, and the newer one wins.
    pub fn insert(&mut self, host: &str, path: &str, value: T) {
        let (hosts, name) = self.hosts_of(host);
        let paths = hosts.entry(name.into()).or_default();
        let at = paths.partition_point(|(other, _)| other.len() > path.len());
        paths.insert(at, (path.into(), value));
    }

    /// Removes the values of `host` that `selects` accepts.
    pub fn remove(&mut self, host: &str, selects: impl Fn(&T) -> bool) {
        let (hosts, name) = self.hosts_of(host);
        if let Some(paths) = hosts.get_mut(name) {
            paths.retain(|(_, value)| !selects(value));
            if paths.is_empty() {
                hosts.remove(name);
            }
        }
    }

    fn hosts_of<'a>(&mut self, host: &'a str) -> (&mut Hosts<T>, &'a str) {
        match host.strip_prefix("*.") {
            Some(parent) => (&mut self.wildcards, parent),
            None => (&mut self.exact, host),
        }
    }

    /// The values that name exactly `host`.
    pub fn exact(&self, host: &str) -> impl Iterator<Item = &T> {
        self.exact
            .get(host)
            .into_iter()
            .flatten()
            .map(|(_, value)| value)
    }

    /// The values of the wildcard that matches `host`.
    pub fn wildcard(&self, host: &str) -> impl Iterator<Item = &T> {
        self.wildcard_paths(host)
            .into_iter()
            .flatten()
            .map(|(_, value)| value)
    }

    fn wildcard_paths(&self, host: &str) -> Option<&Vec<(String, T)>> {
        self.wildcards.get(host::parent(host)?)
    }

    /// The value with the longest matching path among those of `host`, or else among those of its wildcard.
    ///
    /// # Errors
    /// Fails unless all readings of `path` have the same value. Many frameworks ignore case, so a path that differs only
    /// in case from that of a value which `is_restricted` fails too.
    pub fn find(&self, host: &str, path: &str, is_restricted: fn(&T) -> bool) -> Result<&T, Miss> {
        let readings = (!path::is_plain(path)).then(|| Readings::of(path));
        if !path.starts_with('/') || (readings.is_some() && path::has_dot_segment(path)) {
            return Err(Miss::Ambiguous);
        }
        // Prefixes are tried from the longest. Unless a reading of the path climbs out of the prefix that matches it as
        // written, only a prefix that is tried earlier could match that reading instead.
        let search = |paths| {
            let paths: &Vec<(String, T)> = paths;
            paths.iter().find_map(|(prefix, value)| {
                if path::below(prefix, path).is_some() {
                    let may_leave = readings.as_ref().is_some_and(|it| it.may_leave(prefix));
                    return Some(if may_leave {
                        Err(Miss::Ambiguous)
                    } else {
                        Ok(value)
                    });
                }
                let is_ambiguous = match &readings {
                    Some(readings) => readings.may_be_below(prefix, is_restricted(value)),
                    None => path::is_below_in_any_case(prefix, path) && is_restricted(value),
                };
                is_ambiguous.then_some(Err(Miss::Ambiguous))
            })
        };
        let found = self.exact.get(host).and_then(search);
        found
            .or_else(|| search(self.wildcard_paths(host)?))
            .unwrap_or(Err(Miss::Unknown))
    }
}
