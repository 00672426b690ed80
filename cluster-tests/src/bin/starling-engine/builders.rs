//! Starling, dockerd and buildah, each on a host of its own and with its own command line, measured in turn.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cluster_tests::hosts::{Cluster, Host, rootfs_tar};

use crate::build_figures::PARTS;
use crate::calls::shell;
use crate::measure::{ROUNDS, compare, dockerd};

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Directory with the base images, and the projects with their dependencies
    prepared: PathBuf,
    /// Only these parts
    #[arg(value_parser = PARTS.map(|(name, _)| name))]
    only: Vec<String>,
    /// Without dockerd and buildah
    #[arg(long)]
    alone: bool,
    /// Use tiny sizes, as a smoke test
    #[arg(long)]
    tiny: bool,
}

/// A tool, as functions of the shell: `build ARGS`, `import TAR NAME`, `save NAME`, `run NAME ARGS`, and with a daemon
/// `cli` and `compose`.
pub(crate) struct Tool {
    functions: String,
    pub(crate) has_daemon: bool,
    pub(crate) tiny: bool,
}

const DAEMON: &str = r#"
    build() { cli build -q "$@"; }
    import() { cli import "$@"; }
    save() { cli save $1; }
    run() { cli run --rm --pull never "$@"; }"#;
const DOCKER: &str = r#"
    cli() { DOCKER_BUILDKIT=0 docker "$@"; }
    compose() { docker-compose "$@"; }"#;
/// A chroot needs no cgroups and no network, which is in buildah's favour.
const BUILDAH: &str = r#"
    b() { TMPDIR=$PWD BUILDAH_ISOLATION=chroot buildah --root "$PWD/data" --runroot /run/buildah --storage-driver overlay "$@"; }
    build() { b build -q --layers --pull-never "$@"; }
    import() { c=$(b from scratch); b add -q $c "$1" /; b commit -q --rm $c $2; }
    save() { b push -q $1 docker-archive:/dev/stdout; }
    run() { c=$(b from --pull-never $1); b run $c -- "${@:2}"; b rm $c >/dev/null; }"#;

impl Tool {
    /// Runs a script in the host's directory.
    pub(crate) fn shell(&self, host: &Host, script: &str) -> Result<String> {
        shell(
            host,
            &format!(
                "cd '{}'\n{}\n{script}",
                host.dir().display(),
                self.functions
            ),
        )
    }

    /// Creates the image `base`, and checks that the tool can build on this host.
    fn begin(&self, host: &Host) -> Result<String> {
        std::fs::write(host.dir().join("base.tar"), rootfs_tar()?)?;
        self.shell(host, r"import base.tar base; mkdir first; printf 'FROM base\nRUN :\n' >first/Dockerfile; build first")
    }

    fn add_rust(&self, host: &Host, prepared: &Path) -> Result<String> {
        let prepared = prepared.display();
        self.shell(
            host,
            &format!("cp -r '{prepared}/rust' .; import '{prepared}/cargo.tar' cargo"),
        )
    }
}

pub(crate) fn measure(options: &Options) -> Result<()> {
    let bare = || Cluster::builder().program(["sleep", "infinity"]).start();
    let clusters = [
        Cluster::builder().without_swarm().start()?,
        bare()?,
        bare()?,
    ];
    let [ours, dockers, buildahs] = clusters.each_ref().map(|cluster| cluster.host("m1"));
    let starling = &ours.binary()?.to_string_lossy();
    let tool = |functions, has_daemon| Tool {
        functions,
        has_daemon,
        tiny: options.tiny,
    };
    let cli = format!(
        r#"cli() {{ '{starling}' -H $DOCKER_HOST "$@"; }}; compose() {{ cli compose "$@"; }}"#
    );
    let mut tools = vec![(ours, tool(cli + DAEMON, true))];
    let daemon = (!options.alone).then(|| dockerd(dockers)).transpose()?;
    tools.extend(
        daemon
            .iter()
            .map(|_| (dockers, tool([DOCKER, DAEMON].concat(), true))),
    );
    for (host, tool) in &tools {
        tool.begin(host)?;
    }
    if !options.alone {
        println!(
            "{}",
            shell(
                dockers,
                "docker --version; docker-compose --version; buildah --version"
            )?
        );
        let buildah = tool(BUILDAH.into(), false);
        match buildah.begin(buildahs) {
            Ok(_) => tools.push((buildahs, buildah)),
            Err(error) => println!("buildah does not run here: {error:#}"),
        }
    }
    let names = ["Starling", "dockerd", "buildah (chroot)"][..tools.len()].join(" | ");
    println!("milliseconds (of processor time) for each, in {ROUNDS} rounds | {names}");
    for (name, part) in PARTS {
        if !options.only.is_empty() && !options.only.iter().any(|only| only == name) {
            continue;
        }
        for (host, tool) in tools.iter().filter(|_| name == "rust") {
            tool.add_rust(host, &options.prepared)?;
        }
        compare(
            part,
            tools.iter().map(|(host, tool)| (*host, tool)),
            starling,
        )
        .context(name)?;
    }
    Ok(())
}
