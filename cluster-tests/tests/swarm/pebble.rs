//! Debian's Pebble as the ACME server of a cluster.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Background, Cluster, Host, eventually};
use serde_json::json;
use test_support::DEADLINE;

const PROGRAM: &str = "/usr/bin/pebble";
/// The ID and the key of the one account binding that it knows.
pub(crate) const BINDING: (&str, &str) = (
    "customer",
    "c2VjcmV0LW9mLXRoZS1iaW5kaW5nLXdpdGgtMzItYnl0ZXM",
);

/// Pebble and its DNS server.
pub(crate) struct Pebble {
    /// The URL of its directory.
    pub(crate) directory: String,
    /// The file with the certificate of its own port.
    pub(crate) certificate: String,
    /// The file with the root of the certificates that it issues.
    pub(crate) root: PathBuf,
    server: Background,
    _dns: Background,
}

impl Pebble {
    pub(crate) fn is_installed() -> bool {
        Path::new(PROGRAM).exists()
    }

    /// Starts it on `host`. All names resolve to `sites`.
    pub(crate) fn start(cluster: &Cluster, host: &Host, sites: Ipv4Addr) -> Result<Pebble> {
        Pebble::start_with(cluster, host, sites, false)
    }

    /// Like [`Pebble::start`]. With `needs_binding`, it creates accounts only with [`BINDING`].
    pub(crate) fn start_with(
        cluster: &Cluster,
        host: &Host,
        sites: Ipv4Addr,
        needs_binding: bool,
    ) -> Result<Pebble> {
        let dns = format!(
            "pebble-challtestsrv -defaultIPv4={sites} -defaultIPv6= -dns01=127.0.0.1:8053 -management=127.0.0.1:8055 -http01= -https01= -tlsalpn01="
        );
        let dns = host.run("dns", &Vec::from_iter(dns.split(' ')))?;
        Pebble::beside(cluster, host, dns, needs_binding)
    }

    /// Starts it on a host whose DNS server is at 127.0.0.1:8053.
    pub(crate) fn beside(
        cluster: &Cluster,
        host: &Host,
        dns: Background,
        needs_binding: bool,
    ) -> Result<Pebble> {
        let write = |name: &str, content: &str| {
            let path = cluster.dir().join(name);
            fs::write(&path, content).map(|()| path.display().to_string())
        };
        let address = host.address();
        let pair = rcgen::generate_simple_self_signed([address.to_string()])?;
        let certificate = write("pebble.pem", &pair.cert.pem())?;
        let config = json!({"pebble": {
            "listenAddress": format!("{address}:14000"),
            "managementListenAddress": format!("{address}:15000"),
            "certificate": certificate,
            "privateKey": write("pebble.key", &pair.signing_key.serialize_pem())?,
            "httpPort": 80,
            "tlsPort": 443,
            "externalAccountBindingRequired": needs_binding,
            "externalAccountMACKeys": {BINDING.0: BINDING.1},
        }});
        let config = write("pebble.json", &config.to_string())?;
        let server = format!(
            "env -i PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=0 {PROGRAM} -dnsserver 127.0.0.1:8053 -config {config}"
        );
        let pebble = Pebble {
            directory: format!("https://{address}:14000/dir"),
            root: cluster.dir().join("root.pem"),
            _dns: dns,
            server: host.run("pebble", &Vec::from_iter(server.split(' ')))?,
            certificate,
        };
        let fetch = format!(
            "curl -fsS --noproxy * --cacert {} -o {} https://{address}:15000/roots/0",
            pebble.certificate,
            pebble.root.display()
        );
        eventually("Pebble responds", DEADLINE, || {
            let output = host.exec(&Vec::from_iter(fetch.split(' ')))?;
            ensure!(output.status.success(), "{output:?} {}", pebble.log());
            Ok(())
        })?;
        Ok(pebble)
    }

    pub(crate) fn log(&self) -> String {
        self.server.output()
    }

    /// The number of certificates that it has issued.
    pub(crate) fn issued(&self) -> usize {
        self.log().matches("Issued certificate serial").count()
    }

    /// The flags of `swarm update` that make a swarm use it.
    pub(crate) fn flags(&self) -> String {
        format!(
            "--acme-email ops@example.com --acme-directory {} --acme-ca {}",
            self.directory, self.certificate
        )
    }
}
