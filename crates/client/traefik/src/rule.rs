//! Expands a router's rule into alternatives with one host and one path each.

use crate::labels::ensure;
use crate::route::{is_host, is_path};

/// The maximum depth of parentheses and negations, which bounds the stack. Real rules have two levels.
const MAX_DEPTH: usize = 16;
/// The maximum alternatives of a rule, since each `&&` multiplies them.
const MAX_ALTERNATIVES: usize = crate::MAX_ROUTES;
/// Patterns that match every label of a host name. A wildcard would admit more than a narrower one.
const ANY_LABEL: [&str; 7] = [
    ".+",
    ".*",
    "[^.]+",
    "[a-z0-9-]+",
    "[a-zA-Z0-9-]+",
    "[A-Za-z0-9-]+",
    r"[\w-]+",
];
const MALFORMED: &str = "its rule cannot be read";
const TOO_LARGE: &str = "its rule is too large";

/// The requests that one alternative matches. An empty field matches all.
#[derive(Clone, Default)]
pub(crate) struct Alternative {
    pub(crate) host: String,
    pub(crate) prefix: String,
    pub(crate) clients: Vec<String>,
    /// Whether its wildcard also matches several labels.
    pub(crate) is_deep: bool,
    /// Why it matches fewer requests than the other fields say.
    pub(crate) problem: Option<String>,
}

impl Alternative {
    fn unknown(why: &str) -> Self {
        Alternative {
            problem: Some(why.into()),
            ..Alternative::default()
        }
    }

    fn and(&self, other: &Self) -> Self {
        let filled =
            |it: &Self| [it.host.len(), it.prefix.len(), it.clients.len()].map(|len| len > 0);
        let repeats = filled(self)
            .into_iter()
            .zip(filled(other))
            .any(|(a, b)| a && b);
        let repeated = repeats.then(|| "its rule joins two matchers of one kind with &&".into());
        Alternative {
            host: (&self.host).max(&other.host).clone(),
            prefix: (&self.prefix).max(&other.prefix).clone(),
            clients: (&self.clients).max(&other.clients).clone(),
            is_deep: self.is_deep || other.is_deep,
            problem: self.problem.clone().or(other.problem.clone()).or(repeated),
        }
    }
}

/// A rule that cannot be read may match anything.
pub(crate) fn parse(mut rule: &str) -> Vec<Alternative> {
    match any(&mut rule, 0) {
        Ok(found) if rule.trim().is_empty() => found,
        Ok(_) => vec![Alternative::unknown(MALFORMED)],
        Err(why) => vec![Alternative::unknown(&why)],
    }
}

fn take(rest: &mut &str, token: &str) -> bool {
    rest.trim_start()
        .strip_prefix(token)
        .map(|after| *rest = after)
        .is_some()
}

fn any(rest: &mut &str, depth: usize) -> Result<Vec<Alternative>, String> {
    let mut found: Vec<Alternative> = Vec::new();
    loop {
        let mut all = operand(rest, depth)?;
        while take(rest, "&&") {
            let next = operand(rest, depth)?;
            ensure(all.len() * next.len() <= MAX_ALTERNATIVES, TOO_LARGE)?;
            all = all
                .iter()
                .flat_map(|a| next.iter().map(|b| a.and(b)))
                .collect();
        }
        for new in all {
            let key = (&new.host, &new.prefix, &new.problem);
            match found
                .iter_mut()
                .find(|it| (&it.host, &it.prefix, &it.problem) == key)
            {
                Some(old) if old.clients.is_empty() || new.clients.is_empty() => {
                    old.clients.clear()
                }
                Some(old) => {
                    old.clients.extend(new.clients);
                    ensure(old.clients.len() <= MAX_ALTERNATIVES, TOO_LARGE)?;
                }
                None => found.push(new),
            }
            ensure(found.len() <= MAX_ALTERNATIVES, TOO_LARGE)?;
        }
        if !take(rest, "||") {
            return Ok(found);
        }
    }
}

fn operand(rest: &mut &str, depth: usize) -> Result<Vec<Alternative>, String> {
    ensure(depth < MAX_DEPTH, TOO_LARGE)?;
    if take(rest, "!") {
        operand(rest, depth + 1)?;
        return Ok(vec![Alternative::unknown("routes cannot negate a matcher")]);
    }
    let (name, after) = rest.split_once('(').ok_or(MALFORMED)?;
    let (name, mut found) = (name.trim(), Vec::new());
    ensure(name.bytes().all(|b| b.is_ascii_alphabetic()), MALFORMED)?;
    *rest = after;
    if name.is_empty() {
        found = any(rest, depth + 1)?;
    } else {
        while found.is_empty() || take(rest, ",") {
            let quote = ["`", "\""].into_iter().find(|it| take(rest, it));
            let (value, after) = rest.split_once(quote.ok_or(MALFORMED)?).ok_or(MALFORMED)?;
            found.push(matcher(name, value));
            *rest = after;
        }
    }
    ensure(take(rest, ")"), MALFORMED)?;
    Ok(found)
}

fn matcher(name: &str, value: &str) -> Alternative {
    let mut found = Alternative::default();
    // The values of other matchers, such as Header, may be secret.
    let unusual = Some(format!("a route cannot match {name}(`{value}`)"));
    match name.to_ascii_lowercase().as_str() {
        "host" | "hostheader" => {
            found.host = value.trim_end_matches('.').to_ascii_lowercase();
            found.problem = unusual.filter(|_| !is_host(&found.host) || value.contains('*'));
        }
        "hostregexp" => match wildcard(value) {
            Some((host, label)) => {
                (found.host, found.is_deep) = (host, matches!(label, ".+" | ".*"));
                found.problem = unusual.filter(|_| !ANY_LABEL.contains(&label));
            }
            None => found.problem = unusual,
        },
        kind @ ("path" | "pathprefix") if is_path(value.strip_suffix('/').unwrap_or(value)) => {
            found.prefix = value.into();
            found.problem = unusual.filter(|_| kind == "path");
        }
        "path" | "pathprefix" => found.problem = unusual,
        "clientip" => found.clients.push(value.into()),
        _ => found.problem = Some(format!("routes have no matcher {name}")),
    }
    found
}

/// Reads `{name:.+}.example.com` of Traefik 2 and `^.+\.example\.com$` of Traefik 3. Also returns the pattern of the label.
fn wildcard(pattern: &str) -> Option<(String, &str)> {
    let (label, domain) = match pattern.strip_prefix('{') {
        Some(rest) => {
            let (variable, domain) = rest.split_once("}.")?;
            (variable.split_once(':').map_or("[^.]+", |it| it.1), domain)
        }
        None => pattern.trim_matches(['^', '$']).split_once(r"\.")?,
    };
    let host = format!("*.{}", domain.replace(r"\.", ".").to_ascii_lowercase());
    (is_host(&host) && !label.contains('|')).then_some((host, label))
}
