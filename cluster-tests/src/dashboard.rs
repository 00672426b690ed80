//! The cluster for the dashboard's browser test, which is in `crates/client/dashboard/web/e2e`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use crate::hosts::{Cluster, eventually};

/// How long the browser test may stay silent between two requests. Its own waits end sooner, and explain more.
const SILENCE_LIMIT: Duration = Duration::from_secs(300);

/// Runs the browser test of the application in `web`, whose packages are installed, and prints its output.
///
/// The test cannot reach the daemons' processes, so it prints requests: `> kill HOST` and `> start HOST`.
pub fn browse(web: &Path) -> Result<()> {
    let cluster = Cluster::builder().managers(3).workers(1).start()?;
    // The worker is the host that is down, and runs the browser: Chromium aborts requests when an address changes.
    let outside = cluster.host("w1");
    outside.kill_daemon()?;
    let command = [
        // As root, Chromium would raise its priority above that of the other tests.
        "setpriv",
        "--bounding-set=-sys_nice",
        "--inh-caps=-sys_nice",
        "env",
        // They end with the host.
        "HOME=/run",
        "TMPDIR=/run",
        "npm_config_update_notifier=false",
        "npm",
        "run",
        "--silent",
        "--prefix",
        &web.display().to_string(),
        "e2e",
        "--",
        &outside.binary()?.display().to_string(),
        &cluster.dir().display().to_string(),
    ]
    .map(String::from);
    let mut test = outside.run("browser", &command)?;
    let mut shown = 0;
    loop {
        let (lines, has_ended) = eventually("the browser test goes on", SILENCE_LIMIT, || {
            let has_ended = !test.runs();
            let output = test.output();
            let complete = output.rfind('\n').map_or(0, |end| end + 1);
            ensure!(has_ended || complete > shown, "no new output");
            Ok((output[shown..complete].to_owned(), has_ended))
        })?;
        shown += lines.len();
        print!("{lines}");
        for request in lines.lines().filter_map(|line| line.strip_prefix("> ")) {
            match request.split_once(' ') {
                Some(("kill", host)) => cluster.host(host).kill_daemon()?,
                Some(("start", host)) => cluster.host(host).start()?,
                _ => bail!("unknown request: {request}"),
            }
        }
        if has_ended {
            let status = test.ended(SILENCE_LIMIT)?;
            ensure!(status.success(), "the browser test failed: {status}");
            return Ok(());
        }
    }
}
