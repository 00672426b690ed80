//! A build belongs to the deploy that made it. Needs root and Docker's command line.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Host, IMAGE, Story, eventually};
use serde_json::{Value, json};
use test_support::DEADLINE;

/// No registry listens there.
const APP: &str = "127.0.0.1:1/shop";

/// A manager, with one directory of sources for all stacks.
struct Shop<'a>(&'a Host);

impl Shop<'_> {
    /// Writes the sources, and returns their directory. Services have no tasks, because their pins tell the code.
    fn edit(&self, version: &str, services: &[&str]) -> Result<String> {
        let dir = self.0.dir().join("shop");
        fs::create_dir_all(&dir)?;
        let dockerfile = format!("FROM {IMAGE}\nVOLUME /state /kept\nENV VERSION={version}");
        fs::write(dir.join("Dockerfile"), dockerfile)?;
        let service = json!({
            "build": ".",
            "image": APP,
            "environment": {"VERSION": version},
            "volumes": ["/cache", "kept:/kept/"],
            "deploy": {"replicas": 0, "update_config": {"monitor": "1ms"}},
        });
        let services = Value::from_iter(services.iter().map(|it| (*it, service.clone())));
        let file = json!({"services": services, "volumes": {"kept": {}}});
        fs::write(dir.join("compose.yaml"), file.to_string())?;
        Ok(dir.display().to_string())
    }

    /// Returns all that the command has printed.
    fn run(&self, line: &str) -> Result<String> {
        let output = self.0.try_cli(&Vec::from_iter(line.split_whitespace()))?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        println!("$ {line}\n{text}");
        ensure!(output.status.success(), "{line}: {text}");
        Ok(text)
    }

    fn deploy(&self, version: &str, services: &[&str], rest: &str) -> Result<String> {
        let dir = self.edit(version, services)?;
        self.run(&format!(
            "stack deploy -d=false -c {dir}/compose.yaml {rest}"
        ))
    }

    fn tagged(&self) -> Result<String> {
        self.0.cli_words("image inspect --format {{.Id}}", &[APP])
    }

    fn pins(&self, service: &str, id: &str) -> Result<()> {
        let service = self.0.api().get(&format!("/services/{service}"))?;
        ensure!(service["Starling"]["ImageID"] == id, "not {id}: {service}");
        Ok(())
    }
}

#[test]
fn a_deploy_that_builds_nothing_keeps_the_code() -> Result<()> {
    let story = Story::begin("builds of stacks");
    let cluster = Cluster::builder().managers(2).workers(0).start()?;
    let (shop, other) = (Shop(cluster.host("m1")), Shop(cluster.host("m2")));
    shop.deploy("one", &["web"], "--build prod")?;
    let first = shop.tagged()?;
    shop.deploy("branch", &["web"], "--build staging")?;
    let branch = shop.tagged()?;
    story.step("another stack's build changes no service", || {
        let said = shop.deploy("secret", &["web", "worker"], "--atomic prod")?;
        ensure!(said.contains("the old code stays") && said.contains("a deploy of stack staging"));
        shop.pins("prod_worker", &first)?;
        shop.run("service update -d --force prod_web")?;
        let file = shop.0.dir().join("docker.json");
        let web = json!({"image": APP, "deploy": {"replicas": 0}});
        fs::write(
            &file,
            json!({"version": "3", "services": {"web": web}}).to_string(),
        )?;
        eventually("the update meets no other write", DEADLINE, || {
            (shop.0).docker_words("stack deploy prod -c", &[&file.display().to_string()])
        })?;
        shop.pins("prod_web", &first)?;
        other.deploy("elsewhere", &["web", "mail"], "prod")?;
        other.pins("prod_web", &first)?;
        other.pins("prod_mail", &first)
    })?;
    story.step("the dry run warns of anonymous volumes", || {
        let said = shop.deploy("one", &["web"], "--dry-run prod")?;
        ensure!(said.contains("/cache is an anonymous") && said.contains("/state an anonymous"));
        ensure!(said.matches("anonymous").count() == 2);
        Ok(())
    })?;
    story.step("a build that was rolled back stays away", || {
        shop.deploy("two", &["web"], "--build --prune prod")?;
        let second = shop.tagged()?;
        shop.pins("prod_web", &second)?;
        shop.run("stack rollback --to 1 prod")?;
        shop.deploy("secret", &["web"], "prod")?;
        shop.pins("prod_web", &first)?;
        shop.deploy("two", &["web"], "--build prod")?;
        shop.pins("prod_web", &second)
    })?;
    story.step("tags that were set in other ways are taken", || {
        shop.run(&format!("tag {branch} {APP}"))?;
        shop.deploy("two", &["web"], "prod")?;
        shop.pins("prod_web", &branch)?;
        let dir = shop.edit("three", &["web"])?;
        shop.run(&format!("compose -p prod -f {dir}/compose.yaml build"))?;
        shop.deploy("three", &["web"], "prod")?;
        shop.pins("prod_web", &shop.tagged()?)
    })?;
    story.step("a deploy takes its build, though the name has moved", || {
        let spec = json!({"Name": "race_web", "Labels": {"com.docker.stack.namespace": "race"},
            "Mode": {"Replicated": {"Replicas": 0}}, "TaskTemplate": {"ContainerSpec": {"Image": APP}}});
        let request = json!({"Services": [{"Spec": spec, "BuiltImage": first}]});
        (shop.0.api()).post("/stacks/race/deploy?resolveImage=1", &request)?;
        shop.pins("race_web", &first)
    })?;
    story.step("a build of 0.4.0 belongs to the stack that runs it", || {
        shop.deploy("old", &["web"], "--build staging")?;
        let (old, before) = (shop.tagged()?, shop.0.api().get("/services/prod_web")?);
        shop.0.stop_daemon()?;
        let hex = old.trim_start_matches("sha256:");
        let path = shop.0.dir().join(format!("data/images/records/{hex}.json"));
        let mut record: serde_json::Map<String, Value> = serde_json::from_slice(&fs::read(&path)?)?;
        ensure!(record.remove("taggedFor").is_some() && record.remove("built").is_some());
        fs::write(path, Value::from(record).to_string())?;
        shop.0.start()?;
        eventually("the swarm has a leader", DEADLINE, || {
            shop.deploy("secret", &["web"], "prod")
        })?;
        shop.pins(
            "prod_web",
            before["Starling"]["ImageID"].as_str().unwrap_or("none"),
        )
    })?;
    cluster.take_down()
}
