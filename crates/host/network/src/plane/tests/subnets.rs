//! The host-local addresses that containers get.

use super::facts::Facts;
use super::hosts::{self, Host, Switch, attach, with_switch};
use crate::local::{AddressPool, EndpointConfig, Joining, LocalNetworks, Network, Pool, Request};
use crate::plane::DataPlane;

async fn open(host: &Host, pool: Option<&str>) -> (DataPlane, LocalNetworks) {
    let pool = pool.map(|base| AddressPool {
        base: base.parse().unwrap(),
        size: 24,
    });
    let (plane, local) = (
        host.open().await,
        host.open_local(Vec::from_iter(pool)).await,
    );
    plane.work_beside(local.clone());
    plane.apply(Facts::default().all()).await.unwrap();
    (plane, local)
}

async fn gateway(host: &Host) -> Option<String> {
    let links = host.links().await;
    let bridge = links.named("starling0").await.ok()?;
    let mut addresses = links.addresses().await.unwrap().into_iter();
    Some(
        addresses
            .find(|own| own.device == bridge.index)?
            .address
            .to_string(),
    )
}

async fn create(local: &LocalNetworks, name: &str, subnet: &str) {
    let network = Network {
        name: name.into(),
        ipv4: true,
        pools: vec![Pool::of(subnet.parse().unwrap())],
        ..Network::default()
    };
    local.create(network).await.unwrap();
}

#[test]
fn the_gateway_subnet_avoids_routes_except_a_vpns_default_route() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        for route in ["0.0.0.0/1", "128.0.0.0/1", "172.18.4.0/24"] {
            host.run(&format!("ip route add {route} via 10.99.0.9"))
                .await;
        }
        let plane = host.open().await;
        attach(&plane, &Facts::default(), "a").await;
        assert_eq!(gateway(&host).await.unwrap(), "172.19.0.1/16");
    });
}

#[test]
fn the_gateway_bridge_follows_the_pools_and_docker_gwbridge() {
    with_switch(async |switch: &Switch| {
        let (host, none) = (switch.host(1).await, Facts::default());
        let (plane, _) = open(&host, None).await;
        attach(&plane, &none, "a").await;
        let before = gateway(&host).await;
        hosts::stop(plane).await;

        // The bridge keeps its subnet for running tasks, and reports a problem.
        let pool = Some("192.168.128.0/17");
        let (plane, _) = open(&host, pool).await;
        assert_eq!(gateway(&host).await, before);
        let problems = plane.diagnostics().problems().await;
        assert!(
            problems[0].problem.contains("default-address-pools"),
            "{problems:?}"
        );
        plane.detach(&"a".into()).await;
        hosts::stop(plane).await;

        let (plane, local) = open(&host, pool).await;
        assert_eq!(gateway(&host).await, None);
        attach(&plane, &none, "a").await;
        // The default bridge has the pool's first subnet.
        assert_eq!(gateway(&host).await.unwrap(), "192.168.129.1/24");
        assert_eq!(plane.diagnostics().problems().await, []);

        plane.clear().await.unwrap();
        create(&local, "docker_gwbridge", "10.11.0.0/20").await;
        attach(&plane, &none, "a").await;
        assert_eq!(gateway(&host).await.unwrap(), "10.11.0.1/20");
    });
}

#[test]
fn a_reserved_address_is_assigned_only_on_request() {
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let local = host.open_local(Vec::new()).await;
        create(&local, "n", "172.30.0.0/24").await;
        let fixed = [172, 30, 0, 2].into();
        for (container, addresses, expected) in [
            ("a", vec![], "172.30.0.3"),
            ("b", vec![fixed], "172.30.0.2"),
        ] {
            let request = Request {
                container: container.into(),
                ..Request::default()
            };
            let joining = Joining {
                config: EndpointConfig {
                    network: "n".into(),
                    addresses,
                    ..EndpointConfig::default()
                },
                lease: None,
                reserved: [fixed].into(),
            };
            let sandbox = local.join(request, vec![joining]).await.unwrap();
            assert_eq!(
                sandbox.endpoints().next().unwrap().ips()[0].to_string(),
                expected
            );
        }
    });
}
