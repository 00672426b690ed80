# Run twice by ansible.rs. The second run must change nothing.
- hosts: localhost
  gather_facts: false
  vars:
    common: &common {image: "starling-test:1", command: [sleep, "1000000"], stop_signal: SIGKILL, pull: never}
  tasks:
    - community.docker.docker_network: {name: back, ipam_config: [{subnet: 10.84.0.0/24}], ipam_driver_options: {a: b}}
    - community.docker.docker_volume: {name: rows, labels: {a: b}}
    - community.docker.docker_container: {<<: *common, name: old, container_default_behavior: compatibility}
    - community.docker.docker_container:
        <<: *common
        name: strict
        comparisons: {"*": strict}
        runtime: runc
        init: false
        log_driver: json-file
        log_options: {max-size: 1m}
        volume_driver: local
        working_dir: /tmp/
        hostname: box
        domainname: example.test
        user: "7:8"
        groups: ["9"]
        env: {A: "1"}
        labels: {a: b}
        exposed_ports: ["8080", "90-91/udp"]
        published_ports: ["127.0.0.1:8081:80", "53/udp"]
        networks: [{name: back, aliases: [db], ipv4_address: 10.84.0.7}]
        dns_servers: [192.0.2.53]
        dns_opts: ["ndots:2"]
        dns_search_domains: [example.test]
        etc_hosts: {db: 192.0.2.7}
        volumes: ["rows:/rows", "/usr/share:/bound:ro", /anonymous]
        tmpfs: ["/run:size=1m"]
        mounts:
          - {type: bind, source: /usr/lib, target: /long, consistency: cached, read_only: true}
          - {type: tmpfs, target: /memory, tmpfs_size: 1M}
        devices: ["/dev/zero:/dev/nought:r"]
        capabilities: [NET_ADMIN]
        cap_drop: [MKNOD]
        security_opts: ["no-new-privileges", "label=type:spc_t"]
        sysctls: {net.core.somaxconn: "99"}
        ulimits: ["nofile:100:200"]
        memory: 64M
        memory_reservation: 32M
        cpus: 0.5
        cpu_shares: 512
        pids_limit: 50
        shm_size: 1M
        oom_score_adj: 500
        ipc_mode: shareable
        read_only: true
        restart_policy: on-failure
        restart_retries: 3
        stop_timeout: 3
        healthcheck: {test: ["CMD", "true"], interval: 1h, retries: 2}
