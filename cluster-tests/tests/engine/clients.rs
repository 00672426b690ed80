//! Common calls of third-party Docker client libraries.

mod ansible;
#[cfg(feature = "bollard")]
mod bollard;

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, IMAGE};
use test_support::DEADLINE;

#[test]
fn docker_py() -> Result<()> {
    let Ok(python) = std::env::var("STARLING_PYTHON") else {
        test_support::not_checked(
            "docker-py",
            "STARLING_PYTHON is not set to a Python with the docker package",
        );
        return Ok(());
    };
    let cluster = Cluster::builder().without_swarm().start()?;
    let (limit, script) = (
        DEADLINE.as_secs().to_string(),
        include_str!("../../clients/docker_py.py"),
    );
    let output = cluster
        .host("m1")
        .exec(&["timeout", &limit, &python, "-c", script, IMAGE])?;
    ensure!(
        output.stdout == b"all is well\n",
        "{}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    cluster.take_down()
}
