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
fn a_project_lives_in_the_order_of_its_dependencies() -> Result<()> {
    story(|_, app| {
        app.describe(SHOP)?;
        app.write("note", "hello")?;
        has(&app.compose("up --plan")?, "create   volume app_data")?;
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
        has(
            &app.compose("ps --format json db")?,
            r#""Health":"healthy""#,
        )?;
        has(&app.compose("top web")?, "sleep 600")?;
        has(&app.compose("images")?, "starling-test")?;
        has(&app.compose("ls -a")?, "exited(1), running(2)")?;
        has(
            &app.compose("events --json --since 10m --until 0s web")?,
            r#""action":"restart""#,
        )?;
        let dir = app.dir.display();
        app.compose(&format!("cp {dir}/note db:/copy"))?;
        app.compose(&format!("cp db:/copy {dir}/back"))?;
        assert_eq!(fs::read_to_string(app.dir.join("back"))?, "hello");
        app.exits(1, "exec web false")?;
        assert_eq!(app.compose("run --rm -e A=b web printf %s -x")?, "-x");
        app.exits(1, "run --rm --no-deps --entrypoint false web")?;

        app.compose("pause db")?;
        assert_eq!(app.compose("ps --services --status paused")?, "db");
        app.compose("unpause")?;
        app.compose("kill web")?;
        app.exits(137, "wait web")?;
        app.compose("rm -f web")?;
        app.compose("create")?;
        has(&app.states()?, "app-web-1=created")?;

        // Without the file.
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
fn what_cannot_start_says_why() -> Result<()> {
    story(|_, app| {
        for (first, condition, why) in [
            (
                "healthcheck: {test: 'echo no disk; false', interval: 20ms, retries: 1}",
                "healthy",
                r#"app-a-1 is unhealthy; its check says "no disk""#,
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
            app.describe(&format!("services:\n  a: {{<<: *idle, {first}}}\n  b: {{<<: *idle, depends_on: {{a: {{condition: service_{condition}}}}}}}"))?;
            has(&app.exits(1, "up -d")?, why)?;
            has(&app.states()?, "app-b-1=created")?;
        }
        Ok(())
    })
}

#[test]
fn two_directories_of_one_name_leave_each_other_alone() -> Result<()> {
    story(|_, app| {
        let other = App {
            host: app.host,
            dir: app.host.dir().join("other/app"),
        };
        app.describe("services: {a: *idle, b: *idle}")?;
        other.describe("services: {a: *idle}")?;
        app.compose("up -d --scale a=3")?;
        for command in ["up -d", "down"] {
            has(&other.exits(1, command)?, "--adopt")?;
        }
        assert_eq!(app.compose("ps -q")?.lines().count(), 4);
        has(
            &other.exits(0, "up -d --adopt")?,
            "orphan containers (app-b-1)",
        )?;
        other.compose("up -d --remove-orphans")?;
        other.compose("scale a=2")?;
        assert_eq!(other.states()?, "app-a-1=running app-a-2=running");

        other.compose("down")?;
        for one in [app, &other] {
            one.describe("services: {a: {<<: *idle, volumes: ['data:/data']}}\nvolumes: {data: }")?;
        }
        app.compose("run --rm a touch /data/kept")?;
        has(&other.exits(0, "up --plan")?, "app_data has the data of")?;
        has(&other.exits(0, "down -v")?, "volume rm app_data")?;
        assert_eq!(app.compose("run --rm a ls /data")?, "kept");
        has(&app.exits(0, "down -v")?, "Volume app_data Removed")
    })
}

/// Needs docker-registry.
#[test]
fn images_are_built_pushed_and_pulled_by_their_policy() -> Result<()> {
    story(|_, app| {
        let dir = app.dir.display();
        app.write("registry.yml", &format!("version: 0.1\nstorage: {{filesystem: {{rootdirectory: {dir}/blobs}}}}\nhttp: {{addr: '127.0.0.1:5000'}}"))?;
        let registry = app.host.run(
            "registry",
            &["docker-registry", "serve", &format!("{dir}/registry.yml")],
        )?;
        app.write("token", "sesame")?;
        app.write("src/Other", "FROM base\nARG WORD\nRUN --mount=type=secret,id=token echo $WORD $(wc -c < /run/secrets/token) >> /word")?;
        app.describe(r#"
services:
  base:
    build: {context: src, dockerfile_inline: "FROM IMAGE\nRUN echo base > /word"}
    scale: 0
  web:
    image: 127.0.0.1:5000/web:1
    build: {context: src, dockerfile: Other, args: [WORD=one], secrets: [token], additional_contexts: {base: "service:base"}}
secrets: {token: {file: token}}
"#)?;
        app.compose("build --build-arg WORD=two web")?;
        says(&registry, "listening on")?;
        app.compose("push")?;
        assert_eq!(
            app.compose("run --rm --build web cat /word")?,
            "base\none 6"
        );
        has(
            &app.compose("config --resolve-image-digests")?,
            "web:1@sha256:",
        )?;
        app.compose("pull")?;
        assert_eq!(app.compose("run --rm web cat /word")?, "base\ntwo 6");
        app.compose("down --rmi all")?;
        for (policy, pulls) in [
            ("missing", true),
            ("missing", false),
            ("daily", false),
            ("always", true),
        ] {
            app.describe(&format!("services: {{web: {{<<: *idle, image: '127.0.0.1:5000/web:1', pull_policy: {policy}}}}}"))?;
            assert_eq!(
                app.exits(0, "create")?.contains("Pulled"),
                pulls,
                "{policy}"
            );
        }
        registry.stop()
    })
}
