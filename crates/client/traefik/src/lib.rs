//! Translates the labels of Traefik 2 and 3 into `starling.route` labels, and names what has no equivalent.
//!
//! A route must never be more open than the labels. Whatever is not known to be harmless therefore makes it incomplete,
//! and an incomplete route is printed only as a comment.
#![forbid(unsafe_code)]

mod headers;
mod labels;
mod middleware;
mod overlap;
mod paths;
mod route;
mod router;
mod rule;
#[cfg(test)]
mod tests;

pub use labels::{add_port, has_router, network};

use std::collections::{BTreeMap, BTreeSet};

const ROUTE_LABEL: &str = "starling.route";
const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The maximum routes of a service, as the daemon accepts them.
const MAX_ROUTES: usize = 256;
/// The maximum routes of all services together, since each is compared with all others.
const MAX_ALL_ROUTES: usize = 4096;
/// The maximum bytes of labels that are read for them, since each route reads its middlewares again.
const MAX_READ_BYTES: usize = 16 << 20;

/// A service of a swarm or of a stack file.
#[derive(Debug)]
pub struct Service<'a> {
    /// Its full name, such as `shop_web`.
    pub name: &'a str,
    /// The service's own labels, one of which names its stack.
    pub labels: &'a BTreeMap<String, String>,
    /// Its other names on its networks.
    pub aliases: Vec<&'a String>,
}

impl Service<'_> {
    /// Whether it has labels that Traefik reads, and no route yet.
    pub fn needs_translation(&self) -> bool {
        let mut rests = self
            .labels
            .keys()
            .filter_map(|it| it.strip_prefix(ROUTE_LABEL));
        !rests.any(|it| it.is_empty() || it.starts_with('.')) && !labels::of(self.labels).is_empty()
    }

    fn stack(&self) -> Option<&String> {
        self.labels.get(STACK_LABEL)
    }
}

/// What replaces the Traefik labels of one service.
#[derive(Debug, Default, PartialEq)]
pub struct Translation {
    /// The keys and values of the labels to add.
    pub routes: Vec<(String, String)>,
    /// Labels that could admit more than Traefik does.
    pub incomplete: Vec<(String, String)>,
    /// The URLs that the labels ask for, and that get no route. Some of them lack even an incomplete one.
    pub withheld: BTreeSet<String>,
    /// What the user has to do besides.
    pub steps: BTreeSet<String>,
    /// What has no equivalent, with the reason.
    pub missing: BTreeSet<String>,
}

impl Translation {
    /// A heading, and lines for `deploy.labels` in a Compose file that begin with `indent`. There is no final newline.
    pub fn text(&self, indent: &str) -> String {
        let mut lines = Vec::from_iter(self.routes.iter().map(yaml));
        lines.extend(
            self.incomplete
                .iter()
                .map(|it| format!("# INCOMPLETE: {}", yaml(it))),
        );
        lines.extend(
            self.missing
                .iter()
                .map(|it| format!("# No equivalent: {it}")),
        );
        lines.extend(self.steps.iter().map(|it| format!("# To do: {it}")));
        let mut text =
            String::from("its Traefik labels as routes, without Traefik's own configuration:");
        for line in lines {
            // A line break in a label must not end a comment.
            let line = line.replace(|c| !matches!(c, ' '..='~'), "?");
            text += &format!("\n{indent}{line}");
        }
        text
    }
}

fn yaml((key, value): &(String, String)) -> String {
    let value = value.replace('$', "$$");
    match value.contains(' ') || value.ends_with(':') {
        true => format!("{key}: '{}'", value.replace('\'', "''")),
        false => format!("{key}: {value}"),
    }
}

/// Translates the services that need it, by name. Pass the others too, since their labels may define middlewares.
pub fn translate<'a>(services: &[Service<'a>]) -> BTreeMap<&'a str, Translation> {
    translate_with_suffix(services, "")
}

/// Like [`translate`], with `secret_suffix` after the name of each secret for `basicAuth`.
pub fn translate_with_suffix<'a>(
    services: &[Service<'a>],
    secret_suffix: &str,
) -> BTreeMap<&'a str, Translation> {
    let mut all = Vec::from_iter(services.iter().map(|_| Translation::default()));
    let mut definitions = labels::Definitions::read(services, &mut all);
    definitions.secret_suffix = secret_suffix;
    // Any router may restrict another's requests, so a part of them cannot be translated.
    let mut routes = router::routes(&definitions).unwrap_or_else(|| {
        let why = format!("the labels make more than {MAX_ALL_ROUTES} routes, or are too large to translate: use wildcards");
        all.iter_mut().for_each(|it| it.missing.extend([why.clone()]));
        Vec::new()
    });
    overlap::resolve(&mut routes);
    for route in routes {
        let found = &mut all[route.owner];
        let number = found.routes.len() + found.incomplete.len() + 1;
        let key = match number {
            1 => ROUTE_LABEL.into(),
            _ => format!("{ROUTE_LABEL}.{number}"),
        };
        if !route.host.is_empty() && (route.is_withheld || number > MAX_ROUTES) {
            found.withheld.insert(route.url());
        }
        match route.text() {
            Some(_) if number > MAX_ROUTES => found
                .missing
                .extend([format!("more than {MAX_ROUTES} routes: use a wildcard")]),
            Some(text) if route.is_withheld => found.incomplete.push((key, text)),
            Some(text) => found.routes.push((key, text)),
            None => {}
        }
        found.steps.extend(route.steps);
        found.missing.extend(route.missing);
    }
    let named = services.iter().zip(all);
    named
        .filter(|(service, found)| service.needs_translation() && *found != Translation::default())
        .map(|(service, found)| (service.name, found))
        .collect()
}
