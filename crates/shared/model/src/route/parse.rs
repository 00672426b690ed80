//! Reads routes from labels: `URL[,option...]`. A field that contains a comma is quoted, as in `--mount`.

use super::{ROUTE_LABEL, Route, RouteSecret};
use crate::Labels;
use crate::validate::{self, Invalid};
use ipnet::IpNet;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The maximum bytes of a label's value. It fits a long content security policy beside the other options.
const MAX_TEXT_BYTES: usize = 8 << 10;
const OPTIONS: &str = "port, protocol, redirect, redirect-exact, strip, rewrite, sticky, hsts, compress, log, allow, auth, \
    forward-auth, auth-header, max-body, rate, burst, cert, issuer, header, canary, ready and ready-timeout";
const REPEATABLE: [&str; 4] = ["allow", "header", "auth-header", "redirect-exact"];

/// Whether the label with this key sets a route.
pub fn is_route_label(key: &str) -> bool {
    key.strip_prefix(ROUTE_LABEL)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// The routes that the labels of a service set, in the order of their names.
///
/// # Errors
/// Fails with a message that names the label.
pub fn of_labels(labels: &Labels) -> Result<Vec<Route>, Invalid> {
    let mut routes = Vec::new();
    for (key, text) in labels.iter().filter(|(key, _)| is_route_label(key)) {
        let name = match &key[ROUTE_LABEL.len()..] {
            "" => "",
            "." => return validate::invalid(format!("the label {key} needs a name after the dot")),
            dotted => &dotted[1..],
        };
        routes.push(Route::parse(name, text)?);
    }
    validate::routes(&routes)?;
    Ok(routes)
}

impl Route {
    /// Parses and validates the value of a label. `name` is as in [`Route::name`].
    ///
    /// # Errors
    /// Fails with a message that names the label.
    pub fn parse(name: &str, text: &str) -> Result<Route, Invalid> {
        let mut route = Route {
            name: name.into(),
            ..Route::default()
        };
        read(&mut route, text).map_err(|why| validate::invalid_route(&route, &why))?;
        validate::route(&route)?;
        Ok(route)
    }

    /// The value of a label that sets this route.
    pub fn text(&self) -> String {
        let flags = [
            ("protocol=h2c", self.h2c),
            ("protocol=https", self.tls),
            ("strip", self.strip),
            ("sticky", self.sticky),
            ("hsts", self.hsts),
            ("compress", self.compress),
            ("log", self.log),
            ("issuer=internal", self.internal),
        ];
        let action = match &self.redirect {
            Some(url) => format!("redirect={url}"),
            None => format!("port={}", self.port),
        };
        let mut all = vec![self.url(), action];
        let set = flags.into_iter().filter(|(_, is_set)| *is_set);
        all.extend(set.map(|(option, _)| option.into()));
        all.extend(self.allow.iter().map(|it| format!("allow={it}")));
        all.extend(self.auth.iter().map(|it| format!("auth={}", it.name)));
        all.extend(self.cert.iter().map(|it| format!("cert={}", it.name)));
        all.extend((self.headers.iter()).map(|(name, value)| format!("header={name}:{value}")));
        all.extend(self.canary.map(|it| format!("canary={it}%")));
        all.extend(self.ready.iter().map(|it| format!("ready={it}")));
        all.extend(self.ready_seconds.map(|it| format!("ready-timeout={it}s")));
        all.extend(self.rewrite.iter().map(|it| format!("rewrite={it}")));
        all.extend(
            self.exact_redirects
                .iter()
                .map(|(from, to)| format!("redirect-exact={from}:{to}")),
        );
        all.extend(self.max_body.map(|it| format!("max-body={it}")));
        if let Some(rate) = self.rate {
            all.push(format!("rate={rate}"));
            all.extend(rate.burst.map(|it| format!("burst={it}")));
        }
        if let Some(server) = &self.forward_auth {
            all.push(format!("forward-auth={server}"));
            all.extend(server.headers.iter().map(|it| format!("auth-header={it}")));
        }
        let quoted = all
            .into_iter()
            .map(|field| match field.contains([',', '"']) {
                true => format!("\"{}\"", field.replace('"', "\"\"")),
                false => field,
            });
        Vec::from_iter(quoted).join(",")
    }
}

fn read(route: &mut Route, text: &str) -> Result<(), String> {
    if text.len() > MAX_TEXT_BYTES {
        return Err(format!("it may have at most {MAX_TEXT_BYTES} bytes"));
    }
    let fields = fields(text)?;
    let mut fields = fields.iter().map(|field| field.trim());
    read_url(route, fields.next().unwrap_or_default())?;
    let mut seen = BTreeSet::new();
    for field in fields {
        let (key, value) = match field.split_once('=') {
            Some((key, value)) => (key, Some(value)),
            None => (field, None),
        };
        let key = key.to_ascii_lowercase();
        read_option(route, &key, value)?;
        if !REPEATABLE.contains(&key.as_str()) && !seen.insert(key.clone()) {
            return Err(format!("the option {key} is given twice"));
        }
    }
    Ok(())
}

/// Splits one line of CSV.
fn fields(text: &str) -> Result<Vec<String>, String> {
    let misplaced = || {
        r#"a quote is misplaced: quote a whole option, as in "header=Vary:a,b", and double the quotes inside it"#
            .to_owned()
    };
    let (mut fields, mut rest) = (Vec::new(), text);
    loop {
        let mut field = String::new();
        rest = rest.trim_start();
        if rest.starts_with('"') {
            while let Some(quoted) = rest.strip_prefix('"') {
                let (part, after) = quoted.split_once('"').ok_or_else(misplaced)?;
                field.push_str(part);
                field.extend(after.starts_with('"').then_some('"'));
                rest = after;
            }
            rest = rest.trim_start();
        } else {
            let (plain, after) = rest.split_at(rest.find([',', '"']).unwrap_or(rest.len()));
            field.push_str(plain);
            rest = after;
        }
        fields.push(field);
        if rest.is_empty() {
            return Ok(fields);
        }
        rest = rest.strip_prefix(',').ok_or_else(misplaced)?;
    }
}

fn read_url(route: &mut Route, url: &str) -> Result<(), String> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    route.https = match scheme.to_ascii_lowercase().as_str() {
        "https" => true,
        "http" => false,
        _ => {
            return Err(
                "it must begin with https:// or http://, as in https://shop.example.com,port=8000"
                    .into(),
            );
        }
    };
    if rest.contains(['?', '#']) {
        return Err(
            "the URL cannot have a query or a fragment: only its host and path select requests"
                .into(),
        );
    }
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    route.host = super::normal_host(host);
    route.path = match path {
        "" | "/" => "/",
        // The path is kept as it is, so that validation refuses it.
        _ if path.contains("//") => path,
        _ => path.strip_suffix('/').unwrap_or(path),
    }
    .into();
    Ok(())
}

fn read_option(route: &mut Route, key: &str, given: Option<&str>) -> Result<(), String> {
    let value = given.unwrap_or_default();
    let expected = |what: &str| format!("invalid {key} {value:?}: use {key}={what}");
    let flag = || match given {
        None | Some("true" | "1") => Ok(true),
        Some("false" | "0") => Ok(false),
        Some(_) => Err(expected("true, or omit the option")),
    };
    let secret = || RouteSecret {
        name: value.into(),
        id: None,
    };
    match key {
        "port" => {
            let port = value.parse().ok().filter(|port| *port != 0);
            route.port = port.ok_or_else(|| expected("N, from 1 to 65535"))?;
        }
        "protocol" if matches!(value, "http" | "h2c" | "https") => {
            (route.h2c, route.tls) = (value == "h2c", value == "https")
        }
        "protocol" => return Err(expected("http, https, or h2c for HTTP/2 and gRPC")),
        "rewrite" => route.rewrite = Some(value.strip_suffix('/').unwrap_or(value).into()),
        "redirect-exact" => {
            let (from, to) = value
                .split_once(':')
                .ok_or_else(|| expected("/PATH:TARGET"))?;
            if route
                .exact_redirects
                .insert(from.into(), to.into())
                .is_some()
            {
                return Err(format!("the path {from:?} is redirected twice"));
            }
        }
        "max-body" => {
            let bytes = notation::units::parse_bytes(value)
                .ok()
                .filter(|it| *it > 0);
            route.max_body = Some(
                bytes
                    .ok_or_else(|| expected("SIZE, such as 10m"))?
                    .unsigned_abs(),
            );
        }
        "rate" => route
            .rate
            .get_or_insert_default()
            .read(value)
            .ok_or_else(|| expected("N/s, N/m or N/h"))?,
        "burst" => {
            route.rate.get_or_insert_default().burst =
                Some(value.parse().map_err(|_| expected("N"))?)
        }
        "forward-auth" => route
            .forward_auth
            .get_or_insert_default()
            .read(value)
            .ok_or_else(|| expected("SERVICE:PORT/PATH, or SERVICE@STACK:PORT/PATH"))?,
        "auth-header" => route
            .forward_auth
            .get_or_insert_default()
            .headers
            .push(value.to_ascii_lowercase()),
        // The rest of the request's path follows, with its own slash.
        "redirect" => route.redirect = Some(value.trim_end_matches('/').into()),
        "strip" => route.strip = flag()?,
        "sticky" => route.sticky = flag()?,
        "hsts" => route.hsts = flag()?,
        "compress" => route.compress = flag()?,
        "log" => route.log = flag()?,
        "allow" => {
            let single = || value.parse::<IpAddr>().ok().map(IpNet::from);
            let net = value.parse::<IpNet>().ok().or_else(single);
            let net = net.ok_or_else(|| expected("CIDR, such as 192.0.2.0/24"))?;
            route.allow.push(net.trunc());
        }
        "auth" => route.auth = Some(secret()),
        "cert" => route.cert = Some(secret()),
        "issuer" if value == "internal" => route.internal = true,
        "issuer" => return Err(expected("internal, or omit the option")),
        "header" => {
            let header = value.split_once(':');
            let (name, value) = header.ok_or_else(|| expected("Name:value"))?;
            let name = name.to_ascii_lowercase();
            if route.headers.contains_key(&name) {
                return Err(format!("the header {name:?} is given twice"));
            }
            route.headers.insert(name, value.trim().into());
        }
        "canary" => {
            let share = value.strip_suffix('%').and_then(|it| it.parse().ok());
            route.canary = Some(share.ok_or_else(|| expected("N%, from 0% to 100%"))?);
        }
        "ready" => route.ready = Some(value.into()),
        "ready-timeout" => {
            let nanos = notation::units::parse_positive_duration(value).ok();
            let seconds = nanos.and_then(|it| u32::try_from(it / 1_000_000_000).ok());
            route.ready_seconds = Some(seconds.ok_or_else(|| expected("DURATION, such as 5m"))?);
        }
        _ => return Err(format!("unknown option {key:?}: the options are {OPTIONS}")),
    }
    Ok(())
}
