//! The flags of `swarm init` and `swarm update` for routers and certificates.

use api_types::notify::Hidden;
use api_types::starling::Change;
use api_types::swarm::Spec;
use clap::Args;
use client::{Error, Result};
use console::session::Session;
use ipnet::IpNet;
use std::io::Read;
use std::net::IpAddr;

/// The bytes that are read of the file of `--acme-ca`: the daemon's limit.
const MAX_CA_BYTES: usize = 64 << 10;
/// The bytes that are read of the file of `--acme-eab-key-file`. Real keys have fewer than 100.
const MAX_KEY_BYTES: usize = 1024;

/// An omitted flag keeps its setting, and an empty value clears it.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub(super) struct RoutingFlags {
    /// Contact address for certificates from Let's Encrypt; setting it accepts the ACME server's terms; '' for none
    #[arg(long, value_name = "EMAIL")]
    acme_email: Option<String>,
    /// Directory of another ACME server; setting it accepts that server's terms; '' for Let's Encrypt
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// File with more CA certificates to trust for the connection to the ACME server; '' for none
    #[arg(long, value_name = "FILE", value_parser = certificates)]
    acme_ca: Option<String>,
    /// Key ID of the external account binding that the ACME server requires; '' for none
    #[arg(long, value_name = "ID")]
    acme_eab_id: Option<String>,
    /// File with the HMAC key of that binding, in base64url
    #[arg(long, value_name = "FILE", value_parser = binding_key, requires = "acme_eab_id")]
    acme_eab_key_file: Option<Hidden>,
    /// Set the subnets of the proxies whose forwarded headers routers believe; '' for none
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = subnet)]
    trusted_proxy: Vec<String>,
    /// Set the constraints for the nodes that run a router, e.g. node.labels.edge==true; '' for all nodes
    #[arg(long, value_name = "CONSTRAINT")]
    router_constraint: Vec<String>,
}

fn certificates(path: &str) -> std::result::Result<String, String> {
    if path.is_empty() {
        return Ok(String::new());
    }
    let mut pem = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_CA_BYTES as u64 + 1).read_to_end(&mut pem))
        .map_err(|err| format!("cannot read it: {err}"))?;
    if pem.len() > MAX_CA_BYTES {
        return Err(format!(
            "it has more than {MAX_CA_BYTES} bytes: keep only the server's CA"
        ));
    }
    let blocks = notation::pem::read(&pem).map_err(|fault| fault.to_string())?;
    let has_key = String::from_utf8_lossy(&pem).contains("PRIVATE KEY-----");
    // Every user of the swarm can read the setting.
    if blocks.certificates.is_empty() || has_key {
        return Err("it must contain certificates in PEM, and no key".to_owned());
    }
    Ok(blocks.certificates.concat())
}

fn binding_key(path: &str) -> std::result::Result<Hidden, String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_KEY_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|err| format!("cannot read it: {err}"))?;
    let text = notation::text::decode(&bytes)?;
    let key = text.trim();
    match bytes.len() <= MAX_KEY_BYTES && key.split_whitespace().count() == 1 {
        true => Ok(key.into()),
        false => Err("it must contain only the key, on one line".to_owned()),
    }
}

fn subnet(text: &str) -> std::result::Result<String, String> {
    match text.is_empty() || text.parse::<IpNet>().is_ok() || text.parse::<IpAddr>().is_ok() {
        true => Ok(text.to_owned()),
        false => Err("write an address or a subnet, such as 192.0.2.0/24".to_owned()),
    }
}

impl RoutingFlags {
    /// Fails if a flag is given that Docker's daemon would ignore.
    pub(super) async fn require(&self, session: &Session) -> Result<()> {
        let flags = [
            ("--acme-email", self.acme_email.is_some()),
            ("--acme-directory", self.acme_directory.is_some()),
            ("--acme-ca", self.acme_ca.is_some()),
            ("--acme-eab-id", self.acme_eab_id.is_some()),
            ("--trusted-proxy", !self.trusted_proxy.is_empty()),
            ("--router-constraint", !self.router_constraint.is_empty()),
        ];
        match flags.iter().find(|it| it.1) {
            Some((flag, _)) => session.client.require_starling(flag).await,
            None => Ok(()),
        }
    }

    /// Fails for the mistakes that the daemon would refuse, for a command that changes hosts before it has a daemon to ask.
    pub(super) fn check(&self) -> Result<()> {
        let is_email = |text: &str| {
            let is_plain = |part: &&str| {
                !part.is_empty()
                    && part
                        .chars()
                        .all(|c| c.is_ascii_graphic() && !",?:".contains(c))
            };
            let parts = Vec::from_iter(text.split('@'));
            parts.len() == 2 && parts.iter().all(is_plain)
        };
        if self
            .acme_email
            .as_deref()
            .is_some_and(|it| !it.is_empty() && !is_email(it))
        {
            return Err(Error::usage(
                "--acme-email must be one address, such as admin@example.com",
            ));
        }
        if self
            .acme_directory
            .as_deref()
            .is_some_and(|it| !it.is_empty() && !it.starts_with("https://"))
        {
            return Err(Error::usage(
                "--acme-directory must be a URL that begins with https://",
            ));
        }
        Ok(())
    }

    pub(super) fn apply(&self, spec: &mut Spec) {
        if *self == RoutingFlags::default() {
            return;
        }
        let ours = spec.starling.get_or_insert_default();
        ours.acme_binding_key = self.acme_eab_key_file.clone().unwrap_or_default();
        for (setting, given) in [
            (&mut ours.acme_email, &self.acme_email),
            (&mut ours.acme_directory, &self.acme_directory),
            (&mut ours.acme_ca, &self.acme_ca),
            (&mut ours.acme_binding_id, &self.acme_eab_id),
        ] {
            if let Some(text) = given {
                *setting = Change::Set(text.clone());
            }
        }
        for (setting, given) in [
            (&mut ours.trusted_proxies, &self.trusted_proxy),
            (&mut ours.router_constraints, &self.router_constraint),
        ] {
            if !given.is_empty() {
                *setting = Change::Set(given.iter().filter(|it| !it.is_empty()).cloned().collect());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_a_binding_has_only_its_key() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            binding_key(file.path().to_str().unwrap())
        };
        assert_eq!(read("a-b_\r\n").unwrap().0, "a-b_");
        assert_eq!(read("\u{feff}a-b_\r\n").unwrap().0, "a-b_");
        for wrong in ["", "\u{feff}", "id key", &"a".repeat(MAX_KEY_BYTES + 1)] {
            assert!(read(wrong).is_err());
        }
    }

    #[test]
    fn the_file_of_the_ca_has_only_certificates() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            certificates(file.path().to_str().unwrap())
        };
        let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        assert_eq!(read(&pem.trim_end().repeat(2)).unwrap(), pem.repeat(2));
        assert!(
            read(&format!(
                "{pem}{}",
                pem.replace("CERTIFICATE", "PRIVATE KEY")
            ))
            .is_err()
        );
        assert_eq!(read(pem).unwrap(), pem);
        assert!(read("").is_err() && read(&pem.repeat(MAX_CA_BYTES / 8)).is_err());
        assert!(read(&format!("{pem}-----BEGIN PRIVATE KEY-----")).is_err());
        assert_eq!(certificates("").unwrap(), "");
    }
}
