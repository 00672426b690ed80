//! A file with the habits of public ones: absolute paths, a shared Traefik, a local port and `pre_start`. The crate
//! `compose` tests the decisions. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, Story, eventually};
use test_support::DEADLINE;

use crate::backup::has;

/// `web` exits unless both steps have run. The archive of `edge` has exactly as many bytes as a secret must stay below.
const FILE: &str = r#"
x-base: &base
  image: busybox
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 200ms}}
services:
  web:
    <<: *base
    command: sh -c 'cp /cache/page /www/index.html && exec httpd -f -p 8000 -h /www'
    expose: [8000]
    networks: [proxy]
    volumes: ["/srv/site:/www", /cache]
    labels:
      traefik.enable: "true"
      traefik.http.routers.web.rule: Host(`shop.example.com`)
    pre_start:
      - command: sh -c 'sleep 1; echo $$STEP >>/www/steps; test $$STEP != bad'
        environment: [STEP]
      - command: sh -c 'echo second | cat /www/steps - >/cache/page'
  api:
    <<: *base
    command: httpd -f -p 4000 -h /www
    ports: ["127.0.0.1:4000:4000"]
    volumes: ["./edge:/www/api/edge:ro", "./a\tb:/www/api/index.html:ro"]
networks: {proxy: {external: true}}
"#;

#[test]
fn labels_paths_and_steps_serve_one_site() -> Result<()> {
    let story = Story::begin("a public file");
    let cluster = Cluster::builder().start()?;
    let reader = Reader::new(&cluster)?;
    let deploy = "starling stack deploy --resolve-image never --detach=false shop 2>&1";
    let get = |path: &str| {
        let to = "--noproxy '*' --resolve shop.example.com:443:127.0.0.1";
        reader.sh(&format!("curl -sfk {to} https://shop.example.com{path}"))
    };
    fs::write(reader.dir().join("compose.yaml"), FILE)?;
    fs::write(reader.dir().join("edge"), "x".repeat(510_464))?;
    fs::write(reader.dir().join("a\tb"), "orders")?;

    story.step("a deploy names the options", || {
        let refusal = reader.sh(&format!("! {deploy} --protect"))?;
        has(&refusal, "`--absolute-volumes`")?;
        has(&refusal, "`--traefik-routes`")?;
        has(&refusal, "`--https api=NAME:4000[/PATH]`")
    })?;
    story.step("both services answer under one name", || {
        let options = "--absolute-volumes --traefik-routes --https api=shop.example.com/api";
        let said = reader.sh(&format!("STEP=first {deploy} --protect {options}"))?;
        let row = said.lines().find(|it| it.starts_with("./a b "));
        has(row.unwrap_or(&said), " api ")?;
        eventually("the site", DEADLINE, || has(&get("/")?, "first\nsecond"))?;
        eventually("the path", DEADLINE, || has(&get("/api/")?, "orders"))?;
        ensure!(get("/api/edge")?.trim().len() == 510_464);
        reader
            .sh("! curl -s --noproxy '*' http://127.0.0.1:4000/api/")
            .map(drop)
    })?;
    story.step(
        "a step runs again only if it changes, and its failure fails the deploy",
        || {
            reader.sh(&format!("STEP=first {deploy}"))?;
            has(
                &reader.sh(&format!("! STEP=bad {deploy}"))?,
                "shop_web-pre-start-1",
            )?;
            let steps = get("/steps")?;
            ensure!(steps.trim() == "first\nbad", "{steps}");
            Ok(())
        },
    )?;
    cluster.take_down()
}
