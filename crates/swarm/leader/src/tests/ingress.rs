//! The default ingress network gives way to other networks and to nodes until it is used.

use super::facts::publishing;
use super::*;
use model::NetworkSpec;
use model::network::SubnetSpec;

fn initialized() -> Harness {
    let mut harness = Harness::new(&["a"]);
    create(&mut harness, NetworkSpec::default_ingress()).unwrap();
    harness
}

fn create(harness: &mut Harness, spec: NetworkSpec) -> Result<Written, ControlError> {
    harness.execute(Write::CreateNetwork(Arc::new(spec)))
}

fn overlay(name: &str, subnet: &str, ingress: bool) -> NetworkSpec {
    NetworkSpec {
        name: name.into(),
        ingress,
        subnets: vec![SubnetSpec {
            net: subnet.parse().unwrap(),
            range: None,
            gateway: None,
        }],
        ..NetworkSpec::default_ingress()
    }
}

fn ingress_subnet(harness: &Harness) -> Option<String> {
    let ingress = harness.store.networks().find(|it| it.spec.ingress)?;
    Some(ingress.subnets[0].net.to_string())
}

#[test]
fn a_network_takes_the_subnet_of_the_unused_ingress_network() {
    let mut harness = initialized();
    create(&mut harness, overlay("apart", "10.1.0.0/24", false)).unwrap();
    assert_eq!(ingress_subnet(&harness).unwrap(), "10.255.0.0/16");
    create(&mut harness, overlay("inside", "10.255.1.0/24", false)).unwrap();
    assert_eq!(ingress_subnet(&harness), None);
    harness.create(publishing("web", 8080));
    harness.settle();
    assert_eq!(ingress_subnet(&harness).unwrap(), "10.254.0.0/16");
    create(&mut harness, overlay("late", "10.254.1.0/24", false)).unwrap_err();
    create(&mut harness, overlay("own", "10.2.0.0/24", true)).unwrap_err();
}

#[test]
fn a_network_takes_the_vni_of_the_unused_ingress_network() {
    let mut harness = initialized();
    let mut spec = overlay("n", "10.1.0.0/24", false);
    let option = "com.docker.network.driver.overlay.vxlanid_list";
    spec.driver.options.insert(option.into(), "4096".into());
    create(&mut harness, spec).unwrap();
    assert_eq!(harness.store.network_by_name("n").unwrap().vni, 4096);
}

#[test]
fn only_an_accepted_ingress_network_replaces_the_default_one() {
    let mut harness = initialized();
    create(&mut harness, overlay("ingress", "172.18.0.0/24", true)).unwrap_err();
    assert_eq!(ingress_subnet(&harness).unwrap(), "10.255.0.0/16");
    create(&mut harness, overlay("ingress", "10.255.0.0/24", true)).unwrap();
    create(&mut harness, overlay("other", "10.2.0.0/24", true)).unwrap_err();
    assert_eq!(ingress_subnet(&harness).unwrap(), "10.255.0.0/24");
}

#[test]
fn the_first_published_port_moves_the_ingress_network_away_from_a_node() {
    let mut harness = initialized();
    harness.addr = "10.255.3.4";
    harness.connect(&"a".into());
    harness.settle();
    harness.create(publishing("web", 8080));
    harness.settle();
    assert_eq!(ingress_subnet(&harness).unwrap(), "10.254.0.0/16");
    let ingress = harness.store.network_by_name("ingress").unwrap();
    assert_eq!(ingress.hosts.len(), 1);
}
