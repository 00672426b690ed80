//! Routes that Traefik's labels still ask for, and that can no longer be translated.

use std::collections::BTreeSet;

use super::Loss;
use crate::routes;
use crate::stack::Stack;
use crate::stack::protect::{Work, traefik_routes};

pub(super) fn compare(work: &Work<'_>, stack: &Stack) -> Vec<Loss> {
    if work.options.traefik_routes != Some(true) {
        return Vec::new();
    }
    let translations = traefik_routes::translate(stack, work.project, work.facts);
    let withheld = translations.values().flat_map(|it| &it.withheld);
    let mut lacking = BTreeSet::from_iter(withheld.map(|it| routes::key(it)));
    for (_, text) in stack.services.iter().flat_map(|it| routes::of(&it.labels)) {
        lacking.remove(&routes::key(text));
    }
    let deployed = work.facts.deployed.iter();
    let served = deployed.flat_map(|it| traefik_routes::added(&it.spec));
    let lost = served.map(|it| routes::key(it.1));
    Vec::from_iter(lost.filter(|it| lacking.contains(it)).map(|key| Loss {
        what: format!("{key} would lose its route, because its labels can no longer be translated"),
        remedies: vec!["write its route below deploy.labels".into()],
        names: vec![key],
        ..Loss::default()
    }))
}
