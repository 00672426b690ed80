//! A context as a tar archive, in the format of `docker context export`.

use super::store::{Context, META, OF_USER};
use client::{Error, Host, Managers, Result, Tls, text};
use serde_json::json;
use std::io::{self, Read};

/// The directory of the TLS files in the archive.
const TLS: &str = "tls/docker/";
/// The size limit of an archive in bytes, as in Docker's client.
const MAX_BYTES: u64 = 10 << 20;

/// Packs a user's context. `tls` holds the texts of [`Tls::FILES`].
pub(crate) fn pack(
    name: &str,
    endpoint: &str,
    managers: &Managers,
    tls: [&str; 3],
) -> io::Result<Vec<u8>> {
    let mut context = Context::named(name);
    context.describe(&format!("{OF_USER}{name}"));
    context.set_endpoint(&Host::parse(endpoint).map_err(io::Error::other)?);
    context.set_managers(managers);
    let meta = json!(context).to_string();
    let files = Tls::FILES
        .map(|file| format!("{TLS}{file}"))
        .into_iter()
        .zip(tls);
    let mut archive = tar::Builder::new(Vec::new());
    for (path, text) in [(META.to_owned(), meta.as_str())].into_iter().chain(files) {
        let mut header = tar::Header::new_ustar();
        header.set_size(text.len() as u64);
        header.set_mode(disk::PRIVATE);
        header.set_uid(0);
        header.set_gid(0);
        archive.append_data(&mut header, path, text.as_bytes())?;
    }
    archive.into_inner()
}

/// Reads the context and its TLS files from a file, or from standard input for `-`.
pub(super) fn unpack(source: &str) -> Result<(Context, Vec<(&'static str, String)>)> {
    let unreadable = |error| Error::File {
        what: format!("cannot read {source}"),
        source: error,
    };
    let reader: Box<dyn Read> = match source {
        "-" => Box::new(io::stdin()),
        path => Box::new(std::fs::File::open(path).map_err(unreadable)?),
    };
    let mut bytes = Vec::new();
    reader
        .take(MAX_BYTES)
        .read_to_end(&mut bytes)
        .map_err(unreadable)?;
    parse(&bytes).ok_or_else(|| {
        Error::Failed(format!(
            "{source} is not a complete context archive: use the file of 'starling user create' or 'docker context export', copied as binary data"
        ))
    })
}

fn parse(bytes: &[u8]) -> Option<(Context, Vec<(&'static str, String)>)> {
    let (mut context, mut files) = (None, Vec::new());
    let mut is_complete = bytes.ends_with(&[0; 512]);
    for entry in tar::Archive::new(bytes).entries().ok()? {
        let mut entry = entry.ok()?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let mut content = Vec::new();
        entry.read_to_end(&mut content).ok()?;
        let tls = Tls::FILES
            .into_iter()
            .find(|file| path.strip_prefix(TLS) == Some(file));
        if let Some(file) = tls {
            files.push((file, text::decode(&content).ok()?));
        } else if path == META {
            context = serde_json::from_slice(&content).ok();
        }
        // Docker's export ends with the last byte of its last entry, without padding or the final block of zeros.
        if entry.raw_file_position().checked_add(entry.size()) == Some(bytes.len() as u64) {
            is_complete = true;
            break;
        }
    }
    is_complete.then_some((context?, files))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_archive_is_read() {
        let managers = Managers {
            cluster: "ours".into(),
            endpoints: Vec::new(),
        };
        let bytes = pack("ann", "tcp://m1:2376", &managers, ["CA", "CERT", "KEY"]).unwrap();
        let (mut context, files) = parse(&bytes).unwrap();
        assert_eq!(
            (context.address(), context.description()),
            ("tcp://m1:2376", "Starling user ann")
        );
        assert_eq!(files[2], ("key.pem", "KEY".to_owned()));
        assert_eq!(context.managers(), Some(managers));
        context.set_endpoint(&Host::parse("tcp://elsewhere:2376").unwrap());
        assert_eq!(context.managers(), Some(Managers::default()));
        assert_eq!(parse(&bytes[..3587]).unwrap().1, files, "as Docker ends it");
        for length in [0, 100, 1024, 2048, 3072, 3586] {
            assert!(parse(&bytes[..length]).is_none(), "{length}");
        }
    }
}
