//! Commands on one host, in milliseconds and with the client's time. Each checks afterwards that the work was done.

use std::fs;
use std::time::Instant;

use anyhow::{Result, ensure};
use cluster_tests::hosts::IMAGE;

use super::lab::Lab;
use crate::figures::summarize;
use crate::swarms::milliseconds;

pub(super) fn runs(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    for network in ["none", "bridge"] {
        let line = format!("run --rm --network {network} {IMAGE} echo hello");
        let mut times = Vec::new();
        for _ in 0..lab.size(5) {
            let began = Instant::now();
            let printed = lab.cli(lab.cluster.host("w1"), &line, &[])?;
            times.push(milliseconds(began));
            ensure!(printed == "hello", "the container printed {printed:?}");
        }
        values.push(summarize(times)[0]);
    }
    Ok(())
}

pub(super) fn builds(lab: &Lab, values: &mut Vec<f64>) -> Result<()> {
    let (host, context) = (lab.cluster.host("w1"), lab.cluster.dir().join("context"));
    fs::create_dir(&context)?;
    let build = |steps: &str| -> Result<f64> {
        fs::write(context.join("Dockerfile"), format!("FROM {IMAGE}\n{steps}"))?;
        let began = Instant::now();
        lab.cli(host, "build -q -t built", &[&context.to_string_lossy()])?;
        Ok(milliseconds(began))
    };
    let inside = |script: &str| lab.cli(host, "run --rm --network none built sh -c", &[script]);

    // The first build also prepares the builder.
    build("RUN true")?;
    let count = lab.size(10);
    let steps = "RUN cat /proc/sys/kernel/random/uuid >>/all\n".repeat(count);
    let time = build(&steps)?;
    let written = inside("cat /all")?;
    ensure!(
        written.lines().count() == count,
        "{count} steps wrote {written:?}"
    );
    values.push(time);
    let time = build(&steps)?;
    ensure!(inside("cat /all")? == written, "the steps ran again");
    values.push(time);

    let files = lab.size(5000);
    for number in 0..files {
        let directory = context.join(format!("app/{}", number / 100));
        fs::create_dir_all(&directory)?;
        fs::write(
            directory.join(number.to_string()),
            format!("{number:7}\n").repeat(256),
        )?;
    }
    build("COPY app /app")?;
    fs::write(context.join("app/0/0"), "changed\n")?;
    let time = build("COPY app /app")?;
    let copied = inside("cat /app/0/0; find /app -type f | wc -l")?;
    ensure!(
        copied == format!("changed\n{files}"),
        "the copy of {files} files has {copied:?}"
    );
    values.push(time);
    Ok(())
}
