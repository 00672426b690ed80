//! Header fields: which of them pass the router, and how their values are read. Names are in lower case.

/// The members of a list with commas.
pub fn list(value: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    let members = value.split(|it| *it == b',').map(<[u8]>::trim_ascii);
    members.filter(|it| !it.is_empty())
}

/// Whether a list has `token`, in any case.
pub fn lists(value: &[u8], token: &str) -> bool {
    list(value).any(|it| it.eq_ignore_ascii_case(token.as_bytes()))
}

/// Whether `value` begins with `prefix`, in any case.
pub fn begins_with(value: &[u8], prefix: &str) -> bool {
    let start = value.get(..prefix.len());
    start.is_some_and(|it| it.eq_ignore_ascii_case(prefix.as_bytes()))
}

/// The value of the cookie `name` in one `Cookie` field.
pub fn cookie<'a>(value: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let mut pairs = value.split(|it| *it == b';').map(<[u8]>::trim_ascii);
    pairs.find_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}

/// Reads `Content-Length`: digits only.
pub fn length(value: &[u8]) -> Option<u64> {
    value.first()?;
    value.iter().try_fold(0u64, |sum, byte| {
        let digit = char::from(*byte).to_digit(10)?;
        sum.checked_mul(10)?.checked_add(digit.into())
    })
}

/// What follows the scheme in credentials or a challenge, if that scheme may authenticate the whole connection.
pub fn connection_login(value: &[u8]) -> Option<&[u8]> {
    let value = value.trim_ascii();
    // Some servers compare only the start.
    let mut schemes = ["ntlm", "negotiate", "nego2", "kerberos"].into_iter();
    let scheme = schemes.find(|it| begins_with(value, it))?;
    Some(value[scheme.len()..].trim_ascii())
}

/// Whether a connection may switch to this member of `Upgrade`. After HTTP/2 or TLS, a client could send requests that no
/// route checks.
pub fn may_upgrade_to(protocol: &[u8]) -> bool {
    let name = protocol.split(|it| *it == b'/').next().unwrap_or_default();
    let is_named = |it: &str| name.eq_ignore_ascii_case(it.as_bytes());
    let carries_http = begins_with(name, "h2") || ["http", "tls"].into_iter().any(is_named);
    let is_plain = |it: &u8| it.is_ascii_alphanumeric() || b"-._+/".contains(it);
    !name.is_empty() && protocol.iter().all(is_plain) && !carries_http
}

/// Whether the field concerns only one connection.
pub fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "connection"
            | "keep-alive"
            | "proxy-connection"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "te"
            | "transfer-encoding"
            | "upgrade"
            | "http2-settings"
    )
}

/// From which senders a field of a request is passed on to a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passes {
    /// The field is passed on from any client.
    Always,
    /// The field is passed on only from a trusted proxy.
    FromProxy,
    /// The field is never passed on. The router may write its own.
    Never,
}

/// Classifies a field of a request.
pub fn passes(name: &str) -> Passes {
    match name {
        "host" | "content-length" | "expect" | "x-real-ip" | "x-forwarded-for"
        | "x-forwarded-proto" | "x-forwarded-user" => Passes::Never,
        // CGI turns the field `Proxy` into the variable `HTTP_PROXY`, which many HTTP clients obey.
        "proxy" => Passes::Never,
        "forwarded" => Passes::FromProxy,
        _ if is_hop_by_hop(name) => Passes::Never,
        _ if name.starts_with("x-forwarded-") => Passes::FromProxy,
        _ if imitates_ours(name) => Passes::Never,
        _ => Passes::Always,
    }
}

/// Whether a task may take the field `name` for `ours`. CGI and its successors map `-`, `_` and sometimes all punctuation
/// to the same character.
pub fn is_alike(name: &str, ours: &str) -> bool {
    let alike = |(ours, its): (u8, u8)| {
        ours == its || !(ours.is_ascii_alphanumeric() || its.is_ascii_alphanumeric())
    };
    name.len() == ours.len() && ours.bytes().zip(name.bytes()).all(alike)
}

fn imitates_ours(name: &str) -> bool {
    let begins_like = |ours: &str| name.get(..ours.len()).is_some_and(|it| is_alike(it, ours));
    let is_like = |ours: &str| is_alike(name, ours);
    begins_like("x-forwarded-")
        || is_like("x-real-ip")
        || is_like("content-length")
        || is_like("transfer-encoding")
}
