//! TCP sockets of the API, and who is let in there.

use anyhow::bail;
use serde::Deserialize;
use std::path::PathBuf;

const SCHEME: &str = "tcp://";

/// Where the API listens on TCP.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TcpConfig {
    /// `host:port`.
    pub(crate) addresses: Vec<String>,
    /// None for plain text.
    pub(crate) tls: Option<TlsFiles>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TlsFiles {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    /// Who has signed the certificates of clients; none lets everybody in.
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

/// Takes the TCP sockets out of `hosts`. As in dockerd `tls` alone verifies clients, and `tlsverify` means TLS whatever it says.
pub(super) fn take(
    hosts: &mut Vec<String>,
    raw: RawTls,
    warnings: &mut Vec<String>,
) -> anyhow::Result<TcpConfig> {
    let hosts: Vec<String> = hosts
        .extract_if(.., |host| host.starts_with(SCHEME))
        .collect();
    let Some(first) = hosts.first() else {
        return Ok(TcpConfig::default());
    };
    let Some(verifies) = raw.tlsverify.or(raw.tls) else {
        bail!(
            "host '{first}': whoever reaches it would be root here. Ask for clients' certificates with --tlsverify, --tlscacert, --tlscert and --tlskey, or say --tls=false if you mean it"
        );
    };
    if !verifies {
        warnings.push(format!("the API at {} asks for no certificate: whoever reaches it is root on this host, containers too", hosts.join(" and ")));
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

/// Where dockerd looks for files that are not named.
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
    fn nobody_is_let_in_unchecked_unless_it_is_said() {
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
