//! Stores that need a setting to keep what they have answered.

use super::{Swarm, has};
use compose::stack::protect::converts_dump;

const SAFE: &str = "--appendonly yes --appendfsync always";
const ACCEPT: &str = "--accept db:unsaved-writes";

fn file(keys: &str) -> String {
    format!("db: {{{keys}, volumes: ['named:/data']}}")
}

/// The arguments of `db`, without the script before them.
fn args(swarm: &Swarm) -> String {
    let container = swarm.spec("db").task_template.container_spec.as_ref();
    let args = &container.unwrap().args;
    args[if converts_dump(args) { 3 } else { 0 }..].join(" ")
}

#[test]
fn a_plain_redis_gets_the_settings_that_its_file_does_not_state() {
    let dump = "--dbfilename durable.rdb";
    for (keys, expected) in [
        (
            "image: 'redis:7'",
            format!("had-dump redis-server {dump} {SAFE}"),
        ),
        (
            "image: 'example.com:5000/valkey/valkey', command: --save 60 1",
            format!("had-dump valkey-server --save 60 1 {dump} {SAFE}"),
        ),
        (
            "image: redis, command: redis-server --appendonly yes",
            format!("had-log redis-server --appendonly yes {dump} --appendfsync always"),
        ),
        (
            &format!("image: redis, command: [sh, -c, 'redis-server {SAFE}']"),
            format!("sh -c redis-server {SAFE}"),
        ),
        ("image: redis, command: [--save, '']", "--save ".into()),
        ("image: redis/insight", String::new()),
    ] {
        for mode in ["--protect", "--protect=rounds"] {
            let mut swarm = Swarm::with(&[]);
            swarm.deploy(&file(keys), mode).unwrap();
            assert_eq!(args(&swarm), expected, "{keys}");
            let before = swarm.facts.deployed.clone();
            swarm.deploy(&file(keys), "").unwrap();
            assert_eq!(swarm.facts.deployed, before);
        }
    }
}

#[test]
fn a_redis_without_a_volume_in_its_file_is_a_cache() {
    let mut swarm = Swarm::with(&[]);
    swarm.declared = vec!["/data".into()];
    swarm.deploy("db: {image: redis}", "--protect").unwrap();
    assert_eq!(
        (&*args(&swarm), swarm.label("db", "stack.accepted")),
        ("", "cache")
    );
    // That has accepted nothing.
    let stated = file("image: redis, command: --appendonly no");
    has(&swarm.deploy(&stated, "").unwrap_err(), ACCEPT);
}

#[test]
fn where_we_cannot_help_a_deploy_asks_once() {
    for keys in [
        "image: 'mongo:8'",
        "image: bitnami/redis",
        "image: redis, command: redis-server /etc/redis.conf",
        "image: redis, command: --appendonly no",
        "image: redis, command: --appendfsync everysec",
        "image: redis, command: --dir /data/sub",
        "image: redis, entrypoint: /start",
        "image: redis, command: [sh, -c, 'redis-server --requirepass $$WORD']",
        "image: postgres, command: -c synchronous_commit=off",
    ] {
        let mut swarm = Swarm::with(&[]);
        has(&swarm.deploy(&file(keys), "--protect").unwrap_err(), ACCEPT);
        let accept = "--protect --accept=db:unsaved-writes";
        swarm.deploy(&file(keys), accept).unwrap();
        swarm.deploy(&file(keys), "").unwrap();
        // As 0.7.0 has deployed it.
        let labels = &mut swarm.facts.deployed[0].spec.labels;
        labels.remove("starling.stack.accepted").unwrap();
        swarm.deploy(&file(keys), "").unwrap();
        assert_eq!(swarm.label("db", "stack.accepted"), "unsaved-writes");
    }
    let mut swarm = Swarm::with(&[]);
    swarm
        .deploy(&file("image: mongo"), "--protect=rounds")
        .unwrap();
}

#[test]
fn a_dump_that_we_cannot_convert_is_never_ignored_unasked() {
    let mut swarm = Swarm::with(&[]);
    let plain = file("image: own, command: redis-server");
    swarm
        .deploy(&plain, "--protect --accept=db:unsaved-writes")
        .unwrap();
    let safe = file(&format!("image: own, command: redis-server {SAFE}"));
    let refusal = swarm.deploy(&safe, "").unwrap_err();
    has(&refusal, "exec app_db redis-cli config set appendonly yes`");
    swarm.deploy(&safe, "--accept=db:dump").unwrap();
    assert_eq!(swarm.label("db", "stack.accepted"), "");
    // The stack remembers neither that loss, nor a condition that has ended.
    has(&swarm.deploy(&plain, "").unwrap_err(), ACCEPT);
}

#[test]
fn a_redis_that_runs_with_the_settings_is_not_restarted() {
    let (mut swarm, safe) = (
        Swarm::with(&[]),
        file(&format!("image: redis, command: {SAFE}")),
    );
    swarm.deploy(&safe, "").unwrap();
    swarm.deploy(&safe, "--protect").unwrap();
    assert_eq!(args(&swarm), SAFE);
}
