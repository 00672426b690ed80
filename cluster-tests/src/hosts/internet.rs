//! Hosts that share no link, as rented servers do. The switch's namespace is their router, and still has no uplink.

use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

/// A range for documentation, which daemons take for public.
pub(super) const NETWORK: [u8; 3] = [203, 0, 113];
/// The router, and the address of external clients.
pub const ROUTER: &str = "203.0.113.254";

/// What lies between the hosts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Between {
    /// One private link.
    Link,
    /// A router.
    Router,
    /// A router with an MTU of 1,400, which delays each packet by 30 ms and loses 1 %. Needs vde-wirefilter.
    Distance,
}

/// Runs a script in the network namespace of the calling thread.
pub fn shell(script: &str) -> Result<String> {
    let output = Command::new("sh").args(["-ec", script]).output()?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// The pipeline that delays packets. It also ends with its standard input.
pub(super) struct Delay(Vec<Child>);

impl Drop for Delay {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

impl Between {
    /// Sets up the switch's namespace, in which the calling thread is.
    pub(super) fn start_router(self) -> Result<Option<Delay>> {
        if self != Between::Link {
            shell(
                "ip link set lo up; cd /proc/sys/net/ipv4; echo 1 >ip_forward
                for setting in conf/*/send_redirects conf/*/rp_filter; do echo 0 >$setting; done",
            )?;
        }
        if self != Between::Distance {
            return Ok(None);
        }
        shell("for tap in near far; do ip tuntap add $tap mode tap; ip link set $tap address 02:00:00:00:00:01 arp off mtu 1400 up; done
            ip rule add iif br0 table 7; ip route add default dev near table 7")?;
        let mut pipeline = Delay(Vec::new());
        for stage in [
            "vde_plug tap://near",
            "wirefilter -d 30 -l 1",
            "vde_plug tap://far",
        ] {
            let input = pipeline.0.last_mut().and_then(|it| it.stdout.take());
            let mut command = Command::new("nice");
            command
                .arg("-n-10")
                .args(stage.split(' '))
                .stdin(input.map_or(Stdio::piped(), Stdio::from))
                .stdout(Stdio::piped());
            pipeline.0.push(command.spawn().context(stage)?);
        }
        Ok(Some(pipeline))
    }

    /// The script that leaves a host with this address only its router as a neighbour.
    pub(super) fn of_host(self, address: std::net::Ipv4Addr) -> String {
        let mtu = if self == Between::Distance {
            1400
        } else {
            1500
        };
        format!("ip -4 address flush eth0; ip address add {address}/32 dev eth0; ip link set eth0 mtu {mtu}
            ip route add default via {ROUTER} dev eth0 onlink")
    }
}
