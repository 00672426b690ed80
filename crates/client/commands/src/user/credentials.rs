//! The context of a user. Its private key is generated here and goes only into the output file.

use crate::context::archive;
use api_types::managers::Quorum;
use api_types::user::{CertificateRequest, UserCredentials};
use clap::Args;
use client::{Error, Managers, Result};
use console::session::Session;
use notation::units::parse_positive_duration;
use rcgen::{CertificateParams, KeyPair};
use std::io::Write as _;
use std::path::Path;

/// The value of `--output` for standard output.
const STDOUT: &str = "-";
/// The free space in bytes that is checked beforehand. A context takes less than half of it.
const CONTEXT_BYTES: usize = 32 << 10;

/// The flags that `user create` and `user renew` share.
#[derive(Debug, Clone, Args)]
pub struct CertificateFlags {
    /// Write the context to this new file, or to STDOUT for '-'
    #[arg(short, long, value_name = "FILE")]
    output: String,
    /// Validity period of the certificate (default 8760h)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    expiry: Option<i64>,
    /// DNS name or IP address at which the user reaches the managers (default: its previous one, or this manager's)
    #[arg(long, value_name = "HOST")]
    address: Option<String>,
}

/// A key that waits for its certificate.
pub(super) struct Pending<'a> {
    pub(super) request: CertificateRequest,
    key: KeyPair,
    managers: Managers,
    output: &'a str,
}

impl<'a> Pending<'a> {
    /// Checks that the output can be written, so that no certificate is lost, and generates the key.
    pub(super) async fn prepare(
        session: &Session,
        flags: &'a CertificateFlags,
    ) -> Result<Pending<'a>> {
        let output = flags.output.as_str();
        if output != STDOUT {
            let probe = std::fs::File::create_new(output).and_then(|mut file| {
                let written = file
                    .write_all(&[0; CONTEXT_BYTES])
                    .and_then(|()| file.sync_all());
                written.and(std::fs::remove_file(output))
            });
            probe.map_err(|source| Error::File {
                what: format!("cannot create {output}"),
                source,
            })?;
        } else if session.console.terminal {
            return Err(Error::usage(
                "the context is a tar archive with a private key: redirect the output, or name a file",
            ));
        }
        let failed = |error| Error::Failed(format!("cannot generate a key: {error}"));
        let key = KeyPair::generate().map_err(failed)?;
        let csr = CertificateParams::default().serialize_request(&key);
        let request = CertificateRequest {
            csr: csr.and_then(|csr| csr.pem()).map_err(failed)?,
            expiry: flags.expiry.unwrap_or_default(),
            host: flags.address.clone().unwrap_or_default(),
        };
        // Outside of a swarm the answer is not JSON. The request for the certificate then names the cause.
        let quorum: Quorum = match session.client.get("/_ping", &[("managers", "1")]).await {
            Err(Error::Answer { .. }) => Quorum::default(),
            answer => answer?,
        };
        Ok(Pending {
            managers: Managers {
                cluster: quorum.cluster_id,
                endpoints: quorum.managers,
            },
            request,
            key,
            output,
        })
    }

    /// Writes the context.
    pub(super) fn finish(
        self,
        session: &mut Session,
        name: &str,
        issued: &UserCredentials,
    ) -> Result<()> {
        let (output, key) = (self.output, self.key.serialize_pem());
        let lost = |source| Error::File {
            what: format!(
                "the certificate of {name} was issued, but is lost: run 'starling user renew', because {output} cannot be written"
            ),
            source,
        };
        let tls = [issued.ca.as_str(), &issued.certificate, &key];
        let bytes = archive::pack(name, &issued.endpoint, &self.managers, tls).map_err(lost)?;
        if output == STDOUT {
            return session.console.write(&bytes);
        }
        disk::replace(Path::new(output), disk::PRIVATE)
            .write(bytes)
            .map_err(lost)?;
        session.console.line(name)?;
        session.console.line_err(format!(
            "{output} holds the private key of {name}, for {} until {}.\nImport it with 'docker context import NAME {output}' or 'starling context import NAME {output}'.",
            issued.endpoint,
            notation::time::format(issued.expires_at.unix_seconds(), 0)
        ));
        Ok(())
    }
}
