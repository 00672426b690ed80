//! A service behind an HTTPS route and a floating address. It is updated all the time, so that the workers have work too.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::hosts::Host;
use cluster_tests::hosts::service::{SERVE_PAGES, Service, force_update, settled, update_over};
use cluster_tests::hosts::web::{Browser, holder, route_ca, spare_address};
use cluster_tests::random::Random;
use serde_json::json;
use test_support::DEADLINE;

use crate::run::{Run, starling};

const SERVICE: &str = "web";
const URL: &str = "https://web.internal";
const REPLICAS: usize = 5;
/// Between two updates of the service: longer than an update takes without faults.
const UPDATE_PAUSE: Duration = Duration::from_secs(8);

const UPDATES: &str = "service updates";
const PAGES: &str = "pages over HTTPS";
pub(crate) const REQUIRED: [&str; 2] = [UPDATES, PAGES];

/// Returns a client of the floating address, which trusts only the first CA of the routes.
pub(crate) fn prepare(run: &Run) -> Result<Browser<'_>> {
    let leader = run.cluster.leader()?;
    Service::named(SERVICE)
        .runs(SERVE_PAGES)
        .with("/TaskTemplate/ContainerSpec/Init", json!(true))
        .with(
            "/Labels",
            json!({"starling.route": format!("{URL},port=80")}),
        )
        .replicas(REPLICAS as u64)
        .updates("start-first", 2)
        .create(&leader.api())?;
    settled(&leader.api(), SERVICE, REPLICAS, DEADLINE)?;
    let address = spare_address(&run.cluster);
    starling(run, leader, &format!("address add {address}/24"))?;
    Ok(Browser {
        cluster: &run.cluster,
        address: address.into(),
        roots: route_ca(&run.cluster, leader)?,
    })
}

pub(crate) fn update(run: &Run, mut random: Random) -> Result<()> {
    while run.pause(UPDATE_PAUSE * run.pace.slow_operator) {
        if force_update(&run.any_manager(&mut random).api(), SERVICE).is_ok() {
            run.count(UPDATES);
        }
    }
    Ok(())
}

/// Waits until one host has the floating address, and the site answers there and at every host.
pub(crate) fn check(run: &Run, browser: &Browser<'_>) -> Result<()> {
    holder(&run.cluster, browser.address)?;
    let addresses = run.cluster.hosts().map(Host::address);
    for address in addresses.chain([spare_address(&run.cluster)]) {
        browser.at(address).soon(URL, &[], 200)?;
        run.count(PAGES);
    }
    Ok(())
}

/// Without faults, an update must complete.
pub(crate) fn finish(run: &Run) -> Result<()> {
    let api = run.cluster.leader()?.api();
    force_update(&api, SERVICE)?;
    let state = update_over(&api, SERVICE, DEADLINE)?;
    ensure!(
        state == "completed",
        "the last update of {SERVICE}: {state}"
    );
    settled(&api, SERVICE, REPLICAS, DEADLINE).map(drop)
}
