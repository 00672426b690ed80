//! Sets of roots as concatenated PEM, and the endorsements that lead from one root to the next.

use crate::{CaError, Certificate};
use model::Cluster;
use model::cluster::RootCa;
use model::trust::{CertificateRecord, Endorsement};
use rcgen::{KeyPair, SigningKey};
use ring::digest::SHA256;
use ring::signature::{self, UnparsedPublicKey, VerificationAlgorithm};

/// Keeps a signature on a root from being valid for anything else.
const ENDORSEMENT: &str = "starling: the successor of this root is\n";

/// The certificates in a set of roots, each with exactly the text that the cluster stores.
pub fn each(roots_pem: &str) -> impl Iterator<Item = &str> {
    roots_pem.split_inclusive("-----END CERTIFICATE-----\n")
}

/// The SHA-256 digest in hexadecimal, by which records name roots and keys.
pub fn digest(bytes: impl AsRef<[u8]>) -> String {
    notation::text::hex(ring::digest::digest(&SHA256, bytes.as_ref()).as_ref())
}

/// The first of `roots` that signed `certificate`.
pub fn issuer<'a>(
    certificate: &Certificate,
    mut roots: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    roots.find(|pem| Certificate::from_pem(pem).is_some_and(|root| certificate.is_signed_by(&root)))
}

/// The record of a node that has the key with this digest, and the roots and certificate that the cluster hands out now.
pub fn current_record(cluster: &Cluster, key: String) -> CertificateRecord {
    CertificateRecord {
        key,
        next_key: String::new(),
        standby_key: String::new(),
        issuer: digest(&cluster.signer().cert_pem),
        root: digest(each(&cluster.roots()).next().unwrap_or_default()),
        serial: cluster.trust.serial,
    }
}

/// Signs the certificate of the next root with the key of the present one.
///
/// # Errors
/// Fails if the key is unusable.
pub fn endorse(present: &RootCa, root_pem: &str) -> Result<Endorsement, CaError> {
    let signature = sign(&present.key_pem, ENDORSEMENT, root_pem);
    Ok(Endorsement {
        signer_pem: present.cert_pem.clone(),
        root_pem: root_pem.into(),
        signature: signature.map_err(CaError::Authority)?,
    })
}

/// Adds to `roots_pem` each root that an unbroken chain of endorsements leads to. The endorsements may come from anyone.
pub fn follow(roots_pem: &str, endorsements: impl IntoIterator<Item = Endorsement>) -> String {
    let mut roots = roots_pem.to_owned();
    for endorsement in endorsements {
        let knows = |pem: &str| each(&roots).any(|root| root == pem);
        if !knows(&endorsement.signer_pem) || knows(&endorsement.root_pem) {
            continue;
        }
        let key = Certificate::from_pem(&endorsement.signer_pem).and_then(|c| c.public_key());
        let (text, signature) = (&endorsement.root_pem, &endorsement.signature);
        if key.is_some_and(|key| verifies(&key, ENDORSEMENT, text, signature)) {
            roots.push_str(text);
        }
    }
    roots
}

pub(crate) fn sign(key_pem: &str, purpose: &str, text: &str) -> Result<Vec<u8>, rcgen::Error> {
    KeyPair::from_pem(key_pem)?.sign([purpose, text].concat().as_bytes())
}

/// Checks a signature of [`sign`], whose algorithm follows from the kind of key.
pub(crate) fn verifies(public_key: &[u8], purpose: &str, text: &str, signed: &[u8]) -> bool {
    let algorithms: [&'static dyn VerificationAlgorithm; 4] = [
        &signature::ECDSA_P256_SHA256_ASN1,
        &signature::ECDSA_P384_SHA384_ASN1,
        &signature::RSA_PKCS1_2048_8192_SHA256,
        &signature::ED25519,
    ];
    let message = [purpose, text].concat();
    algorithms.into_iter().any(|algorithm| {
        let key = UnparsedPublicKey::new(algorithm, public_key);
        key.verify(message.as_bytes(), signed).is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CertificateAuthority;

    #[test]
    fn only_an_unbroken_chain_of_endorsements_adds_roots() {
        let [a, b, c, other] = [(); 4].map(|()| CertificateAuthority::create().unwrap());
        let link = |from: &RootCa, to: &RootCa| endorse(from, &to.cert_pem).unwrap();
        let all = follow(&a.cert_pem, [link(&a, &b), link(&b, &c)]);
        let all: Vec<&str> = each(&all).collect();
        assert_eq!(all, [&a.cert_pem, &b.cert_pem, &c.cert_pem]);
        assert_eq!(follow(&a.cert_pem, [link(&b, &c)]), a.cert_pem);
        // A root that was replaced endorses nothing for a node that has dropped it.
        assert_eq!(follow(&b.cert_pem, [link(&a, &other)]), b.cert_pem);
        let wrong_signer = Endorsement {
            signer_pem: a.cert_pem.clone(),
            ..link(&other, &b)
        };
        let wrong_root = Endorsement {
            root_pem: other.cert_pem,
            ..link(&a, &b)
        };
        assert_eq!(follow(&a.cert_pem, [wrong_signer, wrong_root]), a.cert_pem);
    }
}
