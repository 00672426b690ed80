//! Stores that need a setting to keep what they have answered.

use super::Swarm;

#[test]
fn redis_is_told_to_write_before_it_answers() {
    let safe = "--appendonly yes --appendfsync always";
    let data = "volumes: [/data]";
    for (keys, flags, warns) in [
        (format!("image: 'redis:7', {data}"), "", true),
        (
            format!("image: 'example.com:5000/valkey/valkey', {data}"),
            "",
            true,
        ),
        (
            format!("image: own, command: /bin/redis-server --appendonly yes, {data}"),
            "",
            true,
        ),
        (
            format!("image: redis, command: {safe} --appendfsync no, {data}"),
            "",
            true,
        ),
        (
            format!("image: redis, command: [sh, -c, 'redis-server {safe}'], {data}"),
            "",
            false,
        ),
        (
            format!("image: redis-stack, environment: ['REDIS_ARGS={safe}'], {data}"),
            "",
            false,
        ),
        (format!("image: redis/insight, {data}"), "", false),
        (format!("image: redis, {data}"), "=rounds", false),
        (
            format!(
                "image: app, command: run redis://redis-server, environment: [HOST=redis-server], {data}"
            ),
            "",
            false,
        ),
        ("image: redis".into(), "", false),
    ] {
        let mut swarm = Swarm::with(&[]);
        let file = format!("cache: {{{keys}}}");
        swarm.deploy(&file, &format!("--protect{flags}")).unwrap();
        assert_eq!(swarm.said.contains(safe), warns, "{keys}: {}", swarm.said);
    }
}
