//! Images that were built on a manager, or whose registry is gone, reach the nodes that need them.
//! Needs root, docker-registry and Docker's command line.

use std::fs;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::service::{RUN_UNTIL_STOPPED, ids, settled, summary, update_over};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually, rootfs_tar};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// The registry of this test runs on `m1`, during the last step only.
const REGISTRY: &str = "10.211.0.11:5000";
const APP: &str = "10.211.0.11:5000/app:1";
const WEB: &str = "shop_web";

#[test]
fn images_reach_nodes_without_a_registry() -> Result<()> {
    let story = Story::begin("images travel between nodes");
    let cluster = story.step("1 manager with a base image, 2 workers without", || {
        let cluster = Cluster::builder()
            .workers(2)
            .without_image()
            .ask_registries()
            .daemon_args(&["--insecure-registry", REGISTRY])
            .start()?;
        let import = format!("/images/create?fromSrc=-&repo={IMAGE}");
        cluster.host("m1").api().upload(&import, rootfs_tar()?)?;
        Ok::<_, anyhow::Error>(cluster)
    })?;
    let shop = Shop(&cluster);
    let first = story.step("one command builds and deploys", || shop.deploy())?;
    story.step("a rebuilt tag is an update; a rollback is exact", || {
        shop.rebuild_and_roll_back(&first)
    })?;
    story.step("a replacement starts while the registry is gone", || {
        shop.outage()
    })?;
    story.step("removing a node warns of last copies", || shop.last_copy())?;
    cluster.take_down()
}

struct Shop<'a>(&'a Cluster);

impl Shop<'_> {
    fn manager(&self) -> &Host {
        self.0.host("m1")
    }

    /// Writes the sources, and returns their directory.
    fn edit(&self, version: &str) -> Result<String> {
        let dir = self.manager().dir().join("shop");
        fs::create_dir_all(&dir)?;
        fs::write(dir.join("version"), version)?;
        fs::write(
            dir.join("Dockerfile"),
            format!("FROM {IMAGE}\nCOPY version /"),
        )?;
        let web = json!({
            "build": ".",
            "image": APP,
            "command": ["sh", "-c", RUN_UNTIL_STOPPED.replace('$', "$$")],
            "deploy": {
                "placement": {"constraints": ["node.hostname == w1"]},
                "update_config": {"monitor": "200ms"},
                "rollback_config": {"monitor": "200ms"},
            },
        });
        let file = json!({"services": {"web": web}});
        fs::write(dir.join("compose.yaml"), file.to_string())?;
        Ok(dir.display().to_string())
    }

    /// Builds a version, and returns its ID.
    fn build(&self, version: &str) -> Result<String> {
        let dir = self.edit(version)?;
        self.manager().cli_words("build -q -t", &[APP, &dir])?;
        self.built()
    }

    fn built(&self) -> Result<String> {
        (self.manager()).docker_words("image inspect --format {{.Id}}", &[APP])
    }

    /// Waits until the service's only task on a host runs this version.
    fn runs(&self, service: &str, host: &str, version: &str) -> Result<()> {
        let (api, host) = (self.manager().api(), self.0.host(host));
        eventually("the task runs the version", DEADLINE, || {
            let container = host.docker_words("ps -q --filter", &[&format!("name={service}")])?;
            ensure!(!container.is_empty(), "{}", summary(&api, service)?);
            let has = host.docker_words("exec", &[&container, "cat", "/version"])?;
            ensure!(has == version, "{has}:\n{}", summary(&api, service)?);
            Ok(())
        })?;
        settled(&api, service, 1, DEADLINE).map(drop)
    }

    fn holders(&self, id: &str, count: usize) -> Result<()> {
        eventually("the leader knows the holders", DEADLINE, || {
            let all = self.manager().api().get("/swarm/images")?;
            let mut images = all.as_array().into_iter().flatten();
            let holders = images.find(|it| it["ID"] == id).map(|it| &it["Nodes"]);
            let holders = holders.and_then(Value::as_array).map(Vec::len);
            ensure!(holders == Some(count), "{id}: {all}");
            Ok(())
        })
    }

    fn deploy(&self) -> Result<String> {
        let file = self.edit("one")? + "/compose.yaml";
        let deploy = "stack deploy --build --detach=false shop -c";
        self.manager().cli_words(deploy, &[&file])?;
        let id = self.built()?;
        // The worker without a task gets a copy too. A deploy does not wait for it if a session breaks meanwhile.
        self.holders(&id, 3)?;
        self.0.host("w2").docker_words("image inspect", &[&id])?;
        self.runs(WEB, "w1", "one")?;
        let service = self.manager().api().get(&format!("/services/{WEB}"))?;
        ensure!(
            service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == APP
                && service["Starling"]["ImageID"] == id,
            "{service}"
        );
        let again = self.manager().cli_words(deploy, &[&file])?;
        ensure!(again.contains("shop_web is up to date"), "{again}");
        Ok(id)
    }

    fn rebuild_and_roll_back(&self, first: &str) -> Result<()> {
        let (host, api) = (self.manager(), self.manager().api());
        let before = ids(&settled(&api, WEB, 1, DEADLINE)?);
        let second = self.build("two")?;
        host.docker_words("service scale -d shop_web=1", &[])?;
        host.docker_words("service update -d --label-add a=b", &[WEB])?;
        let service = api.get(&format!("/services/{WEB}"))?;
        ensure!(service["Starling"]["ImageID"] == first, "{service}");
        ensure!(ids(&settled(&api, WEB, 1, DEADLINE)?) == before);

        host.docker_words("service update -d --image", &[APP, WEB])?;
        self.runs(WEB, "w1", "two")?;
        ensure!(update_over(&api, WEB, DEADLINE)? == "completed");
        self.holders(&second, 3)?;
        // The first image has no name anywhere now, and no container on these hosts.
        for name in ["m1", "w2"] {
            self.0.host(name).docker_words("image prune -f", &[])?;
            self.0.host(name).docker_words("image inspect", &[first])?;
        }
        host.docker_words("service rollback -d", &[WEB])?;
        self.runs(WEB, "w1", "one")
    }

    fn outage(&self) -> Result<()> {
        let host = self.manager();
        let config = host.dir().join("registry.json");
        let text =
            json!({"version": "0.1", "storage": {"inmemory": {}}, "http": {"addr": REGISTRY}});
        fs::write(&config, text.to_string())?;
        let path = config.to_str().context("a path")?;
        let registry = host.run("registry", &["docker-registry", "serve", path])?;
        let id = self.build("three")?;
        eventually("the image is pushed", DEADLINE, || {
            host.docker_words("push", &[APP])
        })?;
        host.docker_words("image rm", &[APP])?;
        let create =
            "service create -d --name pulled --update-monitor 200ms --constraint node.hostname==w1";
        host.docker_words(create, &[APP, "sh", "-c", RUN_UNTIL_STOPPED])?;
        self.runs("pulled", "w1", "three")?;
        self.holders(&id, 2)?;
        registry.stop()?;
        let moves = "service update -d --constraint-rm node.hostname==w1 --constraint-add node.hostname==w2 pulled";
        host.docker_words(moves, &[])?;
        self.runs("pulled", "w2", "three")
    }

    fn last_copy(&self) -> Result<()> {
        let host = self.manager();
        let id = self.build("four")?;
        host.docker_words("service create -d --name idle --replicas 0", &[APP])?;
        self.holders(&id, 3)?;
        // Without a lookup, only `--image` moves the pin.
        let id = self.build("five")?;
        let update = host.try_cli(&["service", "update", "-d", "--env-add", "A=b", "idle"])?;
        let printed = String::from_utf8(update.stderr)?;
        ensure!(printed.contains("keeps its image, although"), "{printed}");
        eventually("the update meets no other write", DEADLINE, || {
            host.cli_words("service update -d --no-resolve-image idle --image", &[APP])
        })?;
        self.holders(&id, 3)?;
        // Drained nodes make no new copies.
        host.cli_words("node drain m1 w1", &[])?;
        eventually("only w2 holds the image", DEADLINE, || {
            for name in ["m1", "w1"] {
                self.0.host(name).try_docker(&["image", "rm", "-f", &id])?;
            }
            let removal = host.try_cli(&["node", "rm", "w2"])?;
            let printed = String::from_utf8(removal.stderr)?;
            ensure!(printed.contains("w2 has the last copy"), "{printed}");
            Ok(())
        })
    }
}
