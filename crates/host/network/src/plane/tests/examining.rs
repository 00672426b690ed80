//! Probes of the paths between hosts.

use super::super::DataPlane;
use super::facts::Facts;
use super::hosts::{Host, Switch, address_of_host, connect, listen, with_switch};
use futures_util::future::join_all;
use model::doctor::{Examination, Heard};

const ALL_RECEIVED: Heard = Heard {
    small: true,
    summed: true,
    large: true,
    stream: true,
};

/// Makes all hosts probe at the same time. The result is indexed as `[receiver][sender]`.
async fn probe_all(planes: &[DataPlane]) -> Vec<Vec<Heard>> {
    let count = u8::try_from(planes.len()).unwrap();
    let hosts: Vec<_> = (1..=count).map(address_of_host).collect();
    let each = planes.iter().enumerate().map(async |(place, plane)| {
        let examination = Examination {
            former_keys: Vec::new(),
            number: 7,
            place,
            hosts: hosts.clone(),
            data_port: 4789,
            encrypted: false,
            connect: Vec::new(),
        };
        let tunnels = plane.try_tunnels(&examination).await.unwrap();
        assert_eq!((tunnels.device.as_str(), tunnels.mtu), ("eth0", 1500));
        tunnels.heard
    });
    join_all(each).await
}

/// What the last host received from the first, and vice versa.
async fn probe_first_and_last(planes: &[DataPlane]) -> [Heard; 2] {
    let heard = probe_all(planes).await;
    let last = planes.len() - 1;
    [heard[last][0], heard[0][last]]
}

async fn hosts<const N: usize>(switch: &Switch) -> (Vec<Host>, Vec<DataPlane>) {
    let (mut hosts, mut planes) = (Vec::new(), Vec::new());
    for number in 1..=N {
        let host = switch.host(u8::try_from(number).unwrap()).await;
        planes.push(host.open().await);
        hosts.push(host);
    }
    (hosts, planes)
}

#[test]
fn probes_work_with_and_without_an_overlay() {
    with_switch(async |switch: &Switch| {
        let (hosts, planes) = hosts::<3>(switch).await;
        let devices = async || hosts[0].links().await.all().await.unwrap();
        let before = devices().await;
        for (place, heard) in probe_all(&planes).await.iter().enumerate() {
            for (from, heard) in heard.iter().enumerate() {
                let expected = if from == place {
                    Heard::default()
                } else {
                    ALL_RECEIVED
                };
                assert_eq!(*heard, expected, "from {from} to {place}");
            }
        }
        assert_eq!(devices().await, before, "the probe left devices behind");
        let facts = Facts::network("net1", "10.0.1.0/24")
            .member("a", "10.0.1.2", 1)
            .member("b", "10.0.1.3", 2);
        for plane in &planes {
            plane.apply(facts.all()).await.unwrap();
        }
        let a = planes[0].attach(&facts.joining("a")).await.unwrap();
        let b = planes[1].attach(&facts.joining("b")).await.unwrap();
        let server = listen(&b, "10.0.1.3:80").await;
        assert_eq!(probe_first_and_last(&planes).await, [ALL_RECEIVED; 2]);
        connect(&a, "10.0.1.3:80").await.unwrap();
        server.accept().unwrap();
        assert_eq!(planes[0].silent_resolvers().await, (1, Vec::new()));
    });
}

#[test]
fn lost_probes_are_reported_only_by_their_receiver() {
    with_switch(async |switch: &Switch| {
        let (hosts, planes) = hosts::<2>(switch).await;
        hosts[1].run("nft add table inet test").await;
        hosts[1]
            .run("nft add chain inet test input { type filter hook input priority 0 ; }")
            .await;
        let rule = "nft add rule inet test input udp dport 4789 drop";
        hosts[1].run(rule).await;
        assert_eq!(
            probe_first_and_last(&planes).await,
            [
                Heard::default(),
                Heard {
                    stream: false,
                    ..ALL_RECEIVED
                }
            ]
        );
        hosts[1].run("nft flush chain inet test input").await;

        // The switch has a smaller MTU than the hosts assume.
        switch
            .run_inside(|| {
                let mut command = std::process::Command::new("ip");
                let done = command
                    .args(["link", "set", "host2", "mtu", "1400"])
                    .status();
                assert!(done.unwrap().success());
            })
            .await;
        let [there, back] = probe_first_and_last(&planes).await;
        for heard in [there, back] {
            assert!(heard.small && heard.summed && !heard.large, "{heard:?}");
        }
    });
}
