//! Per-registry certificates in Docker's layout (`/etc/docker/certs.d`): `<dir>/<host[:port]>/*.crt` are additional
//! CAs, and `*.cert` with its `*.key` is this host's client certificate.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use reqwest::{Certificate, ClientBuilder, Identity};

use crate::error::RegistryError;

/// Docker's certificate directory.
pub(crate) const DIRECTORY: &str = "/etc/docker/certs.d";

/// Adds the certificates for `host` to a client.
pub(crate) fn add(
    directory: &Path,
    host: &str,
    mut client: ClientBuilder,
) -> Result<ClientBuilder, RegistryError> {
    let files = list(&directory.join(host))?;
    let mut authorities = Vec::new();
    let mut identity = None;
    for file in &files {
        match file.extension().and_then(|end| end.to_str()) {
            Some("crt") => {
                let found = Certificate::from_pem_bundle(&read(file)?)
                    .ok()
                    .filter(|found| !found.is_empty())
                    .ok_or_else(|| bad(file, "it is not a PEM certificate"))?;
                authorities.extend(found);
            }
            Some("cert") => {
                let key = file.with_extension("key");
                if !files.contains(&key) {
                    let why = format!(
                        "its key {} is missing (CA certificates end in .crt)",
                        key.display()
                    );
                    return Err(bad(file, &why));
                }
                if identity.is_some() {
                    tracing::warn!(file = %file.display(), "ignoring a second client certificate for a registry");
                    continue;
                }
                let both = [read(file)?, b"\n".to_vec(), read(&key)?].concat();
                let found = Identity::from_pem(&both).map_err(|_| {
                    bad(file, "the certificate and its key are not a valid PEM pair")
                })?;
                identity = Some(found);
            }
            Some("key") if !files.contains(&file.with_extension("cert")) => {
                return Err(bad(file, "the certificate of this key (.cert) is missing"));
            }
            _ => {}
        }
    }
    if !authorities.is_empty() {
        client = client.tls_certs_merge(authorities);
    }
    if let Some(identity) = identity {
        client = client.identity(identity);
    }
    Ok(client)
}

fn list(directory: &Path) -> Result<Vec<PathBuf>, RegistryError> {
    let entries = match fs::read_dir(directory) {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            ) =>
        {
            return Ok(Vec::new());
        }
        entries => entries.map_err(|error| bad(directory, &error.to_string()))?,
    };
    let mut files = Vec::new();
    for entry in entries {
        files.push(
            entry
                .map_err(|error| bad(directory, &error.to_string()))?
                .path(),
        );
    }
    files.sort();
    Ok(files)
}

fn read(file: &Path) -> Result<Vec<u8>, RegistryError> {
    let bytes = fs::read(file).map_err(|error| bad(file, &error.to_string()))?;
    Ok(notation::text::decode_lossy(&bytes).into_bytes())
}

fn bad(path: &Path, why: &str) -> RegistryError {
    RegistryError::Certificates(format!("cannot use {}: {why}", path.display()))
}
