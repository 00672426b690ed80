//! The middleware `headers`.

use crate::labels::{Settings, ensure, get, is_true};
use crate::route::{Route, is_made_of};

/// The daemon refuses these, because they frame a message or belong to one connection.
const RESERVED: [&str; 12] = [
    "connection",
    "content-encoding",
    "content-length",
    "content-range",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

pub(crate) fn apply(route: &mut Route, name: &str, settings: &Settings) {
    let what = format!("middleware {name}");
    for key in settings.keys() {
        if key.starts_with("accesscontrol") || key == "addvaryheader" {
            // Without these headers, browsers allow less.
            route
                .missing
                .push(format!("{what}: routes do not answer CORS requests"));
        } else {
            let applied = setting(route, key, settings);
            route.require(&what, applied);
        }
    }
}

fn setting(route: &mut Route, key: &str, settings: &Settings) -> Result<(), String> {
    let (value, is_on) = (get(settings, key), |key| is_true(get(settings, key)));
    let (name, value) = match key {
        _ if !key.contains('.') && matches!(value, "" | "false") => return Ok(()),
        "framedeny" if is_on(key) => ("x-frame-options", "DENY"),
        "contenttypenosniff" if is_on(key) => ("x-content-type-options", "nosniff"),
        "browserxssfilter" if settings.contains_key("custombrowserxssvalue") => return Ok(()),
        "browserxssfilter" if is_on(key) => ("x-xss-protection", "1; mode=block"),
        "custombrowserxssvalue" => ("x-xss-protection", value),
        "customframeoptionsvalue" => ("x-frame-options", value),
        "contentsecuritypolicy" => ("content-security-policy", value),
        "contentsecuritypolicyreportonly" => ("content-security-policy-report-only", value),
        "referrerpolicy" => ("referrer-policy", value),
        "permissionspolicy" => ("permissions-policy", value),
        "featurepolicy" => ("feature-policy", value),
        "stsseconds" if value != "0" => {
            let flag = |key, text| if is_on(key) { text } else { "" };
            let subdomains = flag("stsincludesubdomains", "; includeSubDomains");
            let value = format!(
                "max-age={value}{subdomains}{}",
                flag("stspreload", "; preload")
            );
            return set(route, "strict-transport-security", &value);
        }
        "stsseconds" | "stsincludesubdomains" | "stspreload" | "forcestsheader" => return Ok(()),
        // An https route does these by itself.
        "sslredirect" | "sslproxyheaders.x-forwarded-proto" if route.https => return Ok(()),
        "customrequestheaders.x-forwarded-proto" if route.https && value == "https" => {
            return Ok(());
        }
        _ => match key.strip_prefix("customresponseheaders.") {
            Some(name) => (name, value),
            // A task may trust a request header because Traefik overwrites it.
            None => return Err(format!("routes lack headers.{key}")),
        },
    };
    set(route, name, value)
}

fn set(route: &mut Route, name: &str, value: &str) -> Result<(), String> {
    check_name(name)?;
    ensure(
        value.bytes().all(|b| matches!(b, b' '..=b'~')),
        "a header's value is not printable ASCII",
    )?;
    // A response passes the first middleware last.
    route.headers.entry(name.into()).or_insert(value.into());
    Ok(())
}

pub(crate) fn check_name(name: &str) -> Result<(), String> {
    ensure(
        is_made_of(name, "-_") && !RESERVED.contains(&name),
        &format!("a route cannot set the header {name}"),
    )
}
