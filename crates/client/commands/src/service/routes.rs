//! `--route`, `--route-add` and `--route-rm`, which write the labels of routes.

use api_types::StringMap;
use api_types::routing::{ROUTE_LABEL, route_name};
use client::{Error, Result};
use compose::routes;

/// The value of `--route` or `--route-add`.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct RouteFlag {
    /// The label that its option `name` asks for.
    label: Option<String>,
    /// The text without that option.
    text: String,
}

/// Checks only what the label cannot express. The daemon checks the rest.
pub(super) fn parse(text: &str) -> std::result::Result<RouteFlag, String> {
    let fields = routes::fields(text).into_iter();
    let (names, rest): (Vec<_>, Vec<_>) =
        fields.partition(|it| routes::option(it, "name").is_some());
    if !rest.first().is_some_and(|url| url.contains("://")) {
        return Err("begin with a URL, as in https://shop.example.com,port=8000".to_owned());
    }
    let mut names = names
        .into_iter()
        .filter_map(|it| routes::option(it, "name"));
    let label = match (names.next(), names.next()) {
        (None, _) => None,
        (Some(""), _) | (_, Some(_)) => return Err("give one name, as in name=api".to_owned()),
        (Some(name), None) => Some(format!("{ROUTE_LABEL}.{name}")),
    };
    let text = rest.join(",");
    Ok(RouteFlag { label, text })
}

/// The label of the route with the host and path of `text`.
fn label_of(labels: &StringMap, text: &str) -> Option<String> {
    let key = routes::key(text);
    let found = routes::of(labels).find(|it| routes::key(it.1) == key);
    found.map(|it| it.0.clone())
}

/// Adds routes. Each replaces the one with its host and path, and the one with its name. `flag` is for errors.
pub(super) fn add(labels: &mut StringMap, added: &[RouteFlag], flag: &str) -> Result<()> {
    let mut seen = std::collections::BTreeSet::new();
    let identities = added.iter().flat_map(|it| {
        let key = routes::key(&it.text);
        it.label.clone().into_iter().chain([key])
    });
    for identity in identities {
        if let Some(twice) = seen.replace(identity) {
            return Err(Error::usage(format!("{flag}: {twice} is given twice")));
        }
    }
    // Those with a name come first, so that no number takes a label that is asked for.
    let (named, unnamed): (Vec<_>, Vec<_>) = added.iter().partition(|it| it.label.is_some());
    for route in named.into_iter().chain(unnamed) {
        let old = label_of(labels, &route.text);
        if let Some(old) = &old {
            labels.remove(old);
        }
        let label = route.label.clone().or(old).unwrap_or_else(|| {
            let (mut label, mut number) = (ROUTE_LABEL.to_owned(), 1);
            while labels.contains_key(&label) {
                number += 1;
                label = format!("{ROUTE_LABEL}.{number}");
            }
            label
        });
        labels.insert(label, route.text.clone());
    }
    Ok(())
}

/// Removes routes, each by its name or its URL.
pub(super) fn remove(labels: &mut StringMap, removed: &[String]) -> Result<()> {
    for wanted in removed {
        let is_named =
            |key: &&String| !wanted.is_empty() && route_name(key) == Some(wanted.as_str());
        let named = labels.keys().find(is_named).cloned();
        let Some(label) = named.or_else(|| label_of(labels, wanted)) else {
            return Err(Error::usage(format!(
                "--route-rm: the service has no route with the URL or name {wanted:?}: see 'starling service inspect --pretty'"
            )));
        };
        labels.remove(&label);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(labels: &mut StringMap, texts: &[&str]) -> Result<Vec<String>> {
        let flags = Vec::from_iter(texts.iter().map(|it| parse(it).unwrap()));
        add(labels, &flags, "--route")?;
        let shown = |(key, text): (&String, _)| format!("{}={text}", route_name(key).unwrap());
        Ok(labels.iter().map(shown).collect())
    }

    #[test]
    fn routes_are_numbered_named_replaced_and_removed() {
        let labels = &mut StringMap::new();
        let first = ["http://a,port=1", "http://b", "http://c,name=2,log"];
        assert_eq!(
            added(labels, &first).unwrap(),
            ["=http://a,port=1", "2=http://c,log", "3=http://b"]
        );
        assert_eq!(
            added(labels, &["https://A/,port=2", "http://b,name=api"]).unwrap(),
            ["=https://A/,port=2", "2=http://c,log", "api=http://b"]
        );
        remove(labels, &["api".into(), "https://a".into()]).unwrap();
        assert_eq!(Vec::from_iter(labels.keys()), ["starling.route.2"]);
        for missing in ["api", "", "http://c/x"] {
            assert!(remove(labels, &[missing.into()]).is_err(), "{missing}");
        }
    }

    #[test]
    fn mistakes_are_refused() {
        for text in [
            "",
            "a.example",
            "name=a",
            "http://a,name=",
            "http://a,name=b,name=c",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
        for twice in [
            ["http://a", "https://a/"],
            ["http://a,name=x", "http://b,name=x"],
        ] {
            let why = added(&mut StringMap::new(), &twice).unwrap_err();
            assert!(why.to_string().ends_with("is given twice"), "{why}");
        }
    }
}
