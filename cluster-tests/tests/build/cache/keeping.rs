//! Cache retention: the size budget, pruning, and a full disk.

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Host, eventually};

use super::{one_host, sh};
use test_support::DEADLINE;

/// Waits until, out of `words`, exactly `wanted` occur in the descriptions of the cache records.
fn wait_for_records(host: &Host, words: &[&str], wanted: &[&str]) -> Result<()> {
    eventually("the cache's records", DEADLINE, || {
        let records = host.api().get("/v1.47/system/df")?["BuildCache"].to_string();
        ensure!(
            words
                .iter()
                .filter(|word| records.contains(**word))
                .eq(wanted),
            "{records}"
        );
        Ok(())
    })
}

#[test]
fn the_budget_spares_the_last_build_of_each_dockerfile() -> Result<()> {
    let cluster = one_host(&["--builder", "gc.defaultMaxUsedSpace=1k"])?;
    let host = cluster.host("m1");
    sh(
        host,
        r#"
        stage() { file "FROM $I" "RUN echo ran-$1; head -c 50000 /dev/urandom >f" 'FROM scratch' 'COPY --from=0 f /'; }
        stage other; mkdir c/o; mv c/Dockerfile c/o; build -f c/o/Dockerfile -t other
        stage old; build
        stage new; build"#,
    )?;
    wait_for_records(
        host,
        &["ran-other", "ran-old", "ran-new"],
        &["ran-other", "ran-new"],
    )?;
    eventually("the log's warning", DEADLINE, || {
        let log = host.logs();
        ensure!(log.contains("above its budget: remove old ones"), "{log}");
        Ok(())
    })?;
    host.stop_daemon()?;
    // Dropping one digit moves all timestamps to the 1970s.
    sh(
        host,
        r#"sed -Ei 's/("(began|ended|last_used)":[0-9]{18})[0-9]/\1/g' ../data/builder/steps-1.jsonl
        grep -Eq '"ended":[0-9]{18},' ../data/builder/steps-1.jsonl"#,
    )?;
    host.start()?;
    sh(host, r#"file "FROM $I" 'RUN echo ran-third'; build"#)?;
    wait_for_records(host, &["ran-other", "ran-new"], &["ran-other"])
}

#[test]
fn prune_honors_its_filters() -> Result<()> {
    let cluster = one_host(&[])?;
    let host = cluster.host("m1");
    let all = ["exec.cachemount", "source.local", "ran-make", "COPY --from"];
    sh(
        host,
        r#"
        file "FROM $I" 'COPY source /' 'RUN --mount=type=cache,target=/m echo ran-make | tee /m/f f' "FROM $I" 'COPY --from=0 f /'
        echo one >c/source; build -t a
        not docker builder prune -f --filter colour=red
        docker builder prune -af --filter until=1h
        docker builder prune -af --keep-storage 1GB"#,
    )?;
    wait_for_records(host, &all, &all)?;
    sh(
        host,
        "docker builder prune -f --filter type=exec.cachemount",
    )?;
    wait_for_records(host, &all, &all[1..])?;
    sh(host, "starling builder prune -f; layers 2")?;
    wait_for_records(host, &all, &all[3..])?;
    sh(
        host,
        "build; ran; starling builder prune -af; inside a cat f; starling rmi a; layers 1",
    )?;
    host.kill_daemon()?;
    host.start()?;
    wait_for_records(host, &all, &[])
}

#[test]
fn a_full_disk_or_a_lost_layer_reruns_only_affected_steps() -> Result<()> {
    let cluster = one_host(&[])?;
    let host = cluster.host("m1");
    host.stop_daemon()?;
    sh(host, "mount -t tmpfs -o size=16m tmpfs ../data")?;
    host.start()?;
    cluster.load_image()?;
    sh(
        host,
        r#"
        file "FROM $I" 'RUN echo ran-first | tee first' 'RUN echo ran-large; head -c 2000000 /dev/zero >large'
        not cat /dev/zero >../data/ballast
        not build -t a; logged 'No space left'; logged 'builder prune'
        truncate -s -3000000 ../data/ballast
        not build -t a; ran first large; logged 'No space left'; not starling image inspect a:latest
        empty() { same "$(ls ../data/images/tmp)" ''; }; retry empty
        rm ../data/ballast; build -t a; ran large; starling rmi a"#,
    )?;
    host.kill_daemon()?;
    // Simulate a power loss: the index lists a step whose layer is missing, and its last line is truncated.
    sh(
        host,
        r#"
        rm -r "$(dirname "$(dirname ../data/images/layers/*/diff/large)")"
        printf '\n{"step":{"ma\0\0' >>../data/builder/steps-1.jsonl"#,
    )?;
    host.start()?;
    sh(host, "build -t a; ran large; inside a ls first large")
}
