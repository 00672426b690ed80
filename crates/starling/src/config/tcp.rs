//! The configuration of the API's TCP sockets and their client authentication.

use anyhow::bail;
use serde::Deserialize;
use std::path::PathBuf;

const SCHEME: &str = "tcp://";

/// Where the API listens on TCP.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TcpConfig {
    /// `host:port`.
    pub(crate) addresses: Vec<String>,
    /// `None` for unencrypted TCP.
    pub(crate) tls: Option<TlsFiles>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TlsFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    /// The CA that signs client certificates. `None` accepts all clients.
    pub(crate) authority: Option<PathBuf>,
}

/// The settings as they are given.
#[derive(Debug, Default, Deserialize)]
pub(super) struct RawTls {
    tls: Option<bool>,
    tlsverify: Option<bool>,
    tlscacert: Option<PathBuf>,
    tlscert: Option<PathBuf>,
    tlskey: Option<PathBuf>,
}

/// Extracts the TCP sockets from `hosts`. As in dockerd, `tls` alone verifies clients, and `tlsverify` enables TLS
/// whatever its value.
pub(super) fn take(
    hosts: &mut Vec<String>,
    raw: RawTls,
    warnings: &mut Vec<String>,
) -> anyhow::Result<TcpConfig> {
    let hosts: Vec<String> = hosts.extract_if(.., |host| is_tcp(host)).collect();
    let Some(first) = hosts.first() else {
        return Ok(TcpConfig::default());
    };
    let Some(verifies) = raw.tlsverify.or(raw.tls) else {
        bail!(
            "host '{first}': anyone who can reach it would have root access to this host. Require client certificates with --tlsverify, --tlscacert, --tlscert and --tlskey, or pass --tls=false if this is intended"
        );
    };
    if !verifies {
        warnings.push(format!("the API at {} requires no client certificate: anyone who can reach it, including containers, has root access to this host", hosts.join(" and ")));
    }
    let file = |given: Option<PathBuf>, name| given.unwrap_or_else(|| usual_directory().join(name));
    let tls = (verifies || raw.tlsverify.is_some()).then(|| TlsFiles {
        certificate: file(raw.tlscert, "cert.pem"),
        key: file(raw.tlskey, "key.pem"),
        authority: verifies.then(|| file(raw.tlscacert, "ca.pem")),
    });
    let addresses = hosts.iter().map(|host| {
        let (name, port) =
            notation::address::tcp(host, tls.is_some()).map_err(anyhow::Error::msg)?;
        Ok(format!("{name}:{port}"))
    });
    Ok(TcpConfig {
        addresses: addresses.collect::<anyhow::Result<_>>()?,
        tls,
    })
}

/// As in dockerd, an address without a scheme is TCP.
fn is_tcp(host: &str) -> bool {
    host.starts_with(SCHEME) || !host.is_empty() && !host.contains('/')
}

/// The directory in which dockerd looks for TLS files by default.
fn usual_directory() -> PathBuf {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let named = variable("DOCKER_CERT_PATH").or_else(|| variable("DOCKER_CONFIG"));
    named.unwrap_or_else(|| variable("HOME").unwrap_or("/root".into()).join(".docker"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unauthenticated_tcp_must_be_explicit() {
        let made = |tls, tlsverify| {
            let raw = RawTls {
                tls,
                tlsverify,
                ..RawTls::default()
            };
            let mut warnings = Vec::new();
            let config = take(&mut vec!["tcp://".into()], raw, &mut warnings).ok()?;
            Some((
                config.tls.map(|tls| tls.authority.is_some()),
                warnings.len(),
            ))
        };
        assert_eq!(made(None, None), None);
        assert_eq!(made(Some(false), None), Some((None, 1)));
        assert_eq!(made(Some(true), None), Some((Some(true), 0)));
        assert_eq!(made(Some(false), Some(true)), Some((Some(true), 0)));
        assert_eq!(made(None, Some(false)), Some((Some(false), 1)));
    }
}
