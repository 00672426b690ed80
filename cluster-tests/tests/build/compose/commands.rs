//! From `up` to `down`.

use super::*;

const SHOP: &str = r#"
services:
  db:
    <<: *idle
    command: sh -c "sleep 0.2; echo db >> /data/order; echo serving; touch /ready; exec sleep 600"
    healthcheck: {test: test -e /ready, interval: 50ms, retries: 1000}
    volumes: [data:/data]
  migrate:
    image: IMAGE
    command: sh -c "echo migrate >> /data/order"
    volumes: [data:/data]
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *idle
    ports: ["8080:80"]
    links: [db:database]
    volumes: [data:/data, ./note:/note:ro, ./made:/made]
    depends_on: {migrate: {condition: service_completed_successfully}}
    pre_start: [{command: sh -c "echo pre_start >> /data/order"}]
    post_start: [{command: sh -c "echo post_start >> /data/order"}]
    pre_stop: [{command: sh -c "echo pre_stop >> /data/order"}]
volumes: {data: }
"#;

#[test]
fn lifecycle_commands_follow_dependency_order() -> Result<()> {
    with_app(|_, app| {
        app.write_compose_file(SHOP)?;
        app.write("note", "hello")?;
        ensure_contains(&app.compose("up --plan")?, "create   volume app_data")?;
        assert_eq!(app.states()?, "");
        app.compose("up --wait")?;
        let ids = app.compose("ps -aq")?;
        app.compose("up -d")?;
        assert_eq!(app.compose("ps -aq")?, ids);
        assert_eq!(
            app.states()?,
            "app-db-1=running app-migrate-1=exited app-web-1=running"
        );
        assert_eq!(
            app.shell(
                "web",
                "ping -c1 db >&2 && ping -c1 database >&2 && cat /note"
            )?,
            "hello"
        );
        app.compose("restart web")?;
        assert_eq!(
            app.shell("db", "xargs < /data/order")?,
            "db migrate pre_start post_start pre_stop post_start"
        );

        assert_eq!(app.compose("logs db")?, "db-1  | serving");
        assert_eq!(app.compose("port web 80")?, "0.0.0.0:8080");
        ensure_contains(
            &app.compose("ps --format json db")?,
            r#""Health":"healthy""#,
        )?;
        ensure_contains(&app.compose("top web")?, "sleep 600")?;
        ensure_contains(&app.compose("images")?, "starling-test")?;
        ensure_contains(&app.compose("ls -a")?, "exited(1), running(2)")?;
        ensure_contains(
            &app.compose("events --json --since 10m --until 0s web")?,
            r#""action":"restart""#,
        )?;
        let dir = app.dir.display();
        app.compose(&format!("cp {dir}/note db:/copy"))?;
        app.compose(&format!("cp db:/copy {dir}/back"))?;
        assert_eq!(fs::read_to_string(app.dir.join("back"))?, "hello");
        app.expect_exit(1, "exec web false")?;
        assert_eq!(app.compose("run --rm -e A=b web printf %s -x")?, "-x");
        app.expect_exit(1, "run --rm --no-deps --entrypoint false web")?;

        app.compose("pause db")?;
        assert_eq!(app.compose("ps --services --status paused")?, "db");
        app.compose("unpause")?;
        app.compose("kill web")?;
        app.expect_exit(137, "wait web")?;
        app.compose("rm -f web")?;
        app.compose(&format!(
            "run -d --no-deps --service-ports --name once -v {dir}/note:/more web"
        ))?;
        ensure_contains(
            &app.host.cli_words("port once", &[])?,
            "80/tcp -> 0.0.0.0:8080",
        )?;
        assert_eq!(app.host.cli_words("exec once cat /more", &[])?, "hello");
        ensure_contains(&app.compose("stats --no-stream db")?, "app-db-1")?;
        app.host.cli_words("rm -f once", &[])?;
        app.compose("create")?;
        ensure_contains(&app.states()?, "app-web-1=created")?;

        let before = app.states()?;
        ensure_contains(
            &app.compose("down -v --dry-run")?,
            "remove   volume app_data",
        )?;
        assert_eq!(app.states()?, before);
        app.host.cli_words("volume inspect app_data", &[])?;

        // These commands work without the Compose file.
        app.host.cli_words("compose -p app stop", &[])?;
        assert_eq!(app.compose("ps -q")?, "");
        app.host.cli_words("compose -p app start --wait", &[])?;
        assert_eq!(app.compose("ps --services")?, "db\nweb");
        app.host.cli_words("compose -p app down -v", &[])?;
        for list in ["ps -aq", "volume ls -q", "network ls -qf name=app"] {
            assert_eq!(app.host.cli_words(list, &[])?.trim(), "");
        }
        Ok(())
    })
}

#[test]
fn a_failed_start_reports_its_cause() -> Result<()> {
    with_app(|_, app| {
        for (first, condition, why) in [
            (
                "healthcheck: {test: 'echo no disk; false', interval: 20ms, retries: 1}",
                "healthy",
                r#"app-a-1 is unhealthy; its health check reported "no disk""#,
            ),
            ("tty: true", "healthy", "has no healthcheck configured"),
            (
                "command: sh -c 'exit 3'",
                "completed_successfully",
                "didn't complete successfully: exit 3",
            ),
            (
                "pre_start: [{command: 'false'}]",
                "started",
                "pre_start[0] exited with code 1",
            ),
            (
                "post_start: [{command: 'false'}]",
                "started",
                "post_start of app-a-1 exited with status 1",
            ),
            (
                "image: absent, pull_policy: never",
                "started",
                "No such image: absent",
            ),
        ] {
            app.write_compose_file(&format!("services:\n  a: {{<<: *idle, {first}}}\n  b: {{<<: *idle, depends_on: {{a: {{condition: service_{condition}}}}}}}"))?;
            ensure_contains(&app.expect_exit(1, "up -d")?, why)?;
            ensure_contains(&app.states()?, "app-b-1=created")?;
        }
        Ok(())
    })
}

#[test]
fn wait_covers_all_services_and_optional_dependencies_do_not_block() -> Result<()> {
    with_app(|_, app| {
        let unhealthy_service = |retries| {
            format!(
                "a: {{<<: *idle, healthcheck: {{test: 'false', interval: 100ms, retries: {retries}}}}}"
            )
        };
        app.write_compose_file(&format!("services: {{{}}}", unhealthy_service(100_000)))?;
        app.compose("up -d")?;
        ensure_contains(
            &app.expect_exit(1, "up --wait --wait-timeout 1")?,
            "not healthy after 1s",
        )?;
        app.write_compose_file(&format!("services: {{{}}}", unhealthy_service(1)))?;
        ensure_contains(&app.expect_exit(1, "up --wait")?, "app-a-1 is unhealthy")?;

        let needs = "depends_on: {a: {condition: service_healthy, required: false}}";
        app.write_compose_file(&format!(
            "services: {{{}, b: {{<<: *idle, {needs}}}}}",
            unhealthy_service(1)
        ))?;
        ensure_contains(
            &app.expect_exit(0, "up -d")?,
            "optional dependency \"a\" failed",
        )?;
        ensure_contains(&app.states()?, "app-b-1=running")
    })
}

#[test]
fn a_dependency_may_crash_a_few_times_before_it_is_healthy() -> Result<()> {
    with_app(|_, app| {
        for (runs, code) in [(3, 0), (1000, 1)] {
            app.write_compose_file(&format!(r#"
services:
  db:
    <<: *idle
    command: sh -c "echo >> /runs; test $$(wc -l < /runs) = {runs} && touch /ready && exec sleep 600"
    restart: always
    healthcheck: {{test: test -e /ready, interval: 50ms, retries: 1000}}
  web: {{<<: *idle, depends_on: {{db: {{condition: service_healthy}}}}}}
"#))?;
            app.expect_exit(code, "up -d")?;
        }
        Ok(())
    })
}

#[test]
fn same_named_projects_do_not_affect_each_other() -> Result<()> {
    with_app(|_, app| {
        let other = App {
            host: app.host,
            dir: app.host.dir().join("other/app"),
        };
        app.write_compose_file("services: {a: *idle, b: *idle}")?;
        other.write_compose_file("services: {a: *idle}")?;
        app.compose("up -d --scale a=3")?;
        for command in ["up -d", "down"] {
            ensure_contains(&other.expect_exit(1, command)?, "--adopt")?;
        }
        assert_eq!(app.compose("ps -q")?.lines().count(), 4);
        ensure_contains(
            &other.expect_exit(0, "up -d --adopt")?,
            "orphan containers (app-b-1)",
        )?;
        other.compose("up -d --remove-orphans")?;
        other.compose("scale a=2")?;
        assert_eq!(other.states()?, "app-a-1=running app-a-2=running");

        other.compose("down")?;
        for one in [app, &other] {
            one.write_compose_file(
                "services: {a: {<<: *idle, volumes: ['data:/data']}}\nvolumes: {data: }",
            )?;
        }
        app.compose("run --rm a touch /data/kept")?;
        ensure_contains(
            &other.expect_exit(0, "up --plan")?,
            "app_data holds the data of",
        )?;
        ensure_contains(&other.expect_exit(0, "down -v")?, "volume rm app_data")?;
        assert_eq!(app.compose("run --rm a ls /data")?, "kept");
        ensure_contains(&app.expect_exit(0, "down -v")?, "Volume app_data Removed")
    })
}
