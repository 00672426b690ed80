//! The middlewares that change a path or redirect. Regular expressions are recognized by their form, and never run.

use crate::labels::{ensure, list};
use crate::route::{MAX_URL_BYTES, Route, is_host, is_made_of, is_path};

const NOT_LITERAL: &str = "its expression is neither an exact path nor the route's whole prefix";
/// Clients ask for exact paths below this one, and follow redirects.
const WELL_KNOWN: &str = "/.well-known/";
/// The groups that stand for a host.
const ANY_HOST: [&str; 4] = ["(.*)", "(.+)", "([^/]+)", "([^/]*)"];

pub(crate) fn strip(route: &mut Route, prefixes: &str) -> Result<(), String> {
    let path = route.path().to_owned();
    let mut prefixes = list(prefixes).map(|it| it.trim_end_matches('/'));
    let Some(prefix) = prefixes.find(|it| path.starts_with(it) || it.starts_with(&path)) else {
        return Ok(());
    };
    rewrite(
        route,
        path.strip_prefix(prefix)
            .ok_or("a route strips only its own path")?,
    )
}

pub(crate) fn add(route: &mut Route, prefix: &str) -> Result<(), String> {
    let earlier = route
        .options
        .extract_if(.., |it| matches!(it.0, "strip" | "rewrite"))
        .next();
    let path = earlier.map_or(route.path().to_owned(), |it| it.1);
    rewrite(route, &format!("{}{path}", prefix.trim_end_matches('/')))
}

fn rewrite(route: &mut Route, path: &str) -> Result<(), String> {
    ensure(is_path(path), "the new prefix is not a plain path")?;
    match path {
        _ if path == route.path() => Ok(()),
        "" => route.set("strip", ""),
        _ => route.set("rewrite", path),
    }
}

pub(crate) fn replace(route: &mut Route, regex: &str, replacement: &str) -> Result<(), String> {
    let (regex, replacement) = normal(regex, replacement);
    if regex.starts_with(WELL_KNOWN) {
        return exact(route, &regex, &replacement);
    }
    let (old, new) = prefixes(&regex, &replacement, "$1").ok_or(NOT_LITERAL)?;
    ensure(old.trim_end_matches('/') == route.path(), NOT_LITERAL)?;
    ensure(
        old.ends_with('/') == new.ends_with('/') || new == "/",
        NOT_LITERAL,
    )?;
    note_start_page(route, &regex, "rewritten");
    rewrite(route, new.trim_end_matches('/'))
}

/// An expression that ends in `/(.+)` leaves out the path with nothing after that slash.
fn note_start_page(route: &mut Route, regex: &str, how: &str) {
    if regex.trim_end_matches('$').ends_with("/(.+)") {
        route.steps.push(format!(
            "check that {}/ itself may be {how} too, which Traefik's (.+) does not match",
            route.url()
        ));
    }
}

pub(crate) fn redirect(route: &mut Route, regex: &str, replacement: &str) -> Result<(), String> {
    let (regex, mut target) = normal(regex, replacement);
    if prefixes(&regex, &target, "$1") == Some(("http://", "https://")) {
        route.upgrades = true;
        return Ok(());
    }
    ensure(
        !route.host.starts_with('*'),
        "the route's host is a wildcard",
    )?;
    let (host, scheme) = (
        route.host.clone(),
        if route.https { "https://" } else { "http://" },
    );
    if let Some(path) = regex.strip_prefix("(.*)") {
        return exact(route, path, &target.replace("$1", ""));
    }
    let rest = regex
        .strip_prefix("https?://")
        .or(regex.strip_prefix(scheme));
    let (mut rest, mut group) = (rest.ok_or(NOT_LITERAL)?.to_owned(), "$1");
    if let Some(path) = ANY_HOST
        .iter()
        .find_map(|it| rest.strip_prefix(it)?.strip_prefix('/'))
    {
        (rest, target, group) = (format!("{host}/{path}"), target.replace("$1", &host), "$2");
    }
    let Some((old, new)) = prefixes(&rest, &target, group) else {
        return exact(route, rest.strip_prefix(&host).ok_or(NOT_LITERAL)?, &target);
    };
    let own = format!("{host}{}/", route.path());
    let Some(kept) = own.strip_prefix(old) else {
        // It may be meant for another host of the same router.
        return ensure(!old.starts_with(&own), NOT_LITERAL);
    };
    let url = format!("{new}{kept}");
    let url = url.strip_suffix('/').ok_or(NOT_LITERAL)?;
    ensure(
        is_url(url) && !url.trim_end_matches('/').eq_ignore_ascii_case(&route.url()),
        NOT_LITERAL,
    )?;
    ensure(
        !route.has(&["forward-auth", "redirect-exact"]),
        "a redirect cannot have the route's other options",
    )?;
    if kept.is_empty() {
        note_start_page(route, &rest, "redirected");
    }
    route.set("redirect", url)
}

/// Removes the differences between spellings. A dot is taken literally, as its authors mean it.
fn normal(regex: &str, replacement: &str) -> (String, String) {
    (
        regex
            .trim_start_matches('^')
            .replace(r"\.", ".")
            .replace(r"\/", "/")
            .replace("(?:", "("),
        replacement.replace("${1}", "$1").replace("${2}", "$2"),
    )
}

/// Reads `OLD(.*)` and `NEW$1`.
fn prefixes<'a>(regex: &'a str, replacement: &'a str, group: &str) -> Option<(&'a str, &'a str)> {
    let regex = regex.trim_end_matches('$');
    let old = regex.strip_suffix("(.*)").or(regex.strip_suffix("(.+)"))?;
    is_made_of(old, "/-._~:").then_some((old, replacement.strip_suffix(group)?))
}

/// Redirects the paths of an expression with one choice at most: `(a|b)`, or a final `/?`.
fn exact(route: &mut Route, regex: &str, target: &str) -> Result<(), String> {
    ensure(
        regex.ends_with('$') || regex.starts_with(WELL_KNOWN),
        NOT_LITERAL,
    )?;
    let is_plain = |it: &str| it.starts_with('/') && is_path(it.strip_suffix('/').unwrap_or(it));
    ensure(
        is_url(target) || is_plain(target),
        "its replacement is not a plain path or URL",
    )?;
    ensure(regex.len() <= MAX_URL_BYTES, NOT_LITERAL)?;
    let regex = regex.replace("/?$", "(/|)");
    let regex = regex.trim_end_matches('$');
    let (before, rest) = regex.split_once('(').unwrap_or((regex, ")"));
    let (choices, after) = rest.split_once(')').ok_or(NOT_LITERAL)?;
    let paths = choices.split('|').map(|it| format!("{before}{it}{after}"));
    for path in paths.filter(|it| !it.is_empty()) {
        ensure(is_plain(&path) && path != target, NOT_LITERAL)?;
        let key = format!("{path}:");
        let is_taken = route
            .options
            .iter()
            .any(|it| it.0 == "redirect-exact" && it.1.starts_with(&key));
        if !is_taken && format!("{path}/").starts_with(&format!("{}/", route.path())) {
            route.options.push(("redirect-exact", key + target));
        }
    }
    Ok(())
}

fn is_url(url: &str) -> bool {
    let rest = url
        .strip_prefix("https://")
        .or(url.strip_prefix("http://"))
        .unwrap_or_default();
    url.len() <= MAX_URL_BYTES
        && is_made_of(rest, "/-._~:%")
        && rest.split(['/', ':']).next().is_some_and(is_host)
}
