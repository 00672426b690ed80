//! Running `up` again on a project that has changed.

use super::*;
use cluster_tests::hosts::visitors::{Visitors, ask};

#[test]
fn only_what_has_changed_is_replaced_and_its_data_stays() -> Result<()> {
    with_app(|_, app| {
        app.write("key", "plain")?;
        app.write(".env", "TOKEN=first\nPASSWORD=one")?;
        app.write_compose_file(
            r#"
services:
  db:
    <<: *idle
    environment: [PASSWORD]
    logging: {options: {max-size: 1m}}
    volumes: [/data]
    secrets: [key, {source: token, uid: "7", gid: "8", mode: 0o440}]
    configs: [{source: motd, target: /etc/deep/motd}]
  side: {<<: *idle, network_mode: "service:db", volumes_from: [db]}
  other: {<<: *idle, entrypoint: []}
networks: {default: {internal: "${INTERNAL:-false}"}}
secrets: {token: {environment: TOKEN}, key: {file: key}}
configs: {motd: {content: welcome}}
"#,
        )?;
        app.compose("up -d")?;
        let script = "echo kept > /data/file; cd /run/secrets; stat -c %u:%g:%a token; cat token key /etc/deep/motd";
        assert_eq!(app.shell("db", script)?, "7:8:440\nfirstplainwelcome");
        app.write(".env", "TOKEN=second\nPASSWORD=two")?;
        assert_eq!(
            app.compose("up --plan")?,
            "recreate container app-db-1: environment.PASSWORD, secrets.token changed\n\
             keep     container app-other-1\n\
             recreate container app-side-1: it shares with db, which is new"
        );
        app.compose("up -d")?;
        assert_eq!(
            app.shell("db", "cat /data/file /run/secrets/token")?,
            "kept\nsecond"
        );
        app.write(".env", "TOKEN=second\nPASSWORD=two\nINTERNAL=true")?;
        app.compose("up -d side")?;
        ensure_contains(
            &app.host
                .cli_words("network inspect -f {{.Internal}} app_default", &[])?,
            "true",
        )?;
        assert_eq!(
            app.shell("side", "ping -c1 other >&2 && cat /data/file")?,
            "kept"
        );
        app.compose("down -v")?;
        assert_eq!(app.host.cli_words("volume ls -q", &[])?.trim(), "");
        Ok(())
    })
}

/// Each version starts to listen once the file `gate/VERSION` exists.
const WEB: &str = r#"
services:
  web:
    <<: *idle
    command: sh -c "test $V != broken || exit 9; echo $V > /tmp/index.html; until test -e /gate/$V; do sleep 0.05; done; exec httpd -f -h /tmp"
    volumes: [./gate:/gate]
    ports: ["8080:80"]
    healthcheck: {test: nc 127.0.0.1 80 -e true, interval: 100ms, retries: 1000}
    deploy: {update_config: {order: start-first}}
  client: *idle
"#;

#[test]
fn an_update_has_no_gap_even_if_it_fails_or_is_interrupted() -> Result<()> {
    with_app(|cluster, app| {
        let page = |address: &str| app.host.in_network(|| ask(address.parse()?));
        let by_name = || {
            app.shell("client", r"for i in 1 2 3 4 5 6; do printf 'GET / HTTP/1.0\r\n\r\n' | nc web 80 | tail -1; done | xargs")
        };
        app.write_compose_file(WEB)?;
        app.write(".env", "V=1")?;
        app.write("gate/1", "")?;
        app.compose("up --wait")?;
        let visitors = Visitors::start(cluster, [app.host].into_iter(), 8080)?;

        app.write(".env", "V=broken")?;
        ensure_contains(
            &app.expect_exit(1, "up -d")?,
            "app-web-1 was not replaced and keeps running",
        )?;
        assert_eq!(app.states()?, "app-client-1=running app-web-1=running");

        app.write(".env", "V=2")?;
        let interrupted = app.spawn("interrupted", "up -d")?;
        wait_for_output(&interrupted, "_app-web-1 Waiting")?;
        interrupted.stop()?;
        app.host.kill_daemon()?;
        app.host.start()?;
        assert_eq!(by_name()?, "1 1 1 1 1 1");
        ensure_contains(&app.compose("up --plan")?, "_app-web-1 takes over")?;
        app.write("gate/2", "")?;
        app.compose("up -d")?;
        assert_eq!(by_name()?, "2 2 2 2 2 2");
        assert_eq!(page("127.0.0.1:8080")?, "2");
        if app.compose("ps")?.contains("[::]:8080") {
            assert_eq!(page("[::1]:8080")?, "2");
        }
        assert_eq!(app.states()?, "app-client-1=running app-web-1=running");
        visitors.stop()?.all_answered()?;

        // If the new container dies after it has taken over, the port returns to the old one.
        app.write_compose_file(&WEB.replace("order:", "monitor: 5m, order:"))?;
        app.write(".env", "V=3")?;
        app.write("gate/3", "")?;
        let mut update = app.spawn("update", "up -d")?;
        eventually("the new container serves", DEADLINE, || {
            ensure_contains(&page("127.0.0.1:8080")?, "3")
        })?;
        let new = app.host.cli_words("ps -qf name=_app-web-1", &[])?;
        app.host.cli_words("kill", &[new.trim()])?;
        assert_eq!(update.ended(DEADLINE)?.code(), Some(1));
        assert_eq!(page("127.0.0.1:8080")?, "2");
        assert_eq!(by_name()?, "2 2 2 2 2 2");
        Ok(())
    })
}

#[test]
fn replicas_without_a_health_check_follow_update_config() -> Result<()> {
    with_app(|_, app| {
        let write_version = |version| {
            let update = "{order: start-first, parallelism: 2, delay: 1s, monitor: 200ms}";
            app.write_compose_file(&format!("services: {{a: {{<<: *idle, environment: [V={version}], deploy: {{replicas: 3, update_config: {update}}}}}}}"))
        };
        write_version(1)?;
        app.compose("up -d")?;
        write_version(2)?;
        app.compose("up -d")?;
        ensure_contains(&app.compose("exec --index 3 a env")?, "V=2")?;
        let line = "events --since 1 --until 0s -f type=container -f event=start -f event=die --format {{.Action}},{{.TimeNano}}";
        let events = app.host.cli_words(line, &[])?;
        let (actions, times): (Vec<&str>, Vec<&str>) = events
            .lines()
            .skip(3)
            .filter_map(|it| it.split_once(','))
            .unzip();
        assert_eq!(actions, ["start", "start", "die", "die", "start", "die"]);
        let pause = Duration::from_nanos(times[4].parse::<u64>()? - times[3].parse::<u64>()?);
        ensure!(pause >= Duration::from_secs(1), "{events}");
        Ok(())
    })
}

#[test]
fn a_failed_up_reports_it_and_keeps_the_old_version_running() -> Result<()> {
    with_app(|_, app| {
        app.write_compose_file(
            r#"
services:
  db: {<<: *idle, environment: [DB]}
  migrate: {image: IMAGE, command: "${MIGRATE:-true}"}
  web:
    <<: *idle
    user: "${WEB_USER:-0}"
    ports: ["8080:80"]
    volumes: [/data]
    links: [db:database]
    env_file: web.env
    depends_on: {migrate: {condition: service_completed_successfully}}
networks: {default: {labels: {round: "${ROUND:-1}"}}}
"#,
        )?;
        app.write("web.env", "")?;
        app.compose("up -d")?;
        app.shell("web", "echo kept > /data/file")?;
        let web = |format| app.host.cli_words("inspect app-web-1 -f", &[format]);
        let (id, started) = (web("{{.Id}}")?, web("{{.State.StartedAt}}")?);
        let ensure_running = || {
            assert_eq!(
                app.states()?,
                "app-db-1=running app-migrate-1=exited app-web-1=running"
            );
            ensure_contains(
                &app.shell("web", "ping -c1 database && cat /data/file")?,
                "kept",
            )
        };

        // A failed migration fails `up`, even though its dependent is unchanged.
        app.write(".env", "MIGRATE=false")?;
        ensure_contains(
            &app.expect_exit(1, "up -d")?,
            "didn't complete successfully",
        )?;

        // The restart that the new `db` requires is deferred until the migration succeeds.
        app.write(".env", "MIGRATE=false\nDB=2")?;
        app.expect_exit(1, "up -d")?;
        assert_eq!(web("{{.State.StartedAt}}")?, started);
        app.write(".env", "DB=2")?;
        app.compose("up -d")?;
        assert_ne!(web("{{.State.StartedAt}}")?, started);
        ensure_contains(&app.compose("up --plan")?, "keep     container app-web-1")?;

        app.write(".env", "DB=2\nWEB_USER=nobdy")?;
        ensure_contains(
            &app.expect_exit(1, "up -d")?,
            "app-web-1 was not replaced and is running again",
        )?;
        assert_eq!(web("{{.Id}}")?, id);
        ensure_running()?;

        // A one-off container that recreates the network briefly disconnects the service.
        app.write(".env", "DB=2\nROUND=2")?;
        app.compose("run --rm web true")?;
        ensure_running()?;

        fs::remove_file(app.dir.join("web.env"))?;
        ensure_contains(&app.expect_exit(1, "up -d")?, "web.env: no such file")?;
        app.compose("down")?;
        assert_eq!(app.states()?, "");
        Ok(())
    })
}

#[test]
fn dependents_follow_a_container_through_replacement_and_rollback() -> Result<()> {
    with_app(|_, app| {
        app.write_compose_file(
            r#"
services:
  owner: {<<: *idle, user: "${OWNER:-0}"}
  side: {<<: *idle, network_mode: "service:owner"}
  db: {<<: *idle, network_mode: bridge, environment: [DB]}
  web: {<<: *idle, network_mode: bridge, links: ["db:base"]}
"#,
        )?;
        app.compose("up -d")?;
        app.write(".env", "OWNER=nobdy\nDB=2")?;
        ensure_contains(
            &app.expect_exit(1, "up -d")?,
            "app-owner-1 was not replaced and is running again",
        )?;
        let namespace = |service| app.shell(service, "readlink /proc/self/ns/net");
        assert_eq!(namespace("side")?, namespace("owner")?);
        ensure_contains(&app.shell("web", "cat /etc/hosts")?, "base")
    })
}

#[test]
fn a_replacement_that_is_slow_or_cut_short_leaves_one_version_running() -> Result<()> {
    with_app(|_, app| {
        let write_version = |version, grace| {
            app.write_compose_file(&format!("services: {{a: {{image: IMAGE, command: sleep 600, environment: [V={version}], stop_grace_period: {grace}}}}}"))
        };
        write_version(1, "2s")?;
        app.compose("up -d")?;
        write_version(2, "10m")?;
        ensure_contains(
            &app.expect_exit(1, "up --wait --wait-timeout 1")?,
            "not healthy after 1s",
        )?;
        assert_eq!(app.shell("a", "echo $V")?, "2");

        write_version(3, "0s")?;
        let interrupted = app.spawn("interrupted", "up -d")?;
        wait_for_output(&interrupted, "Stopping")?;
        interrupted.stop()?;
        app.compose("kill")?;
        app.expect_exit(137, "wait a")?;
        app.compose("start")?;
        assert_eq!(app.compose("ps --format {{.Name}}")?, "app-a-1");
        assert_eq!(app.shell("a", "echo $V")?, "2");
        Ok(())
    })
}
