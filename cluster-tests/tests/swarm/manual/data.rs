//! The guides about an application's uploads and its database's password.

use std::fs;

use anyhow::Result;
use cluster_tests::hosts::manual::{Page, REPOSITORY, Reader};
use cluster_tests::hosts::{Cluster, eventually};
use cluster_tests::moves::is_installed;
use serde_json::json;
use test_support::{DEADLINE, not_checked};

use super::sites::configure_curl;
use super::{build_shop, follows_patiently, overrides, quick_reader, two_hosts};
use crate::standbys::program_directories;

/// The application's page `/health`, which logs in with the URL in its secret.
const HEALTH: &str = r#"#!/bin/sh
status='200 OK'
user=$(psql -XqtA -c 'select session_user' "$(cat /run/secrets/db-url)?sslmode=disable&gssencmode=disable" 2>&1) || status='503 Unavailable'
printf 'HTTP/1.0 %s\r\n\r\nconnected as %s\n' "$status" "$user"
"#;

#[test]
fn uploads_of_two_replicas() -> Result<()> {
    let cluster = two_hosts()?;
    let mut reader = Reader::new(&cluster)?;
    overrides(&mut reader, json!({"web": {}}))?;
    build_shop(&reader, "shop", "Welcome")?;
    let page = Page::read("docs/guides/uploads.md")?;
    reader.follows(&page, "Share the volume")?;
    // With a shorter monitor, the deploy could end before both nodes have reported their volumes.
    reader.sh("sed -i s/200ms/5s/g test.yaml")?;
    reader.follows(&page, "Recognize a split volume")?;
    reader.sh("sed -i s/5s/200ms/g test.yaml")?;
    follows_patiently(&reader, &page, "Merge it")?;
    reader.completes(page)?;
    cluster.take_down()
}

#[test]
fn a_database_s_password() -> Result<()> {
    if !is_installed() {
        not_checked("postgresql", "install Debian's package postgresql");
        return Ok(());
    }
    let cluster = Cluster::builder().start()?;
    let mut reader = quick_reader(&cluster)?;
    reader.stand_in("/health", "/cgi-bin/health");
    reader.stand_in("@db/shop", "@db/postgres");
    // Bind mounts of this machine's PostgreSQL save importing 70 MB.
    let binds = Vec::from_iter(program_directories().map(|path| format!("{path}:{path}:ro")));
    overrides(
        &mut reader,
        json!({"web": {"volumes": binds}, "db": {"volumes": binds}}),
    )?;
    let page = Page::read("docs/guides/database-password.md")?;
    reader.follows(&page, "")?;
    start_shop(&reader)?;
    reader.follows(&page, "Let the deploy notice a wrong password")?;
    reader.sh("starling route ca >ca.pem")?;
    configure_curl(&reader, &["shop.example.com"], "cacert = ca.pem")?;
    reader.follows_until(&page, "What can go wrong")?;
    // Only a deploy that must fail can have so little time on a busy machine.
    reader.sh("sed -i 's/port=8000/&,ready-timeout=2s/' compose.yaml")?;
    reader.completes(page)?;
    cluster.take_down()
}

/// Deploys the stack with the login `shop`, which a reader has before the guide begins.
fn start_shop(reader: &Reader<'_>) -> Result<()> {
    fs::write(reader.dir().join("probe"), HEALTH)?;
    // The stand-in for `/health` also puts the program into `cgi-bin`.
    reader.sh(&format!(
        r"'{REPOSITORY}/scripts/lib/postgres-image' starling bare
        mkdir app; mv probe app; printf 'FROM shop\nCOPY --chmod=755 probe /www/health\n' >app/Dockerfile
        starling build -q -t shop app
        echo secret >db-admin.txt; echo postgres://shop:apples@db/shop >db-url.txt
        starling stack deploy --protect shop"
    ))?;
    let create =
        r#"starling service exec shop_db psql -c "CREATE ROLE shop LOGIN PASSWORD 'apples'""#;
    eventually("the login is created", DEADLINE, || reader.sh(create)).map(drop)
}
