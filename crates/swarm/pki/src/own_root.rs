//! An operator's own root: reads the certificate and key as OpenSSL writes them, and proves that they work.

use crate::{Certificate, CertificateAuthority, Issued, new_key, signing_request, tls};
use model::Role;
use model::cluster::RootCa;
use rcgen::KeyPair;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use std::time::Duration;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

/// The validity that a new root must have left, in seconds: a year, as in Docker Swarm.
const MIN_VALIDITY: i64 = 365 * 24 * 3600;
const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// The DER of PKCS#8's algorithm identifiers: RSA, and ECDSA with P-256 and P-384.
const RSA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";
const P256: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P384: &[u8] = b"\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22";

/// Why a root cannot be used. The text never contains a part of the key.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnusableRoot(String);

fn refuse<T>(text: impl Into<String>) -> Result<T, UnusableRoot> {
    Err(UnusableRoot(text.into()))
}

/// The only certificate in `text`, without the text around it and with plain line ends.
///
/// # Errors
/// Fails unless there is exactly one.
pub fn certificate(text: &str) -> Result<String, UnusableRoot> {
    let mut blocks = text.split(BEGIN).skip(1);
    let Some((body, _)) = blocks.next().and_then(|block| block.split_once(END)) else {
        return refuse(format!(
            "the CA certificate is not in PEM format: it needs the lines {BEGIN} and {END}"
        ));
    };
    if blocks.next().is_some() {
        return refuse("the CA certificate file has several certificates: give only the root");
    }
    let lines: Vec<&str> = body.split_whitespace().collect();
    Ok(format!("{BEGIN}\n{}\n{END}\n", lines.join("\n")))
}

/// Checks an operator's root, and converts it to the form in the replicated state. `former` are the certificates of the
/// roots whose keys must not be used again.
///
/// # Errors
/// Names the reason why the cluster could not work with it.
pub fn read<'a>(
    own: &RootCa,
    former: impl Iterator<Item = &'a str>,
) -> Result<RootCa, UnusableRoot> {
    let cert_pem = certificate(&own.cert_pem)?;
    let unreadable = || UnusableRoot("the CA certificate is damaged: it cannot be parsed".into());
    let root = Certificate::from_pem(&cert_pem).ok_or_else(unreadable)?;
    let (_, parsed) = X509Certificate::from_der(root.der()).map_err(|_| unreadable())?;
    may_sign(&parsed)?;
    let key = key(&own.key_pem)?;
    if root.public_key().as_deref() != Some(key.public_key_raw()) {
        return refuse("the CA key does not belong to the CA certificate");
    }
    let mut former = former.filter_map(Certificate::from_pem);
    if former.any(|former| former.public_key() == root.public_key()) {
        return refuse(
            "Cannot update to a cert with an identical key: this swarm uses or has used that key; generate a new one",
        );
    }
    let key_pem = key.serialize_pem();
    let ca = RootCa { cert_pem, key_pem };
    match try_out(&ca) {
        Ok(()) => Ok(ca),
        Err(error) => refuse(format!(
            "nodes would refuse the certificates of this CA ({error}): use a root without name constraints, and with each attribute at most once in its subject"
        )),
    }
}

fn may_sign(root: &X509Certificate<'_>) -> Result<(), UnusableRoot> {
    if !root.is_ca() {
        return refuse(
            "the CA certificate is not that of a CA: it needs the extension basicConstraints=CA:TRUE",
        );
    }
    if matches!(root.key_usage(), Ok(Some(usage)) if !usage.value.key_cert_sign()) {
        return refuse(
            "the CA certificate may not sign certificates: its keyUsage lacks keyCertSign",
        );
    }
    // rcgen panics on an empty part of a name.
    if root.subject().iter().any(|part| part.iter().count() != 1) {
        return refuse("each part of the CA certificate's subject must have exactly one attribute");
    }
    let (now, validity) = (ASN1Time::now().timestamp(), root.validity());
    if validity.not_before.timestamp() > now + crate::BACKDATE.as_secs().cast_signed() {
        let start = validity.not_before;
        return refuse(format!("the CA certificate is not valid before {start}"));
    }
    if validity.not_after.timestamp() < now + MIN_VALIDITY {
        return refuse(format!(
            "CA certificate expires too soon ({}): it must be valid for at least another year",
            validity.not_after
        ));
    }
    Ok(())
}

fn key(text: &str) -> Result<KeyPair, UnusableRoot> {
    if text.trim().is_empty() {
        return refuse("the CA certificate needs its key, because external CAs are not supported");
    }
    if text.contains("ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return refuse(
            "the CA key is encrypted: decrypt it with `openssl pkey -in FILE -out PLAIN`",
        );
    }
    let text = text.trim_start_matches('\u{feff}');
    let candidates = match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        Ok(PrivateKeyDer::Pkcs8(key)) => vec![key.secret_pkcs8_der().to_vec()],
        Ok(PrivateKeyDer::Pkcs1(key)) => vec![pkcs8(RSA, key.secret_pkcs1_der())],
        Ok(PrivateKeyDer::Sec1(key)) => {
            Vec::from([P256, P384].map(|curve| pkcs8(curve, key.secret_sec1_der())))
        }
        _ => return refuse("the CA key is not a private key in PEM format"),
    };
    let mut keys = candidates.iter();
    match keys.find_map(|der| KeyPair::try_from(der.as_slice()).ok()) {
        Some(key) => Ok(key),
        None => refuse(
            "the CA key is of an unsupported kind: use ECDSA with P-256 or P-384, RSA with 2048, 3072 or 4096 bits, or Ed25519",
        ),
    }
}

/// Wraps a key in PKCS#8, the only form that `ring` reads for all algorithms.
fn pkcs8(algorithm: &[u8], key: &[u8]) -> Vec<u8> {
    const SEQUENCE: u8 = 0x30;
    const OCTETS: u8 = 0x04;
    let version = vec![0x02, 1, 0];
    let parts = [version, der(SEQUENCE, algorithm), der(OCTETS, key)];
    der(SEQUENCE, &parts.concat())
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length: Vec<u8> = length.into_iter().skip_while(|byte| *byte == 0).collect();
    let head = match length[..] {
        [short] if short < 0x80 => vec![tag],
        _ => vec![tag, 0x80 | length.len().to_le_bytes()[0]],
    };
    [&head[..], &length[..], content].concat()
}

/// Issues a certificate and verifies it as a manager would.
fn try_out(ca: &RootCa) -> Result<(), Box<dyn std::error::Error>> {
    let issued = Issued {
        node: &"trial".into(),
        role: Role::Manager,
        cluster: &"trial".into(),
        validity: Duration::from_secs(3600),
    };
    let request = signing_request(&new_key()?)?;
    let certificate = CertificateAuthority::load(ca)?.issue(&request, &issued)?;
    Ok(tls::verify(&certificate, &ca.cert_pem)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roots;
    use std::process::Command;

    const EC: &str = "ecparam -genkey -name prime256v1";
    const GOOD: &str = "-subj /O=Example/CN=root -days 800";

    /// A root that OpenSSL makes with these arguments for the key and for the certificate.
    fn made(key: &str, certificate: &str) -> RootCa {
        let dir = tempfile::tempdir().unwrap();
        let run = |line: &str| {
            let mut openssl = Command::new("openssl");
            let output = openssl.args(line.split(' ')).current_dir(&dir).output();
            let output = output.unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let key_pem = run(key);
        std::fs::write(dir.path().join("key"), &key_pem).unwrap();
        let cert_pem = run(&format!(
            "req -x509 -key key -passin pass:abcd {certificate}"
        ));
        RootCa { cert_pem, key_pem }
    }

    fn has_openssl() -> bool {
        let found = Command::new("openssl").arg("version").output().is_ok();
        if !found {
            test_support::not_checked("openssl", "operators' roots: openssl is not installed");
        }
        found
    }

    #[test]
    fn the_roots_that_openssl_writes_are_usable() {
        if !has_openssl() {
            return;
        }
        let next = CertificateAuthority::create().unwrap().cert_pem;
        for key in [
            EC,
            "ecparam -genkey -noout -name secp384r1",
            "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256",
            "genpkey -algorithm ed25519",
            "genrsa 2048",
            "genrsa -traditional 2048",
        ] {
            let own = made(key, &format!("{GOOD} -text"));
            let ca = read(&own, [].into_iter()).unwrap_or_else(|error| panic!("{key}: {error}"));
            let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
            let edited = RootCa {
                cert_pem: windows(&own.cert_pem),
                key_pem: windows(&own.key_pem),
            };
            assert_eq!(read(&edited, [].into_iter()).unwrap(), ca, "{key}");
            let followed = roots::follow(&ca.cert_pem, [roots::endorse(&ca, &next).unwrap()]);
            assert_eq!(roots::each(&followed).last(), Some(next.as_str()), "{key}");
        }
    }

    #[test]
    fn an_unusable_root_is_refused_with_the_cause() {
        if !has_openssl() {
            return;
        }
        let good = made(EC, GOOD);
        let with = |cert_pem: &str, key_pem: &str| RootCa {
            cert_pem: cert_pem.into(),
            key_pem: key_pem.into(),
        };
        let extended = |extension: &str| made(EC, &format!("{GOOD} -addext {extension}"));
        let encrypted = "genpkey -algorithm ed25519 -aes256 -pass pass:abcd";
        for (own, cause) in [
            (with(&good.key_pem, &good.key_pem), "not in PEM format"),
            (with(&good.cert_pem, &good.cert_pem), "not a private key"),
            (with(&good.cert_pem, ""), "needs its key"),
            (with(&good.cert_pem.repeat(2), &good.key_pem), "several"),
            (with(&good.cert_pem, &new_key().unwrap()), "does not belong"),
            (made(EC, "-subj /CN=root -days 30"), "expires too soon"),
            (made(EC, "-subj /DC=a/DC=b -days 800"), "at most once"),
            (made(encrypted, GOOD), "is encrypted"),
            (made("genrsa 1024", GOOD), "unsupported kind"),
            (made("ecparam -genkey -name secp521r1", GOOD), "unsupported"),
            (extended("keyUsage=digitalSignature"), "keyCertSign"),
            (
                extended("nameConstraints=permitted;DNS:a.test"),
                "would refuse",
            ),
            (good.clone(), "identical key"),
        ] {
            let error = read(&own, [good.cert_pem.as_str()].into_iter()).unwrap_err();
            assert!(error.to_string().contains(cause), "{cause}: {error}");
        }
    }
}
