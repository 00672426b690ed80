//! The guides about routes, their certificates and floating addresses.

use std::fs;

use anyhow::Result;
use cluster_tests::hosts::Cluster;
use cluster_tests::hosts::manual::{Page, Reader};
use cluster_tests::hosts::web::{holder, spare_address};
use serde_json::json;
use test_support::not_checked;

use super::{build_shop, follows_patiently, overrides, quick_reader, two_hosts};
use crate::pebble::Pebble;

/// Makes `curl` find these names on the reader's host, and gives it further settings.
pub(super) fn configure_curl(reader: &Reader<'_>, names: &[&str], more: &str) -> Result<()> {
    let mut settings = format!("noproxy = *\n{more}\n");
    for name in names {
        settings += &format!("resolve = {name}:443:127.0.0.1\n");
    }
    Ok(fs::write(reader.dir().join(".curlrc"), settings)?)
}

#[test]
fn https_and_a_floating_address() -> Result<()> {
    if !Pebble::is_installed() {
        not_checked("pebble", "Debian's package pebble is missing");
        return Ok(());
    }
    let cluster = two_hosts()?;
    let manager = cluster.host("m1");
    let pebble = Pebble::start(&cluster, manager, manager.address())?;
    let mut reader = quick_reader(&cluster)?;
    reader.stand_in("--acme-email admin@example.com", pebble.flags());
    overrides(&mut reader, json!({"web": {}}))?;
    build_shop(&reader, "shop", "Welcome")?;
    let trust = format!("cacert = {}", pebble.root.display());
    configure_curl(&reader, &["shop.example.com", "www.example.com"], &trust)?;
    reader.completes(Page::read("docs/guides/https.md")?.before("Get certificates by DNS")?)?;

    configure_curl(&reader, &[], &trust)?;
    reader.stand_in("192.0.2.10", spare_address(&cluster));
    reader.stand_in("192.0.2.2", cluster.host("w1").address());
    let page = Page::read("docs/guides/floating-address.md")?.before("On rented servers")?;
    reader.follows_until(&page, "Move it")?;
    if holder(&cluster, spare_address(&cluster))?.name() == "w1" {
        reader.stand_in("w1", "m1");
    }
    follows_patiently(&reader, &page, "Move it")?;
    reader.completes(page)?;
    drop(pebble);
    cluster.take_down()
}

#[test]
fn other_certificates() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let reader = quick_reader(&cluster)?;
    build_shop(&reader, "shop", "Welcome")?;
    let pair = rcgen::generate_simple_self_signed(["*.example.com".to_owned()])?;
    let key = pair.signing_key.serialize_pem();
    fs::write(reader.dir().join("chain.pem"), pair.cert.pem())?;
    fs::write(reader.dir().join("key.pem"), key)?;
    let names = ["shop.internal", "eu.example.com"];
    configure_curl(&reader, &names, "cacert = chain.pem")?;
    reader
        .completes(Page::read("docs/guides/https.md")?.starting_at("Use your own certificate")?)?;
    cluster.take_down()
}

/// Only the deploys are checked here. The tests in `https.rs` run the same files with Traefik itself.
#[test]
fn traefik_s_stacks() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let reader = Reader::new(&cluster)?;
    reader.sh("starling tag busybox traefik:3.7; starling tag busybox nginx:1-alpine")?;
    reader.completes(Page::read("docs/reference/traefik.md")?)?;
    cluster.take_down()
}

/// Unlike in the guide, the server speaks only HTTPS, which checks `protocol=https` too.
#[test]
fn a_login_with_oauth2_proxy() -> Result<()> {
    let Ok(program) = std::env::var("STARLING_OAUTH2_PROXY") else {
        not_checked("oauth2-proxy", "STARLING_OAUTH2_PROXY is not set");
        return Ok(());
    };
    let cluster = Cluster::builder().start()?;
    let mut reader = quick_reader(&cluster)?;
    reader.stand_in("port=4180", "port=4180,protocol=https");
    let pair = rcgen::generate_simple_self_signed(["login".to_owned()])?;
    let settings = "provider='github'\nclient_id='id'\nclient_secret='none'\ncookie_secret='0123456789abcdef0123456789abcdef'\nhtpasswd_file='/own/users'\n\
        tls_cert_file='/own/tls.pem'\ntls_key_file='/own/tls.pem'\nhttps_address='0.0.0.0:4180'\n";
    fs::write(reader.dir().join("login.cfg"), settings)?;
    // A directory of the project would be uploaded.
    let own = cluster.dir().join("own");
    fs::create_dir(&own)?;
    fs::write(
        own.join("users"),
        format!("ann:{}\n", bcrypt::hash("secret", 4)?),
    )?;
    fs::write(
        own.join("tls.pem"),
        pair.cert.pem() + &pair.signing_key.serialize_pem(),
    )?;
    reader.sh(r#"mkdir -p shop/www/cgi-bin; cd shop/www/cgi-bin; printf '#!/bin/sh\nprintf "Content-Type: text/plain\\r\\n\\r\\nHello, $HTTP_X_AUTH_REQUEST_USER"' >me; chmod +x me"#)?;
    build_shop(&reader, "wiki", "Welcome")?;
    let mut binds =
        Vec::from_iter(crate::standbys::program_directories().map(|it| format!("{it}:{it}:ro")));
    binds.extend([
        format!("{program}:/login:ro"),
        format!("{}:/own:ro", own.display()),
    ]);
    reader.stand_in(
        "image: oauth2-proxy",
        format!("image: busybox\n    entrypoint: [/login]\n    volumes: {binds:?}"),
    );
    configure_curl(&reader, &["wiki.example.com"], "insecure")?;
    reader.completes(Page::read("docs/guides/forward-auth.md")?)?;
    cluster.take_down()
}
