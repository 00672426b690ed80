//! The projects in `cluster-tests/projects`, from their sources to what they print as a user without root.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cluster_tests::hosts::{Cluster, Story};

use crate::calls::shell;

/// The images that the projects begin with; each is a tar of that name.
const BASES: [&str; 3] = ["cargo", "tools", "runtime"];
/// Each project, and the value that it computes with a dependency.
const PROJECTS: [(&str, &str); 4] = [
    ("rust", r#"{"a":[1.5]}"#),
    ("python", "2000-04-23"),
    ("node", "express"),
    ("c", "cbf43926"),
];

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Directory with the base images, and the projects with their dependencies
    prepared: PathBuf,
    /// Only these projects
    #[arg(value_parser = PROJECTS.map(|(name, _)| name))]
    only: Vec<String>,
}

pub(crate) fn try_all(options: &Options) -> Result<()> {
    let story = Story::begin("real projects");
    let cluster = Cluster::builder().without_swarm().without_image().start()?;
    let host = cluster.host("m1");
    let (prepared, starling) = (options.prepared.display(), host.binary()?.display());
    let shell = |script: &str| shell(host, &format!("cd '{}'; {script}", host.dir().display()));
    for base in BASES {
        story.step(&format!("{base} is imported"), || {
            shell(&format!("docker import '{prepared}/{base}.tar' {base}"))
        })?;
    }
    for (name, result) in PROJECTS {
        if !options.only.is_empty() && !options.only.iter().any(|only| only == name) {
            continue;
        }
        let build = |greeting: &str, cached: bool| {
            let log = shell(&format!(
                "'{starling}' -H $DOCKER_HOST build --progress plain -t {name} {name} 2>&1"
            ))?;
            let line = log.lines().find(|line| line.contains("echo dependencies"));
            let (step, _) = line
                .and_then(|line| line.split_once(' '))
                .with_context(|| format!("no step installs dependencies: {log}"))?;
            ensure!(
                log.contains(&format!("{step} CACHED")) == cached,
                "{step} should be cached: {cached}\n{log}"
            );
            let said = shell(&format!("docker run --rm --pull never {name}"))?;
            ensure!(
                said == format!("{greeting} {result} as 1000"),
                "it says {said:?}"
            );
            shell(&format!("docker images -q {name}"))
        };
        shell(&format!("cp -r '{prepared}/{name}' ."))?;
        let first = story.step(&format!("{name} is built and runs"), || {
            build("hello", false)
        })?;
        story.step("with new times on its files it is the same image", || {
            shell(&format!("find {name} -exec touch -h {{}} +"))?;
            ensure!(build("hello", true)? == first, "it is another");
            Ok(())
        })?;
        story.step(
            "a changed source is built, its dependencies are not",
            || {
                shell(&format!("sed -i s/hello/howdy/ {name}/src/*"))?;
                build("howdy", true)
            },
        )?;
    }
    story.end("all is well");
    Ok(())
}
