//! Connectivity and name resolution between containers.

use super::*;

#[test]
fn the_default_bridge_host_none_and_another_containers_network() -> Result<()> {
    let cluster = hosts(0, &["--bip", "10.70.0.9/24", "--mtu", "1400"])?;
    let host = cluster.host("m1");
    let run = |flags: &str, script: &str| {
        host.docker_words(&format!("run --rm {flags} {IMAGE} sh -c"), &[script])
    };
    ensure!(run("--network none", "ls /sys/class/net")?.trim() == "lo");
    ensure_contains(
        run("--network host", "ip addr")?,
        &[&host.address().to_string()],
    )?;
    ensure!(!on_host(host, "ip link")?.contains(" se-"));

    serve(
        host,
        "db",
        "--expose 80 -e COLOUR=red --mac-address 02:00:00:00:00:77",
    )?;
    ensure_contains(
        exec_in(
            host,
            "db",
            "ip addr; ip route; cat /etc/hosts /etc/resolv.conf",
        )?,
        &[
            "10.70.0.1/24",
            "mtu 1400",
            "02:00:00:00:00:77",
            "default via 10.70.0.9",
            "10.70.0.1\tdb-here",
            "nameserver 127.0.0.2",
        ],
    )?;
    ensure_contains(
        docker(host, "inspect -f {{.NetworkSettings.IPAddress}} db")?,
        &["10.70.0.1"],
    )?;
    wait_reachable_from_host(host, "10.70.0.1:80", "db")?;
    ensure_contains(
        run(
            "--link db:store --add-host up:host-gateway",
            "env; cat /etc/hosts",
        )?,
        &[
            "STORE_PORT_80_TCP=tcp://10.70.0.1:80",
            "STORE_ENV_COLOUR=red",
            "10.70.0.9\tup",
        ],
    )?;
    ensure_contains(
        run(
            "--network container:db",
            "hostname; wget -qO- http://127.0.0.1/hostname",
        )?,
        &["db-here\ndb-here"],
    )?;

    // A link follows its container to another address.
    serve(host, "app", "--link db:store")?;
    wait_reachable(host, "app", "store", "db")?;
    let names = "ps --no-trunc --format {{.Names}} -f name=";
    assert_eq!(docker(host, &format!("{names}db"))?, "app/store,db");
    assert_eq!(docker(host, &format!("{names}app"))?, "app");
    assert_eq!(docker(host, "inspect -f {{.Name}} app/store")?, "/db");
    ensure_refused(host, "container inspect app/other", "No such container")?;
    docker(host, "stop db")?;
    ensure_run_refused(host, "--network container:db", "non running container")?;
    ensure_run_refused(host, "--link db", "non running container")?;
    serve(host, "third", "")?;
    wait_reachable_from_host(host, "10.70.0.1:80", "third")?;
    docker(host, "start db")?;
    wait_reachable(host, "app", "store", "db")?;

    ensure_run_refused(
        host,
        "--network bridge --ip 10.70.0.5",
        "user defined networks only",
    )?;
    ensure_run_refused(host, "--network container:db -p 80", "conflicting options")?;
    ensure_run_refused(host, "--network hostnet", "network hostnet not found")?;
    ensure_refused(host, "network rm bridge", "pre-defined")
}

#[test]
fn a_stopped_container_leaves_and_joins_its_network_in_every_mode() -> Result<()> {
    let cluster = hosts(0, &[])?;
    let host = cluster.host("m1");
    docker(host, "network create own")?;
    for mode in ["host", "none", "bridge", "own"] {
        serve(host, mode, &format!("--network {mode}"))?;
        let shown = || -> Result<_> {
            let all = host.api().get(&format!("/containers/{mode}/json"))?;
            let id = all["NetworkSettings"]["Networks"][mode]["NetworkID"].as_str();
            Ok((
                id.map(str::to_owned),
                all["HostConfig"]["NetworkMode"].clone(),
            ))
        };
        let running = shown()?;
        let id = running.0.clone().unwrap_or_default();
        docker(host, &format!("kill {mode}"))?;
        for (leaves, joins) in [(id.as_str(), mode), (mode, id.as_str())] {
            docker(host, &format!("network disconnect -f {leaves} {mode}"))?;
            assert_eq!(shown()?.0, None, "{mode}");
            docker(host, &format!("network connect {joins} {mode}"))?;
            assert_eq!(shown()?, running);
        }
    }
    // As in Docker, the next start is on the host's network again.
    docker(host, "network disconnect host host")?;
    docker(host, "start host")?;
    let networks = host.docker_words(
        "container inspect host -f",
        &["{{json .NetworkSettings.Networks}}"],
    )?;
    ensure_contains(networks, &["\"host\":"])?;
    ensure_refused(host, "network disconnect host host", "host network mode")
}

#[test]
fn containers_reach_only_peers_on_their_networks() -> Result<()> {
    let cluster = hosts(0, &["--default-address-pool", "base=10.80.0.0/16,size=24"])?;
    let host = cluster.host("m1");
    docker(host, "network create front")?;
    host.cli_words(
        "network create --subnet 10.81.0.0/24 --ip-range 10.81.0.128/25 --gateway 10.81.0.254 back",
        &[],
    )?;
    ensure_refused(host, "network create front", "already exists")?;
    ensure_refused(
        host,
        "network create --subnet 10.81.0.0/16 wide",
        "Pool overlaps",
    )?;
    ensure_refused(
        host,
        &format!("network create --subnet {}/32 own", host.address()),
        "this host's address",
    )?;
    serve(host, "web", "--network front --network-alias www")?;
    serve(host, "db", "--network back --ip 10.81.0.7")?;
    serve(host, "app", "--network front --link web:site")?;
    for name in ["web", "WWW", "web.front", "site", "10.80.1.2"] {
        wait_reachable(host, "app", name, "web")?;
    }
    ensure_unreachable(host, "app", "db 10.81.0.7")?;
    ensure_run_refused(
        host,
        "--network back --ip 10.81.0.7",
        "Address already in use",
    )?;
    ensure_run_refused(
        host,
        "--network back --ip 10.82.0.7",
        "no configured subnet",
    )?;

    host.cli_words("network connect --alias client back app", &[])?;
    ensure_refused(
        host,
        "network connect back app",
        "already exists in network back",
    )?;
    wait_reachable(host, "db", "client", "app")?;
    ensure_contains(
        docker(host, "network inspect back")?,
        &["10.81.0.128/24", "\"app\""],
    )?;
    docker(host, "network disconnect front app")?;
    ensure_contains(
        exec_in(host, "app", "ip route")?,
        &["default via 10.81.0.254 dev eth1"],
    )?;
    ensure_unreachable(host, "app", "web 10.80.1.2")?;
    docker(host, "rename db store")?;
    wait_reachable(host, "app", "store", "db")?;

    ensure_refused(host, "network rm front", "has active endpoints")?;
    docker(host, "stop web")?;
    docker(host, "network connect back web")?;
    ensure_contains(docker(host, "network prune -f")?, &["front"])?;
    ensure_refused(host, "start web", "network front not found")?;
    host.cli_words("network disconnect front web", &[])?;
    docker(host, "start web")?;
    wait_reachable(host, "app", "web", "web")?;
    ensure!(docker(host, "network ls -f type=custom --format {{.Name}}")? == "back");
    eventually("events", DEADLINE, || {
        ensure_contains(
            docker(host, "events --since 1 --until 0s -f type=network")?,
            &[
                "network create",
                "network connect",
                "network disconnect",
                "network destroy",
                "name=front",
                "type=bridge",
            ],
        )
    })
}

#[test]
fn network_options_control_connectivity() -> Result<()> {
    let cluster = hosts(1, &["--icc=false", "--bip", "10.70.0.1/24"])?;
    let (host, neighbour) = (cluster.host("m1"), cluster.host("w1"));
    let outside = neighbour.address().to_string();
    serve(neighbour, "far", "--network host")?;
    serve(host, "one", "-p 8080:80")?;
    serve(host, "two", "")?;
    wait_reachable(host, "two", &outside, "far")?;
    wait_reachable(host, "two", "10.70.0.1:8080", "one")?;
    ensure_unreachable(host, "two", "10.70.0.2")?;

    docker(
        host,
        "network create --subnet 10.71.0.0/24 -o com.docker.network.bridge.enable_ip_masquerade=false bare",
    )?;
    serve(host, "bare", "--network bare")?;
    ensure_unreachable(host, "bare", &outside)?;
    on_host(
        neighbour,
        &format!("ip route add 10.71.0.0/16 via {}", host.address()),
    )?;
    wait_reachable(host, "bare", &outside, "far")?;
    wait_reachable_from_host(host, "10.71.0.2:80", "bare")?;
    ensure!(
        get_hostname(neighbour, "10.71.0.2:80").is_err(),
        "a port that is not published is reached"
    );

    docker(
        host,
        "network create --internal --subnet 10.71.1.0/24 closed",
    )?;
    serve(host, "shut", "--network closed --cap-add NET_ADMIN")?;
    exec_in(host, "shut", "ip route add default via 10.71.1.1")?;
    ensure_unreachable(host, "shut", &format!("{outside} 10.71.0.2"))?;
    docker(host, "network connect closed two")?;
    wait_reachable(host, "two", "shut", "shut")?;

    // A bridge without an address leaves both addresses of a /31 to containers.
    for (name, option) in [
        ("a", "inhibit_ipv4=true"),
        ("b", "gateway_mode_ipv4=isolated"),
    ] {
        let flags = format!("--internal --subnet 0.0.0.0/31 -o com.docker.network.bridge.{option}");
        docker(host, &format!("network create {flags} {name}"))?;
        let pools = host.api().get(&format!("/networks/{name}"))?["IPAM"]["Config"].to_string();
        ensure!(
            pools.ends_with(r#"/31"}]"#)
                && !pools.contains("0.0.0.0")
                && !pools.contains("Gateway"),
            "{pools}"
        );
        docker(host, &format!("network connect {name} one"))?;
        docker(host, &format!("network connect {name} shut"))?;
        wait_reachable(host, "shut", &format!("one.{name}"), "one")?;
    }
    ensure_refused(
        host,
        "network create --subnet 0.0.0.0/4 wide",
        "no address pool",
    )?;

    // The neighbour answers only the chosen source address.
    on_host(host, "ip address add 192.0.2.7/32 dev lo")?;
    let only =
        "nft add table ip only; nft add chain ip only in '{ type filter hook input priority 0; }'
        nft add rule ip only in ip saddr != 192.0.2.7 tcp dport 80 drop";
    on_host(
        neighbour,
        &format!("ip route add 192.0.2.7 via {}; {only}", host.address()),
    )?;
    let sources =
        "-o com.docker.network.host_ipv4=192.0.2.7 -o com.docker.network.host_ipv6=2001:db8::7";
    docker(host, &format!("network create --ipv6 {sources} chosen"))?;
    serve(host, "chosen", "--network chosen")?;
    wait_reachable(host, "chosen", &outside, "far")?;
    ensure_contains(
        on_host(host, "nft list table inet starling-local")?,
        &["snat ip6 to 2001:db8::7"],
    )?;
    ensure_refused(
        host,
        "network create -o com.docker.network.host_ipv4=::1 wrong",
        "an IPv4 address",
    )?;

    on_host(
        host,
        "nft add table ip other; nft add chain ip other way '{ type filter hook forward priority 0; policy drop; }'",
    )?;
    ensure_contains(
        host.api().get("/info")?["Warnings"].to_string(),
        &["ip other way", "starling-br"],
    )
}

#[test]
fn macvlan_and_ipvlan_attach_containers_to_the_hosts_lan() -> Result<()> {
    let cluster = hosts(1, &[])?;
    let (host, neighbour) = (cluster.host("m1"), cluster.host("w1"));
    on_host(neighbour, "ip addr add 10.72.0.1/24 dev eth0")?;
    ensure_refused(
        host,
        "network create -d macvlan -o parent=nothing lan",
        "was not found",
    )?;
    for driver in ["macvlan", "ipvlan"] {
        let probe = format!("ip link add probe link eth0 type {driver}; ip link del probe");
        docker(
            host,
            &format!("network create -d {driver} -o parent=eth0 --subnet 10.72.0.0/24 lan"),
        )?;
        if on_host(host, &probe).is_ok() {
            serve(host, "one", "--network lan")?;
            serve(host, "two", "--network lan")?;
            docker(host, "restart one")?;
            wait_reachable_from_host(neighbour, "10.72.0.2:80", "one")?;
            wait_reachable(host, "two", "one", "one")?;
            docker(host, "rm -f one two")?;
        } else {
            ensure_run_refused(host, "--network lan", &format!("needs the module {driver}"))?;
        }
        docker(host, "network rm lan")?;
        on_host(neighbour, "ip neigh flush dev eth0")?;
    }
    docker(host, "network create -d macvlan alone")?;
    serve(host, "one", "--network alone")?;
    serve(host, "two", "--network alone")?;
    wait_reachable(host, "two", "one", "one")?;
    ensure_contains(on_host(host, "ip link")?, &["eth0"])
}
