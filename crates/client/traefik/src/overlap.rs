//! Compares routes that match the same requests. Traefik chooses by priority, and Starling by host and path.

use crate::route::Route;

/// The options that refuse requests.
const RESTRICTIONS: [&str; 6] = ["allow", "auth", "forward-auth", "rate", "burst", "max-body"];

/// Removes needless routes, and withholds those that would get another router's requests.
pub(crate) fn resolve(routes: &mut Vec<Route>) {
    merge_schemes(routes);
    // A withheld route leaves its requests to wider ones, so the narrowest are decided first.
    routes.sort_by_key(|it| std::cmp::Reverse(precedence(it)));
    for at in 0..routes.len() {
        let route = &routes[at];
        if !route.is_withheld
            && let Some(why) = routes.iter().find_map(|other| conflict(route, other))
        {
            routes[at].withhold(&why);
        }
    }
    routes.retain(|it| it.https || !it.upgrades || !it.host.is_empty());
    routes.sort_by_cached_key(|it| (it.is_withheld, it.host.clone(), it.path().to_owned()));
    routes.dedup_by(|next, first| {
        let is_repeated = !next.is_withheld && is_same_url(next, first);
        if is_repeated {
            first.missing.append(&mut next.missing);
        }
        is_repeated
    });
}

/// An `https` route also redirects plain requests, so it replaces the router for those.
fn merge_schemes(routes: &mut Vec<Route>) {
    for at in (0..routes.len()).rev() {
        let plain = &routes[at];
        let replaces = |it: &Route| match plain.https {
            true => {
                plain.upgrades
                    && !plain.tls
                    && it.tls
                    && restrictions(plain).is_empty()
                    && !plain.lacks_option
            }
            false => it.https,
        };
        match routes
            .iter()
            .position(|it| is_same_url(it, plain) && replaces(it))
        {
            Some(secure) => {
                if !plain.upgrades {
                    let step = format!(
                        "check that the clients of {} follow a redirect to HTTPS",
                        plain.url()
                    );
                    routes[secure].steps.push(step);
                }
                routes.remove(at);
            }
            None if plain.upgrades && !plain.https => {
                routes[at].options.clear();
                routes[at].withhold(
                    "it only redirects to HTTPS, where no router has the same host and path",
                );
            }
            None => {}
        }
    }
}

fn is_same_url(a: &Route, b: &Route) -> bool {
    a.host == b.host && a.path() == b.path()
}

fn precedence(route: &Route) -> (bool, usize) {
    (!route.host.starts_with('*'), route.path().len())
}

fn restrictions(route: &Route) -> Vec<&(&'static str, String)> {
    route
        .options
        .iter()
        .filter(|it| RESTRICTIONS.contains(&it.0))
        .collect()
}

/// Why `route` would serve requests that Traefik treats differently, by giving them to `other`.
fn conflict(route: &Route, other: &Route) -> Option<String> {
    let covers = |a: &str, b: &str| {
        a.is_empty() || a == b || a.strip_prefix('*').is_some_and(|it| b.ends_with(it))
    };
    // Whether the other prefix begins with the path and a slash, or is the beginning of those.
    let path = route.path();
    let is_nested = || match other.prefix.strip_prefix(path) {
        Some(rest) => rest.is_empty() || rest.starts_with('/'),
        None => path.starts_with(&other.prefix),
    };
    let overlaps = (covers(&route.host, &other.host) || covers(&other.host, &route.host))
        && is_nested()
        && (other.https || !route.https);
    let is_alike =
        || route.owner == other.owner && route.options == other.options && !other.lacks_option;
    if !overlaps || is_alike() || other.priority < route.priority {
        return None;
    }
    let (url, name) = (route.url(), &other.router);
    if other.is_withheld || precedence(other) <= precedence(route) {
        return Some(format!(
            "{url} would also serve the requests of router {name}"
        ));
    }
    // Traefik's prefix /admin also protects /admin.php, but a route matches whole segments.
    let (ours, theirs) = (restrictions(route), restrictions(other));
    let is_partial = other.path().len() > route.path().len() && !other.prefix.ends_with('/');
    (is_partial && !theirs.is_empty() && ours != theirs).then(|| {
        format!(
            "{url} would also serve paths such as {}.php, which router {name} restricts",
            other.prefix
        )
    })
}
