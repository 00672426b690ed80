//! The switch between the hosts: one bridge in a network namespace of its own, without uplink.

use std::fs::{self, File};
use std::future::Future;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;

use anyhow::{Context, Result, anyhow};
use futures_util::TryStreamExt;
use netlink_packet_route::link::{InfoData, InfoVeth};
use nix::sched::{CloneFlags, setns};
use rtnetlink::{Handle, LinkBridge, LinkMessageBuilder, LinkUnspec, LinkVeth};

use super::internet::{Between, Delay, shell};

const BRIDGE: &str = "br0";
/// The bridge of partitioned hosts, which reach one another but not the others.
const BRIDGE_APART: &str = "br1";
const UPLINK: &str = "eth0";
/// The hosts' network; it exists only in the namespaces of one cluster, so every cluster may use the same one.
const PREFIX_LENGTH: u8 = 24;

/// Runs `work` on a thread inside a network namespace; the caller's threads stay where they are.
pub(super) fn in_network<T: Send>(
    namespace: &File,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<T> {
    std::thread::scope(|scope| {
        let inside = scope.spawn(|| {
            setns(namespace, CloneFlags::CLONE_NEWNET)
                .context("cannot enter the network namespace")?;
            work()
        });
        inside
            .join()
            .unwrap_or_else(|_| Err(anyhow!("the thread in the network namespace panicked")))
    })
}

/// Network namespace of a process.
pub(super) fn network_of(pid: i32) -> Result<File> {
    File::open(format!("/proc/{pid}/ns/net"))
        .with_context(|| format!("pid {pid} has no network namespace: it is gone"))
}

/// The switch; it lives as long as the process that holds its namespace.
pub(super) struct Switch {
    namespace: File,
    between: Between,
    delay: Option<Delay>,
}

impl Switch {
    /// Creates the bridge in the network namespace of the process `holder`, and gives it this address.
    pub(super) fn create(holder: i32, address: Ipv4Addr, between: Between) -> Result<Switch> {
        let mut switch = Switch {
            namespace: network_of(holder)?,
            between,
            delay: None,
        };
        switch.delay = in_network(&switch.namespace, || {
            netlink(async |links| {
                // A bridge without an address of its own changes it as ports come and go, and the hosts' replies to
                // the outside would go to the old one.
                let main = LinkBridge::new(BRIDGE).address(hardware_address(address));
                for bridge in [main, LinkBridge::new(BRIDGE_APART)] {
                    links.link().add(bridge.up().build()).execute().await?;
                }
                let bridge = index(&links, BRIDGE).await?;
                let address = links.address().add(bridge, address.into(), PREFIX_LENGTH);
                Ok(address.execute().await?)
            })?;
            do_not_filter_bridged_frames();
            between.start_router()
        })
        .context("cannot make the switch")?;
        Ok(switch)
    }

    /// The network outside of all hosts.
    pub(super) fn outside(&self) -> Result<File> {
        Ok(self.namespace.try_clone()?)
    }

    /// Gives the host whose first process is `pid` its uplink, `eth0` with this address.
    pub(super) fn plug(&self, host: &str, pid: i32, address: Ipv4Addr) -> Result<()> {
        let inside = network_of(pid)?;
        let peer = LinkMessageBuilder::<LinkUnspec>::new()
            .name(UPLINK.to_owned())
            .address(hardware_address(address))
            .setns_by_fd(inside.as_raw_fd())
            .build();
        in_network(&self.namespace, || {
            netlink(async |handle| {
                let bridge = index(&handle, BRIDGE).await?;
                let veth = LinkVeth::new(&port(host), UPLINK)
                    .set_info_data(InfoData::Veth(InfoVeth::Peer(peer)))
                    .controller(bridge)
                    .up()
                    .build();
                handle.link().add(veth).execute().await?;
                Ok(())
            })
        })
        .with_context(|| format!("cannot plug host {host} into the switch"))?;
        in_network(&inside, || {
            netlink(async |handle| {
                let (loopback, uplink) =
                    (index(&handle, "lo").await?, index(&handle, UPLINK).await?);
                handle
                    .address()
                    .add(uplink, address.into(), PREFIX_LENGTH)
                    .execute()
                    .await?;
                for link in [loopback, uplink] {
                    handle
                        .link()
                        .set(LinkUnspec::new_with_index(link).up().build())
                        .execute()
                        .await?;
                }
                Ok(())
            })
        })
        .with_context(|| format!("cannot give host {host} its address"))?;
        if self.between != Between::Link {
            let isolate = format!("ip link set {} type bridge_slave isolated on", port(host));
            in_network(&self.namespace, || shell(&isolate))?;
            in_network(&inside, || shell(&self.between.of_host(address)))?;
        }
        Ok(())
    }

    /// Takes a host's link down or up, without sending any packet to the other hosts.
    pub(super) fn set_link(&self, host: &str, up: bool) -> Result<()> {
        in_network(&self.namespace, || {
            netlink(async |handle| {
                let link = LinkUnspec::new_with_index(index(&handle, &port(host)).await?);
                let link = if up { link.up() } else { link.down() };
                handle.link().set(link.build()).execute().await?;
                Ok(())
            })
        })
        .with_context(|| format!("cannot change the link of host {host}"))
    }

    /// Moves a host to the partitioned bridge if `apart`, or back. Its link stays up.
    pub(super) fn set_apart(&self, host: &str, apart: bool) -> Result<()> {
        in_network(&self.namespace, || {
            netlink(async |handle| {
                let bridge = if apart { BRIDGE_APART } else { BRIDGE };
                let bridge = index(&handle, bridge).await?;
                let link = LinkUnspec::new_with_index(index(&handle, &port(host)).await?);
                let link = link.controller(bridge).build();
                handle.link().set(link).execute().await?;
                Ok(())
            })
        })
        .with_context(|| format!("cannot take host {host} to another bridge"))
    }

    /// Runs `tc -s -j qdisc VERB` on the host's port, and returns its output.
    pub(super) fn qdisc(&self, host: &str, verb: &str, settings: &str) -> Result<Vec<u8>> {
        in_network(&self.namespace, || {
            let mut tc = std::process::Command::new("tc");
            tc.args(["-s", "-j", "qdisc", verb, "dev", &port(host), "root"]);
            let output = tc.args(settings.split_whitespace()).output();
            let output = output.context("cannot run tc: apt-get install iproute2")?;
            let error = String::from_utf8_lossy(&output.stderr);
            anyhow::ensure!(output.status.success(), "tc: {error}");
            Ok(output.stdout)
        })
    }

    /// Removes a host's port, if it has one.
    pub(super) fn unplug(&self, host: &str) -> Result<()> {
        in_network(&self.namespace, || {
            netlink(async |handle| {
                let Ok(link) = index(&handle, &port(host)).await else {
                    return Ok(());
                };
                match handle.link().del(link).execute().await {
                    // The kernel removes the port by itself, some time after the host's last process has ended.
                    Err(rtnetlink::Error::NetlinkError(error))
                        if error.raw_code() == -(nix::errno::Errno::ENODEV as i32) =>
                    {
                        Ok(())
                    }
                    removed => Ok(removed?),
                }
            })
        })
        .with_context(|| format!("cannot remove the port of host {host}"))
    }
}

fn port(host: &str) -> String {
    format!("v-{host}")
}

/// The same for every life of a host, as with a real network card: others keep it in their neighbour tables.
fn hardware_address(address: Ipv4Addr) -> Vec<u8> {
    let [a, b, c, d] = address.octets();
    vec![0x02, 0x53, a, b, c, d]
}

/// By default, the kernel passes bridged frames through netfilter in each new namespace.
fn do_not_filter_bridged_frames() {
    for family in ["iptables", "ip6tables", "arptables"] {
        // Absent where the kernel has no bridge filter: then there is nothing to turn off.
        let _ = fs::write(format!("/proc/sys/net/bridge/bridge-nf-call-{family}"), "0");
    }
}

async fn index(handle: &Handle, name: &str) -> Result<u32> {
    let mut found = handle.link().get().match_name(name.to_owned()).execute();
    let link = found
        .try_next()
        .await
        .with_context(|| format!("no link named {name}"))?;
    Ok(link
        .ok_or_else(|| anyhow!("no link named {name}"))?
        .header
        .index)
}

/// Runs one exchange with the kernel in the network namespace of the calling thread.
fn netlink<F: Future<Output = Result<()>>>(exchange: impl FnOnce(Handle) -> F) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    runtime.block_on(async {
        let (connection, handle, _) = rtnetlink::new_connection()?;
        let connection = tokio::spawn(connection);
        let result = exchange(handle).await;
        connection.abort();
        result
    })
}
