//! A protected stack of 0.7.0 keeps its tasks and servers through the upgrade, and gets the gate with its next tasks.

use anyhow::{Result, ensure};
use cluster_tests::hosts::{Cluster, Daemon, eventually};
use test_support::DEADLINE;

use super::{ORDERS, Shop, container, get, has};

#[test]
fn a_stack_of_0_7_0_waits_until_its_tasks_are_replaced() -> Result<()> {
    let Some(released) = test_support::released("0.7.0") else {
        return Ok(());
    };
    let hosts = Cluster::builder().workers(2);
    let cluster = hosts
        .daemon(Daemon::Starling {
            binary: released,
            args: Vec::new(),
        })
        .start()?;
    let shop = Shop::new(&cluster)?;
    shop.deploy(ORDERS)?;
    eventually("the standby is in step", DEADLINE, || {
        shop.reader
            .sh("test $(starling volume ls | grep -c ' in step on') = 2")
    })?;
    let workers = Vec::from_iter(cluster.workers());
    let running = || {
        let processes = workers.iter().flat_map(|it| it.processes());
        let servers = processes.filter(|it| it.args.contains("volume-server"));
        let tasks = workers.iter().map(|it| container(it, "").ok());
        (
            Vec::from_iter(servers.map(|it| it.id.pid)),
            Vec::from_iter(tasks),
        )
    };
    let before = running();
    for host in cluster.hosts() {
        host.replace_daemon(Daemon::starling()?)?;
        cluster.wait_all_ready()?;
    }
    let [primary, _] = shop.reports("shop_data", "was started without a gate")?;
    let order = |number| {
        let path = format!("/cgi-bin/order?{number}");
        eventually("an order", DEADLINE, || {
            has(&get(&cluster, primary, &path, DEADLINE)?, "stored")
        })
    };
    order(1)?;
    ensure!(!before.0.is_empty() && running() == before, "{before:?}");
    shop.reader
        .sh("starling service update -f shop_web; starling service update -f shop_db")?;
    shop.reports("shop_data", "true")?;
    order(2)?;
    has(
        &shop
            .reader
            .sh("starling service exec shop_db cat /data/rows")?,
        "1\n2",
    )?;
    cluster.take_down()
}
