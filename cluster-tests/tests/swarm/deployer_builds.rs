//! Builds by deployers: what they can reach, and their limits. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::registries::{REGISTRY, registry, sh};
use cluster_tests::hosts::{Cluster, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

use crate::backup::has;
use crate::registry_credentials::{HASH, PASSWORD, USER};

/// A shell with the deployers `shop` and `blog`, each for the stack of its name.
struct Team<'a>(Reader<'a>);

fn deploy(user: &str, stack: &str) -> String {
    format!(
        "BUILDKIT_PROGRESS=plain starling --context {user} stack deploy --build --atomic -c app/compose.yaml {stack}"
    )
}

impl<'a> Team<'a> {
    fn new(cluster: &'a Cluster) -> Result<Team<'a>> {
        let reader = Reader::new(cluster)?;
        reader.sh(
            "mkdir app; starling swarm update --api-port 2376; starling tag busybox shared.invalid/busybox
             for name in shop blog; do
                 starling user create $name --role deployer --stack $name --build --output $name.tar
                 starling context import $name $name.tar
             done",
        )?;
        Ok(Team(reader))
    }

    fn says(&self, script: &str, text: &str) -> Result<()> {
        has(&self.0.sh(script)?, text)
    }

    /// Writes the application. `build` has further keys of its section.
    fn writes(&self, steps: &str, mut build: Value) -> Result<()> {
        build["context"] = ".".into();
        let file = json!({"services": {"web": {
            "image": format!("{REGISTRY}/app"), "build": build, "command": "sleep 1d", "stop_signal": "SIGKILL",
            "deploy": {"mode": "global", "update_config": {"monitor": "200ms", "parallelism": 0}},
        }}});
        let app = self.0.dir().join("app");
        fs::write(app.join("compose.yaml"), file.to_string())?;
        Ok(fs::write(
            app.join("Dockerfile"),
            format!("FROM busybox\n{steps}\n"),
        )?)
    }

    fn fails(&self, steps: &str, build: Value, why: &str) -> Result<()> {
        self.writes(steps, build)?;
        self.says(&format!("! {}", deploy("shop", "shop")), why)
    }

    fn image_id(&self, name: &str) -> Result<String> {
        Ok(self
            .0
            .sh(&format!("starling image inspect -f {{{{.Id}}}} {name}"))?
            .trim()
            .into())
    }
}

#[test]
fn a_deployers_build_shares_nothing_with_other_stacks() -> Result<()> {
    let cluster = Cluster::builder().workers(1).ask_registries().start()?;
    let (team, manager) = (Team::new(&cluster)?, cluster.host("m1"));
    let (none, app) = (|| json!({}), format!("{REGISTRY}/app"));

    // Equal steps and one directory, which would come from the caches.
    team.0.sh("head -c 3000000 /dev/urandom >app/large")?;
    team.writes("COPY large /\nRUN --mount=type=cache,target=/c cat /proc/sys/kernel/random/uuid >>/c/all && cp /c/all /all", none())?;
    let mut seen = Vec::new();
    for (user, stack) in [("default", "bank"), ("shop", "shop"), ("blog", "blog")] {
        team.says(&deploy(user, stack), "transferring context: 3")?;
        let own = team.0.sh(&format!(
            "starling service exec {stack}_web cat /all 2>/dev/null"
        ))?;
        ensure!(
            own.lines().count() == 1 && !seen.contains(&own),
            "{own} after {seen:?}"
        );
        seen.push(own);
    }
    team.says(&format!("starling run --rm {app} cat /all"), &seen[0])?;
    team.says(&deploy("shop", "shop"), "shop_web is up to date")?;
    team.says(
        &deploy("shop", "shop").replace("--build", ""),
        "shop_web is up to date",
    )?;

    let of_blog = manager.api().get("/services/blog_web")?["Starling"]["ImageID"].clone();
    let of_blog = of_blog.as_str().unwrap_or_default();
    team.says(
        &format!("starling --context blog image inspect {of_blog}"),
        "RootFS",
    )?;
    team.says(
        &format!("! starling --context shop image inspect {of_blog}"),
        "No such image",
    )?;
    let spec = json!({"Name": "shop_copy", "Labels": {"com.docker.stack.namespace": "shop"}, "TaskTemplate": {"ContainerSpec": {"Image": app}}});
    for id in [of_blog, &team.image_id(&app)?] {
        let url = format!(
            "https://{}:2376/services/create?builtImage={id}",
            manager.address()
        );
        let curl = "tar -xf shop.tar; cd tls/docker; curl -s --noproxy '*' --cacert ca.pem --cert cert.pem --key key.pem";
        team.says(
            &format!("{curl} --json '{spec}' '{url}'"),
            "is not on this manager",
        )?;
    }

    // The manager has this image, but its registry must admit the deployer too.
    let users = manager.dir().join("users");
    fs::write(&users, format!("{USER}:{HASH}\n"))?;
    let server = registry(
        manager,
        REGISTRY,
        json!({"auth": {"htpasswd": {"realm": "closed", "path": users}}}),
    )?;
    let login = format!("starling login -u {USER} -p {PASSWORD} {REGISTRY}");
    team.0.sh(&format!(
        "{login}; starling push {app}; starling logout {REGISTRY}"
    ))?;
    team.fails(
        &format!("COPY --from={app} /all /"),
        none(),
        "only if an admin has tagged it",
    )?;
    team.0.sh(&format!(
        "{login}; starling tag busybox {app}; {}",
        deploy("shop", "shop")
    ))?;
    ensure!(
        team.image_id(&app)? == team.image_id("busybox")?,
        "the pull has moved a tag"
    );
    drop(server);

    team.says(
        &format!("! {}", deploy("shop", "bank")),
        "only for its own stacks",
    )?;
    for command in [
        "starling --context shop build app",
        "starling --context shop builder prune -f",
        "starling --context shop builder du",
    ] {
        team.says(&format!("! {command}"), "deployer")?;
    }
    cluster.take_down()
}

#[test]
fn a_deployers_build_neither_reaches_nor_starves_the_manager() -> Result<()> {
    let limits = [
        "--builder=deployers.memory=200m",
        "--builder=deployers.disk=40m",
        "--builder=deployers.timeout=20s",
    ];
    let cluster = Cluster::builder()
        .daemon_args(&limits)
        .without_image()
        .without_swarm()
        .start()?;
    let manager = cluster.host("m1");
    manager.stop_daemon()?;
    sh(manager, "mount -t tmpfs -o size=512m tmpfs data")?;
    manager.start()?;
    cluster.load_image()?;
    cluster.form_swarm()?;
    let (team, none) = (Team::new(&cluster)?, || json!({}));

    team.fails(
        "",
        json!({"network": "host"}),
        "cannot use a network of the host",
    )?;
    team.fails("", json!({"privileged": true}), "cannot use entitlements")?;
    team.fails(
        "RUN --network=host true",
        none(),
        "cannot use RUN --network=host",
    )?;
    team.fails(
        "ADD http://127.0.0.1:2376/ /page",
        none(),
        "cannot use ADD with a URL",
    )?;
    team.fails(
        "RUN mknod /disk b 7 0 && head -c1 /disk",
        none(),
        "not permitted",
    )?;
    team.fails(
        "RUN --mount=type=cache,target=/c,from=busybox true",
        none(),
        "cannot use a cache mount with from=",
    )?;
    team.0
        .sh("starling run -d --init --name inner busybox httpd -f -h /etc")?;
    let inner = team
        .0
        .sh("starling inspect -f '{{.NetworkSettings.Networks.bridge.IPAddress}}' inner")?;
    team.fails(
        &format!("RUN timeout 3 wget -qO- {}/hosts || exit 42", inner.trim()),
        none(),
        "exit code: 42",
    )?;
    team.0.sh("starling build app; starling rm -f inner")?;

    team.fails(
        "RUN dd if=/dev/zero of=/dev/null bs=300M count=1",
        none(),
        "ran out of memory",
    )?;
    team.fails(
        "RUN for n in 1 2 3; do head -c 20000000 /dev/zero >/$n; done; sleep 1d",
        none(),
        "40MiB fuller",
    )?;

    let steps_are = |count: usize| {
        eventually("the steps", DEADLINE, || {
            let found = manager.container_processes().len();
            ensure!(found == count, "{found}");
            Ok(())
        })
    };
    let logs = |user: &str, text: &str| {
        eventually(text, DEADLINE, || {
            team.says(&format!("cat {user}.log"), text)
        })
    };
    let start = |user: &str| {
        team.0.sh(&format!(
            "({} || echo ended) >{user}.log 2>&1 &",
            deploy(user, user)
        ))
    };
    team.writes(r#"RUN ["sleep", "777"]"#, none())?;
    start("shop")?;
    steps_are(1)?;
    start("blog")?;
    logs("blog", "waiting for another deployer's build")?;
    logs("shop", "took more than 20s")?;
    logs("blog", "RUN [")?;
    team.0.sh("starling user update --build=false blog")?;
    logs("blog", "ended")?;
    steps_are(0)?;
    team.0.sh("! grep 'took more' blog.log")?;
    team.says(
        &format!("! {}", deploy("blog", "blog")),
        "user update --build",
    )?;
    cluster.take_down()
}
