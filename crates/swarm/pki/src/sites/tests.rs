use super::*;
use crate::tls::{provider, roots};
use crate::{Certificate, CertificateAuthority};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::UnixTime;
use std::path::Path;
use std::process::Command;

fn is_server(ca: &RootCa, issued: &Issued, host: &str) -> bool {
    let roots = roots(&ca.cert_pem).unwrap();
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider());
    let certificate = Certificate::from_pem(&issued.chain_pem).unwrap();
    let host = host.try_into().unwrap();
    (verifier.build().unwrap())
        .verify_server_cert(certificate.der(), &[], &host, &[], UnixTime::now())
        .is_ok()
}

fn read(text: &str) -> Result<Bundle, UnusableBundle> {
    Bundle::read(text.as_bytes(), text.as_bytes())
}

fn openssl(dir: &Path, line: &str) -> String {
    let mut openssl = Command::new("openssl");
    let output = openssl.args(line.split(' ')).current_dir(dir).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_certificate_is_valid_for_its_name_under_its_ca_for_90_days() {
    let ca = create_ca().unwrap();
    let long = format!("{0}.{0}.test", "a".repeat(60));
    for (host, asked) in [
        ("a.test", "a.test"),
        ("*.a.test", "b.a.test"),
        (&long, &long),
    ] {
        let issued = issue(&ca, host).unwrap();
        assert!(is_server(&ca, &issued, asked), "{host}");
        assert!(!is_server(&ca, &issued, "other.test"));
        for other in [
            create_ca(),
            CertificateAuthority::create(),
            users::create_ca(),
        ] {
            assert!(!is_server(&other.unwrap(), &issued, asked));
        }
        assert_eq!(issued.not_after.since(issued.not_before), LIFETIME);
        let bundle = Bundle::read(issued.chain_pem.as_bytes(), issued.key.0.as_bytes()).unwrap();
        assert_eq!(bundle.not_before, issued.not_before);
        assert_eq!(bundle.not_after, issued.not_after);
    }
}

#[test]
fn a_wildcard_covers_exactly_one_label() {
    let ca = create_ca().unwrap();
    let covers = |name: &str, host: &str| {
        let issued = issue(&ca, name).unwrap();
        read(&(issued.chain_pem + &issued.key.0))
            .unwrap()
            .covers(host)
    };
    assert!(covers("*.a.test", "b.a.test") && covers("*.a.test", "*.a.test"));
    assert!(covers("B.a.test", "b.a.test") && covers("192.0.2.1", "192.0.2.1"));
    assert!(!covers("*.a.test", "a.test") && !covers("*.a.test", "c.b.a.test"));
    assert!(!covers("b.a.test", "*.a.test") && !covers("a.test", "localhost"));
}

#[test]
fn a_bundle_is_read_in_any_order_and_from_windows_and_its_faults_are_named() {
    let ca = create_ca().unwrap();
    let Issued { chain_pem, key, .. } = issue(&ca, "a.test").unwrap();
    let (leaf, key, root) = (chain_pem, key.0, ca.cert_pem);
    for text in [
        format!("{leaf}{root}{key}"),
        format!("{root}{key}{leaf}"),
        format!("{}{}\u{feff}{key}", root.trim_end(), leaf.trim_end()),
        format!("{key}subject=a.test\n{leaf}{root}"),
        format!("\u{feff}{leaf}{key}").replace('\n', "\r\n"),
    ] {
        assert!(read(&text).unwrap().covers("a.test"));
    }
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
    for (text, fault) in [
        (String::new(), UnusableBundle::NoChain),
        (key.clone(), UnusableBundle::NoChain),
        (leaf.clone(), UnusableBundle::NoKey),
        (format!("{leaf}{encrypted}"), UnusableBundle::NoKey),
        (format!("{leaf}{}", ca.key_pem), UnusableBundle::OtherKey),
        (root.repeat(16) + &leaf + &key, UnusableBundle::NoChain),
        (format!("{leaf}{damaged}{key}"), UnusableBundle::Damaged),
    ] {
        assert_eq!(read(&text), Err(fault));
    }
}

#[test]
fn openssl_accepts_ours_and_we_read_its_keys() {
    if Command::new("openssl").arg("version").output().is_err() {
        test_support::not_checked(
            "openssl",
            "certificates of routes: openssl is not installed",
        );
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let run = |line: &str| openssl(dir.path(), line);
    let write = |name: &str, data: &[u8]| std::fs::write(dir.path().join(name), data).unwrap();
    let ca = create_ca().unwrap();
    let issued = issue(&ca, "a.test").unwrap();
    write("ca", ca.cert_pem.as_bytes());
    write("leaf", issued.chain_pem.as_bytes());
    run("verify -x509_strict -purpose sslserver -verify_hostname a.test -CAfile ca leaf");
    write("csr", &signing_request(&issued.key, "a.test").unwrap());
    assert!(run("req -verify -inform DER -in csr -noout -text").contains("DNS:a.test"));
    for (line, fault) in [
        ("genrsa -traditional 2048", None),
        ("genpkey -algorithm RSA", None),
        ("ecparam -genkey -name prime256v1", None),
        ("ecparam -genkey -noout -name secp384r1", None),
        ("genpkey -algorithm ED25519", None),
        ("genrsa 1024", Some(UnusableBundle::UnsupportedKey)),
    ] {
        let key = run(line);
        write("key", key.as_bytes());
        let leaf = run("req -x509 -key key -subj /CN=b.test -addext subjectAltName=DNS:a.test");
        let covered = read(&(key + &leaf)).map(|it| (it.covers("a.test"), it.covers("b.test")));
        assert_eq!(covered, fault.map_or(Ok((true, false)), Err), "{line}");
    }
}

#[test]
fn the_start_of_a_ca_does_not_depend_on_the_clock() {
    let dir = tempfile::tempdir().unwrap();
    for ca in [
        create_ca(),
        users::create_ca(),
        CertificateAuthority::create(),
    ] {
        std::fs::write(dir.path().join("ca.pem"), ca.unwrap().cert_pem).unwrap();
        let start = openssl(dir.path(), "x509 -in ca.pem -noout -startdate");
        assert_eq!(start, "notBefore=Jan  1 00:00:00 2020 GMT\n");
    }
}
