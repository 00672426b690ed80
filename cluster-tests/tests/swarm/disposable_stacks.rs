//! Which volumes go with a disposable stack. The leader's tests cover failures. Needs root.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::hosts::manual::Reader;
use cluster_tests::hosts::{Cluster, eventually};
use serde_json::json;
use test_support::DEADLINE;

use crate::backup::has;

const OWN: [&str; 7] = [
    "data", "old", "alone", "bound", "other", "imported", "external",
];

#[test]
fn stack_rm_takes_only_what_was_created_for_the_stack_and_used_by_nobody_else() -> Result<()> {
    let cluster = Cluster::builder().start()?;
    let reader = Reader::new(&cluster)?;
    let says = |script: &str, text: &str| has(&reader.sh(script)?, text);
    let mut file = json!({"volumes": {}, "services": {"db": {
        "image": "busybox", "command": "sleep 1d", "stop_signal": "SIGKILL",
        "volumes": OWN.map(|it| format!("{it}:/{it}")),
        "deploy": {"update_config": {"monitor": "200ms"}, "labels": {"starling.backup": "every=1h", "starling.standby": "sync=commit"}},
    }}});
    for name in OWN {
        file["volumes"][name] = json!({});
    }
    file["volumes"]["external"] = json!({"external": true, "name": "${STACK}_external"});
    fs::write(reader.dir().join("compose.yaml"), file.to_string())?;
    let deploy = |user: &str, stack: &str| {
        format!(
            "STACK={stack} starling --context {user} stack deploy --resolve-image never --atomic {stack}"
        )
    };
    let volumes = || -> Result<String> {
        let listed = reader.sh("starling volume ls -q | sed -n 's/^pr-1_//p' | sort")?;
        Ok(Vec::from_iter(listed.lines()).join(" "))
    };

    reader.sh("starling swarm update --api-port 2376
         starling service create -d --name prod_web --replicas 0 -l com.docker.stack.namespace=prod busybox true
         starling volume create --label com.docker.stack.namespace=pr-1 pr-1_old")?;
    let create = "starling user create ci --role deployer -o ci.tar --stack";
    says(
        &format!("! {create} 'pr*' --disposable"),
        "--confirm-stack prod",
    )?;
    says(&format!("{create} 'pr*'"), "these existing ones: prod")?;
    reader.sh("starling context import ci ci.tar; starling user update --disposable --confirm-stack prod ci")?;
    says(
        "starling service update -d prod_web",
        "stack prod is disposable",
    )?;

    says(
        &deploy("ci", "pr-1"),
        "are ignored, because stack pr-1 is disposable",
    )?;
    let doctor = reader.sh("starling swarm doctor || true")?;
    ensure!(!doctor.contains("pr-1_d"), "{doctor}");
    reader.sh(
        "starling service exec pr-1_db touch /data/first /alone/first
         starling run --rm -v pr-1_alone:/v:ro busybox true
         starling run --rm -v $(starling volume inspect -f {{.Mountpoint}} pr-1_bound):/v busybox true
         starling service create --name other --mode replicated-job --mount src=pr-1_other,dst=/v,ro --no-resolve-image busybox true
         starling service rm other pr-1_db",
    )?;
    // Removing the services, as Docker's `stack rm` does, deletes nothing.
    eventually("the import", DEADLINE, || {
        reader
            .sh("tar -cf in.tar compose.yaml; starling volume import --force pr-1_imported in.tar")
    })?;
    ensure!(volumes()? == "alone bound data external imported old other");

    // The deploy follows at once, and must neither get the old data nor lose its own.
    let removed = reader.sh(&format!(
        "starling --context ci stack rm pr-1; {}",
        deploy("ci", "pr-1")
    ))?;
    has(&removed, "Removing volume pr-1_data on m1")?;
    reader.sh("starling service exec pr-1_db sh -c '! test -e /data/first && test -e /alone/first -a -e /imported/compose.yaml'")?;
    reader.sh("starling --context ci stack rm --detach=false pr-1")?;
    eventually("the deletion of the new volume", DEADLINE, || {
        let left = volumes()?;
        ensure!(left == "alone bound external imported old other", "{left}");
        Ok(())
    })?;

    says(&deploy("default", "pr-2"), "stack pr-2 is not disposable")?;
    reader.sh(
        "starling --context ci stack rm --detach=false pr-2; starling volume inspect pr-2_data",
    )?;
    cluster.take_down()
}
