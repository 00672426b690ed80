# Run with `promtool test rules alerts.test.yml`. Each expectation lists all alerts that fire at its time.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: an election is quiet, a lost quorum is not
    interval: 1m
    input_series:
      - {series: 'starling_raft_has_leader{instance="m1"}', values: 1 0 1 1 0x5}
      - {series: 'starling_raft_leader_changes_total{instance="m1"}', values: 1 1 2x7}
      - {series: 'starling_raft_leader_changes_total{instance="m2"}', values: 0x3 1+2x5}
    promql_expr_test:
      - expr: &firing count by (alertname, instance, service, node, user, route, host, address, volume) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="StarlingNoLeader", instance="m1"}', value: 1}
          - {labels: '{alertname="StarlingFrequentElections", instance="m2"}', value: 1}
  - name: five managers can lose one, but not two
    interval: 1m
    input_series:
      - {series: 'starling_raft_voters{instance="m1"}', values: 5x20}
      - {series: 'starling_raft_quorum{instance="m1"}', values: 3x20}
      - {series: 'starling_raft_reachable_voters{instance="m1"}', values: 4x9 3x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="StarlingQuorumAtRisk"}', value: 1}
  - name: a sole manager is not reported
    interval: 1m
    input_series:
      - {series: 'starling_raft_voters{instance="m1"}', values: 1x10}
      - {series: 'starling_raft_quorum{instance="m1"}', values: 1x10}
      - {series: 'starling_raft_reachable_voters{instance="m1"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
  - name: one disk is slow
    interval: 1m
    input_series:
      - {series: 'starling_raft_sync_seconds_bucket{instance="m1", le="0.1"}', values: 0+100x20}
      - {series: 'starling_raft_sync_seconds_bucket{instance="m1", le="1"}', values: 0+100x20}
      - {series: 'starling_raft_sync_seconds_bucket{instance="m1", le="+Inf"}', values: 0+100x20}
      - {series: 'starling_raft_sync_seconds_bucket{instance="m2", le="0.1"}', values: 0+90x20}
      - {series: 'starling_raft_sync_seconds_bucket{instance="m2", le="1"}', values: 0+100x20}
      - {series: 'starling_raft_sync_seconds_bucket{instance="m2", le="+Inf"}', values: 0+100x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="StarlingSlowDisk", instance="m2"}', value: 1}
  - name: backups stop
    interval: 1m
    input_series:
      - {series: 'starling_backup_interval_seconds{instance="m1"}', values: 600x60}
      - {series: 'starling_backup_last_success_timestamp_seconds{instance="m1"}', values: 0x9 600x50}
      - {series: 'starling_backup_last_run_failed{instance="m1"}', values: 0x19 1x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: []
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="StarlingBackupFailed"}', value: 1}
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="StarlingBackupFailed"}', value: 1}
          - {labels: '{alertname="StarlingBackupOverdue"}', value: 1}
  - name: no backup is overdue without a schedule
    interval: 1m
    input_series:
      - {series: 'starling_backup_interval_seconds{instance="m1"}', values: 0x30}
      - {series: 'starling_backup_last_success_timestamp_seconds{instance="m1"}', values: 0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: []
  - name: the backup of a volume may fail once, and an election does not hide that it is overdue
    interval: 1m
    input_series:
      - {series: 'starling_volume_backup_last_run_failed{instance="m1", volume="once"}', values: 0 1 1 0x30}
      - {series: 'starling_volume_backup_last_run_failed{instance="m1", volume="data"}', values: 0x4 1x30}
      - {series: 'starling_volume_backup_overdue{instance="m1", volume="data"}', values: 0x24 1x2 stale}
      - {series: 'starling_volume_backup_overdue{instance="m2", volume="data"}', values: _x28 1x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 18m
        exp_samples: []
      - expr: *firing
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="StarlingVolumeBackupFailed", volume="data"}', value: 1}
      - expr: *firing
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="StarlingVolumeBackupFailed", volume="data"}', value: 1}
          - {labels: '{alertname="StarlingVolumeBackupOverdue", volume="data"}', value: 1}
  - name: a volume has neither a backup nor a standby
    interval: 4m
    input_series:
      - {series: 'starling_volume_unprotected{instance="m1", volume="bare"}', values: 1x370}
      - {series: 'starling_volume_unprotected{instance="m1", volume="new"}', values: 1x10 0x360}
    promql_expr_test:
      - expr: *firing
        eval_time: 23h
        exp_samples: []
      - expr: *firing
        eval_time: 1445m
        exp_samples:
          - {labels: '{alertname="StarlingVolumeUnprotected", volume="bare"}', value: 1}
  - name: a standby may reboot, and its first copy may take a while
    interval: 1m
    input_series:
      - {series: 'starling_volume_standbys_overdue{instance="m1", volume="new"}', values: 0 1 1 0x40}
      - {series: 'starling_volume_standbys_wanted{instance="m1", volume="new"}', values: 1x40}
      - {series: 'starling_volume_standbys_complete{instance="m1", volume="new"}', values: 0x20 1x20}
      - {series: 'starling_volume_standbys_overdue{instance="m1", volume="data"}', values: 1x40}
      - {series: 'starling_volume_standbys_wanted{instance="m1", volume="data"}', values: 2x40}
      - {series: 'starling_volume_standbys_complete{instance="m1", volume="data"}', values: 1x40}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="StarlingVolumeStandbyOverdue", volume="data"}', value: 1}
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="StarlingVolumeStandbyOverdue", volume="data"}', value: 1}
          - {labels: '{alertname="StarlingVolumeStandbyMissing", volume="data"}', value: 1}
  - name: a failover is blocked, and is reported for an hour once it has happened
    interval: 1m
    input_series:
      - {series: 'starling_volume_failover_blocked{instance="m1", volume="data"}', values: 0 1x3 0x70}
      - {series: 'starling_volume_last_failover_timestamp_seconds{instance="m1", volume="data"}', values: 0x4 300x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="StarlingVolumeFailoverBlocked", volume="data"}', value: 1}
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="StarlingVolumeFailedOver", volume="data"}', value: 1}
      - expr: *firing
        eval_time: 66m
        exp_samples: []
  - name: nodes fail
    interval: 1m
    input_series:
      - {series: 'up{job="starling", instance="w1"}', values: 1 0x10}
      - {series: 'starling_cluster_node_ready{instance="m1", node="w1", availability="active"}', values: 1 0x10}
      - {series: 'starling_cluster_node_ready{instance="m1", node="w2", availability="drain"}', values: 0x10}
      - {series: 'starling_node_state{instance="m1", state="active"}', values: 1x10}
      - {series: 'starling_node_state{instance="m2", state="locked"}', values: 1x10}
      - {series: 'starling_node_state{instance="m3", state="error"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="StarlingScrapeFailed", instance="w1"}', value: 1}
          - {labels: '{alertname="StarlingNodeDown", node="w1"}', value: 1}
          - {labels: '{alertname="StarlingNodeLocked", instance="m2"}', value: 1}
          - {labels: '{alertname="StarlingNodeFailed", instance="m3"}', value: 1}
  - name: a firewall reload is quiet, repeated repairs and kills are not
    interval: 1m
    input_series:
      - {series: 'starling_network_repairs_total{instance="m1"}', values: 0 2x20}
      - {series: 'starling_network_repairs_total{instance="w1"}', values: 0x4 1+1x16}
      - {series: 'starling_container_oom_kills_total{instance="m1"}', values: 3x14 4x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="StarlingNetworkRepairs", instance="w1"}', value: 1}
          - {labels: '{alertname="StarlingOutOfMemory", instance="m1"}', value: 1}
  - name: services lose tasks
    interval: 1m
    input_series:
      - {series: 'starling_service_desired_replicas{instance="m1", service="stopped", mode="replicated"}', values: 0x20}
      - {series: 'starling_service_running_replicas{instance="m1", service="stopped", mode="replicated"}', values: 0x20}
      - {series: 'starling_service_healthy_replicas{instance="m1", service="stopped", mode="replicated"}', values: 0x20}
      - {series: 'starling_service_desired_replicas{instance="m1", service="job", mode="replicated-job"}', values: 1x20}
      - {series: 'starling_service_running_replicas{instance="m1", service="job", mode="replicated-job"}', values: 0x20}
      - {series: 'starling_service_healthy_replicas{instance="m1", service="job", mode="replicated-job"}', values: 0x20}
      - {series: 'starling_service_desired_replicas{instance="m1", service="db", mode="replicated"}', values: 1x20}
      - {series: 'starling_service_running_replicas{instance="m1", service="db", mode="replicated"}', values: 1 0x19}
      - {series: 'starling_service_healthy_replicas{instance="m1", service="db", mode="replicated"}', values: 1 0x19}
      - {series: 'starling_service_desired_replicas{instance="m1", service="web", mode="replicated"}', values: 3x20}
      - {series: 'starling_service_running_replicas{instance="m1", service="web", mode="replicated"}', values: 3x20}
      - {series: 'starling_service_healthy_replicas{instance="m1", service="web", mode="replicated"}', values: 3 2x19}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="StarlingServiceDown", service="db"}', value: 1}
          - {labels: '{alertname="StarlingServiceDegraded", service="web"}', value: 1}
  - name: an election does not delay an alert
    interval: 1m
    input_series:
      - {series: 'starling_service_desired_replicas{instance="m1", service="web", mode="replicated"}', values: 3x5 stale}
      - {series: 'starling_service_running_replicas{instance="m1", service="web", mode="replicated"}', values: 2x5 stale}
      - {series: 'starling_service_healthy_replicas{instance="m1", service="web", mode="replicated"}', values: 2x5 stale}
      - {series: 'starling_service_desired_replicas{instance="m2", service="web", mode="replicated"}', values: _x6 3x9}
      - {series: 'starling_service_running_replicas{instance="m2", service="web", mode="replicated"}', values: _x6 2x9}
      - {series: 'starling_service_healthy_replicas{instance="m2", service="web", mode="replicated"}', values: _x6 2x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="StarlingServiceDegraded", service="web"}', value: 1}
  - name: tasks and updates fail
    interval: 1m
    input_series:
      - {series: 'starling_service_last_failure_timestamp_seconds{instance="m1", service="once"}', values: 0 60x70}
      - {series: 'starling_service_last_failure_timestamp_seconds{instance="m1", service="often"}', values: 0+60x70}
      - {series: 'starling_service_update_state{instance="m1", service="a", state="completed"}', values: 1x70}
      - {series: 'starling_service_update_state{instance="m1", service="b", state="paused"}', values: 1x70}
      - {series: 'starling_service_update_state{instance="m1", service="c", state="updating"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="StarlingUpdatePaused", service="b"}', value: 1}
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="StarlingTasksFailing", service="often"}', value: 1}
          - {labels: '{alertname="StarlingUpdatePaused", service="b"}', value: 1}
          - {labels: '{alertname="StarlingUpdateSlow", service="c"}', value: 1}
  - name: scheduled jobs fail, time out, wait for a node or never end
    interval: 1m
    input_series:
      - {series: 'starling_job_last_run_state{instance="m1", service="failed", mode="replicated-job", state="failed"}', values: 1x20}
      - {series: 'starling_service_stopped{instance="m1", service="failed", mode="replicated-job"}', values: 0x20}
      - {series: 'starling_job_last_run_state{instance="m1", service="slow", mode="replicated-job", state="timed_out"}', values: 1x20}
      - {series: 'starling_service_stopped{instance="m1", service="slow", mode="replicated-job"}', values: 0x20}
      - {series: 'starling_job_last_run_state{instance="m1", service="suspended", mode="replicated-job", state="failed"}', values: 1x20}
      - {series: 'starling_service_stopped{instance="m1", service="suspended", mode="replicated-job"}', values: 1x20}
      - {series: 'starling_job_last_run_state{instance="m1", service="good", mode="replicated-job", state="succeeded"}', values: 1x20}
      - {series: 'starling_service_stopped{instance="m1", service="good", mode="replicated-job"}', values: 0x20}
      - {series: 'starling_service_running_replicas{instance="m1", service="good", mode="replicated-job"}', values: 0x20}
      - {series: 'starling_job_last_run_state{instance="m1", service="busy", mode="replicated-job", state="running"}', values: 1x20}
      - {series: 'starling_service_running_replicas{instance="m1", service="busy", mode="replicated-job"}', values: 1x20}
      - {series: 'starling_job_last_run_state{instance="m1", service="waiting", mode="replicated-job", state="running"}', values: 1x20}
      - {series: 'starling_service_running_replicas{instance="m1", service="waiting", mode="replicated-job"}', values: 0x20}
      - {series: 'starling_job_success_due_timestamp_seconds{instance="m1", service="suspended", mode="replicated-job"}', values: 0x20}
      - {series: 'starling_job_success_due_timestamp_seconds{instance="m1", service="good", mode="replicated-job"}', values: 120+60x20}
      - {series: 'starling_job_success_due_timestamp_seconds{instance="m1", service="busy", mode="replicated-job"}', values: 600x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="StarlingJobFailed", service="failed"}', value: 1}
          - {labels: '{alertname="StarlingJobFailed", service="slow"}', value: 1}
      - expr: *firing
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="StarlingJobFailed", service="failed"}', value: 1}
          - {labels: '{alertname="StarlingJobFailed", service="slow"}', value: 1}
          - {labels: '{alertname="StarlingJobBlocked", service="waiting"}', value: 1}
          - {labels: '{alertname="StarlingJobOverdue", service="busy"}', value: 1}
  - name: an automatic rollback is reported for a day
    interval: 5m
    input_series:
      - {series: 'starling_service_rollback_timestamp_seconds{instance="m1", service="web"}', values: 0 300x300}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 23h
        exp_samples:
          - {labels: '{alertname="StarlingUpdateRolledBack", service="web"}', value: 1}
      - expr: *firing
        eval_time: 25h
        exp_samples: []
  - name: services are frozen and held back, a global one matches no node, and a disk is full
    interval: 1m
    input_series:
      - {series: 'starling_service_frozen{instance="m1", service="db"}', values: 1x20}
      - {series: 'starling_service_frozen{instance="m1", service="web"}', values: 0x20}
      - {series: 'starling_service_held_back{instance="m1", service="large"}', values: 1x20}
      - {series: 'starling_service_desired_replicas{instance="m1", service="agent", mode="global"}', values: 0x20}
      - {series: 'starling_service_stopped{instance="m1", service="agent", mode="global"}', values: 0x20}
      - {series: 'starling_service_desired_replicas{instance="m1", service="off", mode="global"}', values: 0x20}
      - {series: 'starling_service_stopped{instance="m1", service="off", mode="global"}', values: 1x20}
      - {series: 'starling_data_root_nearly_full{instance="m1"}', values: 0x4 1x15}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="StarlingServiceFrozen", service="db"}', value: 1}
          - {labels: '{alertname="StarlingServiceHeldBack", service="large"}', value: 1}
          - {labels: '{alertname="StarlingServiceWithoutNode", service="agent"}', value: 1}
          - {labels: '{alertname="StarlingDiskFull", instance="m1"}', value: 1}
  - name: canaries may wait for a day
    interval: 5m
    input_series:
      - {series: 'starling_service_update_state{instance="m1", service="web", state="awaiting_promotion"}', values: 1x300}
    promql_expr_test:
      - expr: *firing
        eval_time: 23h
        exp_samples: []
      - expr: *firing
        eval_time: 1445m
        exp_samples:
          - {labels: '{alertname="StarlingCanaryForgotten", service="web"}', value: 1}
  - name: certificates expire
    interval: 1m
    input_series:
      - {series: 'starling_certificate_start_timestamp_seconds{instance="m1", certificate="node"}', values: 0x70}
      - {series: 'starling_certificate_expiry_timestamp_seconds{instance="m1", certificate="node"}', values: 3600x70}
      - {series: 'starling_certificate_expiry_timestamp_seconds{instance="m1", certificate="root"}', values: 7779000x70}
      - {series: 'starling_user_certificate_expiry_timestamp_seconds{instance="m1", user="ci"}', values: 1212600x70}
      - {series: 'starling_ca_rotation_in_progress{instance="m1"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 49m
        exp_samples: []
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="StarlingCertificateNotRenewed", instance="m1"}', value: 1}
          - {labels: '{alertname="StarlingRootExpires"}', value: 1}
          - {labels: '{alertname="StarlingUserCertificateExpires", user="ci"}', value: 1}
          - {labels: '{alertname="StarlingRotationSlow"}', value: 1}
  - name: errors count over all routers, and a few do not
    interval: 1m
    input_series:
      - {series: 'starling_route_requests_total{instance="m1", service="web", route="bad", code="2xx"}', values: 0+600x20}
      - {series: 'starling_route_requests_total{instance="m2", service="web", route="bad", code="5xx"}', values: 0+60x20}
      - {series: 'starling_route_requests_total{instance="m1", service="web", route="good", code="2xx"}', values: 0+6000x20}
      - {series: 'starling_route_requests_total{instance="m2", service="web", route="good", code="5xx"}', values: 0+60x20}
      - {series: 'starling_route_requests_total{instance="m1", service="web", route="quiet", code="5xx"}', values: 0x2 1x2 2x2 3x2 4x2 5x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="StarlingRouteErrors", service="web", route="bad"}', value: 1}
  - name: a route lacks tasks only if its service wants some
    interval: 1m
    input_series:
      - {series: 'starling_route_ready_tasks{instance="m1", service="web", route="shop"}', values: 2x4 0x5}
      - {series: 'starling_service_desired_replicas{instance="m1", service="web", mode="replicated", stack="shop"}', values: 2x10}
      - {series: 'starling_route_ready_tasks{instance="m1", service="off", route="old"}', values: 0x10}
      - {series: 'starling_service_desired_replicas{instance="m1", service="off", mode="replicated"}', values: 0x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="StarlingRouteWithoutTasks", service="web", route="shop"}', value: 1}
  - name: certificates of routes are missing, not renewed or near their end, and ACME may be off
    interval: 1m
    input_series:
      - {series: 'starling_route_certificate_missing{instance="m1", host="new"}', values: 1x70}
      - {series: 'starling_route_certificate_problem{instance="m1", host="new", source="acme"}', values: 1x70}
      - {series: 'starling_route_certificate_missing{instance="m1", host="old"}', values: 0x70}
      - {series: 'starling_route_certificate_problem{instance="m1", host="old", source="acme"}', values: 1x70}
      - {series: 'starling_route_certificate_expiry_timestamp_seconds{instance="m1", host="old"}', values: 606600x70}
      - {series: 'starling_route_certificate_missing{instance="m1", host="private"}', values: 0x70}
      - {series: 'starling_route_certificate_problem{instance="m1", host="private", source="internal"}', values: 1x70}
      - {series: 'starling_route_certificate_expiry_timestamp_seconds{instance="m1", host="private"}', values: 7776000x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="StarlingRouteCertificateMissing", host="new"}', value: 1}
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="StarlingRouteCertificateMissing", host="new"}', value: 1}
          - {labels: '{alertname="StarlingRouteCertificateNotRenewed", host="old"}', value: 1}
          - {labels: '{alertname="StarlingRouteCertificateExpires", host="old"}', value: 1}
  - name: a router may restart, and an address may move
    interval: 1m
    input_series:
      - {series: 'starling_router_up{instance="w1"}', values: 1 0 1 1 0x5}
      - {series: 'starling_address_held{instance="m1", address="192.0.2.10"}', values: 1 0 1 1 0x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples: []
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="StarlingRouterDown", instance="w1"}', value: 1}
          - {labels: '{alertname="StarlingAddressWithoutHolder", address="192.0.2.10"}', value: 1}
