//! A host reports what it cannot set up.

use super::facts::Facts;
use super::hosts::{Switch, attach, listen, publish, with_switch};
use crate::plane::DataPlane;
use model::doctor::Problem;

/// Checks that there is one problem with all these words, or none if `words` is empty.
async fn assert_problem(plane: &DataPlane, words: &[&str]) -> Option<Problem> {
    let mut problems = plane.diagnostics().problems().await;
    assert_eq!(problems.len(), words.len().min(1), "{problems:?}");
    for word in words {
        assert!(problems[0].to_string().contains(word), "{problems:?}");
    }
    problems.pop()
}

#[test]
fn a_vxlan_id_in_use_is_reported_and_left_alone() {
    with_switch(async |switch: &Switch| {
        let (host, other) = (switch.host(1).await, switch.host(2).await);
        for (host, own, other) in [(&host, 1, 2), (&other, 2, 1)] {
            host.run(&format!(
                "ip link add other up type vxlan id 4098 dstport 4789 remote 10.99.0.{other}"
            ))
            .await;
            host.run(&format!("ip address add 192.168.77.{own}/24 dev other"))
                .await;
        }
        let facts = Facts::network("net1", "10.0.1.0/24").and_network("net2", "10.0.2.0/24");
        let plane = host.open().await;
        plane.apply(facts.all()).await.unwrap_err();
        let problem =
            assert_problem(&plane, &["network net2", "id 4098", "--data-path-port"]).await;
        assert!(problem.unwrap().severe);
        let _server = host.listen("192.168.77.1:80").await.unwrap();
        other.connect("192.168.77.1:80").await;
        host.run("ip link delete other").await;
        plane.apply([]).await.unwrap();
        assert_problem(&plane, &[]).await;
    });
}

#[test]
fn a_port_in_use_is_served_where_free_and_reported_elsewhere() {
    with_switch(async |switch: &Switch| {
        let (hosts, client) = ([switch.host(1).await], switch.host(3).await);
        let host = &hosts[0];
        let facts = Facts::ingress("10.0.0.0/24")
            .published()
            .member("b", "10.0.0.5", 1)
            .host("10.0.0.2", 1);
        let other = host.listen("0.0.0.0:8080").await.unwrap();
        let (planes, b) = publish(&hosts, &facts).await;
        let (plane, server) = (&planes[0], listen(&b, "0.0.0.0:80").await);
        let problem = assert_problem(plane, &["8080/tcp", "another program"]).await;
        assert_eq!(problem.unwrap().port, Some(8080));
        drop(other);

        for (address, words) in [
            ("127.0.0.53:8080", &[][..]),
            ("127.0.0.1:8080", &["at 127.0.0.1"]),
        ] {
            plane.apply(Facts::default().all()).await.unwrap();
            let other = host.listen(address).await.unwrap();
            plane.apply(facts.all()).await.unwrap();
            assert_problem(plane, words).await;
            client.connect("10.99.0.1:8080").await;
            server.accept().unwrap();
            host.connect(address).await;
            other.accept().unwrap();
            match words.is_empty() {
                true => {
                    client.connect("[fd99::1]:8080").await;
                    server.accept().unwrap();
                }
                // Relaying would expose the other process's port.
                false => client.cannot_connect("[fd99::1]:8080").await,
            }
        }
        plane.apply([]).await.unwrap();
        assert_problem(plane, &[]).await;
    });
}

#[test]
fn a_firewall_is_reported_while_it_blocks_containers() {
    with_switch(async |switch: &Switch| {
        let (host, outside) = (switch.host(1).await, switch.host(2).await);
        host.run("ip route add default via 10.99.0.2").await;
        let _server = outside.listen("10.99.0.2:443").await.unwrap();
        let plane = host.open().await;
        plane.apply(Facts::default().all()).await.unwrap();
        let a = attach(&plane, &Facts::default(), "a").await;
        // Rules in the form that firewalld writes.
        let zones = |zone: &str| {
            format!(
                "ct state {{ established, related }} accept ; ct status dnat accept ; ct state invalid drop ; {zone} ; reject with icmpx admin-prohibited"
            )
        };
        for (rules, blocks) in [
            ("policy drop".to_owned(), true),
            ("counter drop".to_owned(), true),
            (
                "policy drop ; ip saddr 172.16.0.0/12 counter accept ; ct state established accept"
                    .to_owned(),
                false,
            ),
            (zones("iifname other0 accept"), true),
            (zones("iifname { starling0, other0 } goto trusted"), false),
            (zones("iifname vmap { starling0 : jump trusted }"), false),
            (zones("iifname \"starling*\" accept"), false),
            (zones("goto public"), false),
            (zones("jump closed"), true),
        ] {
            let chains = "chain trusted { accept ; } ; chain public { oifname eth0 accept ; reject ; } ; chain closed { oifname eth9 accept ; reject ; }";
            host.run(&format!("nft add table inet wall {{ {chains} ; chain through {{ type filter hook forward priority 10 ; {rules} ; }} ; }}")).await;
            match blocks {
                true => {
                    assert_problem(&plane, &["\"inet wall through\"", "starling0"]).await;
                    super::hosts::cannot_connect(&a, "10.99.0.2:443").await;
                }
                false => {
                    assert_problem(&plane, &[]).await;
                    super::hosts::connect(&a, "10.99.0.2:443")
                        .await
                        .expect(&rules);
                }
            }
            host.run("nft delete table inet wall").await;
        }
        // A rule that the operator added on purpose is not reported.
        host.run("nft add table ip wall { chain through { type filter hook forward priority 0 ; iifname starling0 drop ; } ; }").await;
        assert_problem(&plane, &[]).await;
    });
}

#[test]
fn blocking_iptables_rules_are_detected() {
    if std::process::Command::new("iptables-nft")
        .arg("-V")
        .output()
        .is_err()
    {
        test_support::not_checked("iptables", "iptables is not installed");
        return;
    }
    with_switch(async |switch: &Switch| {
        let host = switch.host(1).await;
        let plane = host.open().await;
        plane.apply(Facts::default().all()).await.unwrap();
        attach(&plane, &Facts::default(), "a").await;
        let blocked = &["\"ip filter FORWARD\""][..];
        for (rule, words) in [
            (
                "-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
                &[][..],
            ),
            ("-A FORWARD -j REJECT", blocked),
            (
                "-I FORWARD -i starling+ -m conntrack --ctstate NEW -m comment --comment ours -j ACCEPT",
                &[],
            ),
            ("-F FORWARD", &[]),
            ("-P FORWARD DROP", blocked),
            (
                "-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
                blocked,
            ),
            ("-A FORWARD -s 172.18.0.0/16 -j ACCEPT", &[]),
        ] {
            host.run(&format!("iptables-nft {rule}")).await;
            assert_problem(&plane, words).await;
        }
    });
}
