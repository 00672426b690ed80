//! A route while it is put together. The checks repeat those of the daemon, on whose model a client does not depend.

use crate::labels::ensure;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The maximum bytes of a route's label, as the daemon accepts it.
const MAX_TEXT_BYTES: usize = 8 << 10;
/// The maximum bytes of a path or URL, as the daemon accepts it.
pub(crate) const MAX_URL_BYTES: usize = 1024;
/// The maximum bytes of a host name, as in DNS.
const MAX_HOST_BYTES: usize = 253;
/// The maximum bytes between the dots of a host name, as in DNS.
const MAX_LABEL_BYTES: usize = 63;
/// How many times the daemon accepts each repeatable option.
const MAX_REPEATS: [(&str, usize); 4] = [
    ("allow", 128),
    ("header", 32),
    ("auth-header", 32),
    ("redirect-exact", 32),
];

#[derive(Clone, Default)]
pub(crate) struct Route {
    /// The index of the service that gets the label.
    pub(crate) owner: usize,
    pub(crate) router: String,
    pub(crate) priority: i64,
    pub(crate) https: bool,
    /// Whether the router itself asks for TLS.
    pub(crate) tls: bool,
    /// Whether the router redirects plain requests to HTTPS.
    pub(crate) upgrades: bool,
    /// Empty for any host.
    pub(crate) host: String,
    /// As in the rule, perhaps with a final slash.
    pub(crate) prefix: String,
    /// A flag has an empty value.
    pub(crate) options: Vec<(&'static str, String)>,
    pub(crate) headers: BTreeMap<String, String>,
    /// Whether Traefik does something to requests that may restrict them, and the options do not.
    pub(crate) lacks_option: bool,
    /// Whether it must not be used as it is, for that or another reason.
    pub(crate) is_withheld: bool,
    pub(crate) steps: Vec<String>,
    pub(crate) missing: Vec<String>,
}

impl Route {
    /// Empty for the whole host.
    pub(crate) fn path(&self) -> &str {
        self.prefix.trim_end_matches('/')
    }

    pub(crate) fn url(&self) -> String {
        let scheme = if self.https { "https" } else { "http" };
        format!("{scheme}://{}{}", self.host, self.path())
    }

    pub(crate) fn has(&self, keys: &[&str]) -> bool {
        self.options.iter().any(|it| keys.contains(&it.0))
    }

    /// Adds an option that a route can have once.
    pub(crate) fn set(&mut self, key: &'static str, value: impl ToString) -> Result<(), String> {
        let option = (key, value.to_string());
        if !self.options.contains(&option) {
            ensure(!self.has(&[key]), &format!("a route has only one {key}"))?;
            self.options.push(option);
        }
        Ok(())
    }

    pub(crate) fn allow(&mut self, subnets: Vec<String>) -> Result<(), String> {
        // A client must be in each of Traefik's lists, but in only one `allow`.
        ensure(
            !self.has(&["allow"]),
            "a route has only one list of clients",
        )?;
        ensure(
            !subnets.is_empty() && subnets.iter().all(|it| is_subnet(it)),
            "its subnets cannot be read",
        )?;
        self.options
            .extend(subnets.into_iter().map(|it| ("allow", it)));
        Ok(())
    }

    /// Withholds the route because of the requests that it would match.
    pub(crate) fn withhold(&mut self, why: &str) {
        self.is_withheld = true;
        self.missing.push(format!("router {}: {why}", self.router));
    }

    /// Withholds the route if `what` could not be translated.
    pub(crate) fn require(&mut self, what: &str, translated: Result<(), String>) {
        if let Err(why) = translated {
            (self.lacks_option, self.is_withheld) = (true, true);
            self.missing.push(format!("{what}: {why}"));
        }
    }

    pub(crate) fn check_limits(&self) -> Result<(), String> {
        let fits = |(key, max): &(&str, usize)| {
            self.options.iter().filter(|it| it.0 == *key).count() <= *max
        };
        ensure(
            MAX_REPEATS.iter().all(fits) && self.fields().len() <= MAX_TEXT_BYTES,
            "it has too many options for a route",
        )
    }

    /// The value of the label, unless the daemon would refuse it.
    pub(crate) fn text(&self) -> Option<String> {
        let is_valid =
            is_host(&self.host) && self.has(&["port", "redirect"]) && self.check_limits().is_ok();
        is_valid.then(|| self.fields())
    }

    fn fields(&self) -> String {
        let options = self
            .options
            .iter()
            .map(|(key, value)| match value.is_empty() {
                true => key.to_string(),
                false => format!("{key}={value}"),
            });
        let quoted =
            [self.url()]
                .into_iter()
                .chain(options)
                .map(|it| match it.contains([',', '"']) {
                    true => format!("\"{}\"", it.replace('"', "\"\"")),
                    false => it,
                });
        Vec::from_iter(quoted).join(",")
    }
}

/// Whether the text has only letters, digits and these characters, and at least one.
pub(crate) fn is_made_of(text: &str, others: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

pub(crate) fn is_host(host: &str) -> bool {
    let is_label =
        |it: &str| is_made_of(it, "-") && it.len() <= MAX_LABEL_BYTES && it.trim_matches('-') == it;
    let last = host.rsplit('.').next().unwrap_or_default();
    host.len() <= MAX_HOST_BYTES
        && !last.bytes().all(|b| b.is_ascii_digit())
        && host
            .strip_prefix("*.")
            .unwrap_or(host)
            .split('.')
            .all(is_label)
}

/// Whether it is a plain path without a final slash. The root is empty.
pub(crate) fn is_path(path: &str) -> bool {
    let mut segments = path.split('/');
    path.len() <= MAX_URL_BYTES
        && segments.next() == Some("")
        && segments.all(|it| is_made_of(it, "-._~@") && it != "." && it != "..")
}

fn is_subnet(text: &str) -> bool {
    let (address, bits) = text.split_once('/').unwrap_or((text, "0"));
    address.parse().is_ok_and(|address: IpAddr| {
        let max = if address.is_ipv4() { 32 } else { 128 };
        (0..=max).any(|it| it.to_string() == bits)
    })
}
