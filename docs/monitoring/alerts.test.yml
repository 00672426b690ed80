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
  - name: a volume has neither a backup nor a standby
    interval: 4m
    input_series:
      - {series: 'starling_problem{kind="volume-unprotected", severity="note", instance="m1", volume="bare"}', values: 1x370}
      - {series: 'starling_problem{kind="volume-unprotected", severity="note", instance="m1", volume="new"}', values: 1x10 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 23h
        exp_samples: []
      - expr: *firing
        eval_time: 1445m
        exp_samples:
          - {labels: '{alertname="StarlingVolumeUnprotected", volume="bare"}', value: 1}
  - name: nodes fail
    interval: 1m
    input_series:
      - {series: 'up{job="starling", instance="w1"}', values: 1 0x10}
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
        exp_samples: []
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="StarlingTasksFailing", service="often"}', value: 1}
          - {labels: '{alertname="StarlingUpdateSlow", service="c"}', value: 1}
  - name: certificates expire
    interval: 1m
    input_series:
      - {series: 'starling_certificate_start_timestamp_seconds{instance="m1", certificate="node"}', values: -3600x70}
      - {series: 'starling_certificate_expiry_timestamp_seconds{instance="m1", certificate="node"}', values: 3600x70}
      - {series: 'starling_certificate_expiry_timestamp_seconds{instance="m1", certificate="root"}', values: 7779000x70}
      - {series: 'starling_ca_rotation_in_progress{instance="m1"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 49m
        exp_samples: []
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="StarlingCertificateNotRenewed", instance="m1"}', value: 1}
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
  - name: certificates of routes are near their end
    interval: 1m
    input_series:
      - {series: 'starling_route_certificate_expiry_timestamp_seconds{instance="m1", host="old"}', values: 606600x70}
      - {series: 'starling_problem{instance="m1", kind="route-certificate", severity="warning", subject="old"}', values: _x10 1x60}
      - {series: 'starling_route_certificate_expiry_timestamp_seconds{instance="m1", host="private"}', values: 7776000x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples: []
      - expr: *firing
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="StarlingRouteCertificateExpires", host="old"}', value: 1}
  - name: each problem has one alert, most after a while, and notes have none
    interval: 1m
    input_series:
      - {series: 'starling_problem{instance="m1", kind="disk-full", severity="error"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="service-without-node", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="service-frozen", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="service-held-back", severity="error"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="update-rolled-back", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="job-failed", severity="error"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="job-blocked", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="job-overdue", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="volume-backup-overdue", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="volume-backup-failed", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="standby-failing", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="failover-blocked", severity="error"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="route-without-tasks", severity="error"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="route-certificate", severity="error"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="route-certificate", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="address-unheld", severity="error"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="standby-shortage", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="volume-failed-over", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="router-failing", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="stack-mixed", severity="warning"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="host-down", subject="other", severity="note"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="update-awaits-promotion", subject="other", severity="note"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="route-certificate", subject="other", severity="note"}', values: 1x70}
      - {series: 'starling_problem{instance="m1", kind="ingress-unencrypted", subject="other", severity="note"}', values: 1x70}
    promql_expr_test:
      - expr: &kinds count by (alertname, kind) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples:
          - {labels: '{alertname="StarlingUpdateRolledBack", kind="update-rolled-back"}', value: 1}
          - {labels: '{alertname="StarlingJobFailed", kind="job-failed"}', value: 1}
          - {labels: '{alertname="StarlingJobOverdue", kind="job-overdue"}', value: 1}
          - {labels: '{alertname="StarlingVolumeFailedOver", kind="volume-failed-over"}', value: 1}
      - expr: *kinds
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="StarlingDiskFull", kind="disk-full"}', value: 1}
          - {labels: '{alertname="StarlingServiceWithoutNode", kind="service-without-node"}', value: 1}
          - {labels: '{alertname="StarlingServiceFrozen", kind="service-frozen"}', value: 1}
          - {labels: '{alertname="StarlingServiceHeldBack", kind="service-held-back"}', value: 1}
          - {labels: '{alertname="StarlingUpdateRolledBack", kind="update-rolled-back"}', value: 1}
          - {labels: '{alertname="StarlingJobFailed", kind="job-failed"}', value: 1}
          - {labels: '{alertname="StarlingJobBlocked", kind="job-blocked"}', value: 1}
          - {labels: '{alertname="StarlingJobOverdue", kind="job-overdue"}', value: 1}
          - {labels: '{alertname="StarlingRouterDown", kind="router-failing"}', value: 1}
          - {labels: '{alertname="StarlingVolumeFailedOver", kind="volume-failed-over"}', value: 1}
          - {labels: '{alertname="StarlingVolumeStandbyMissing", kind="standby-shortage"}', value: 1}
          - {labels: '{alertname="StarlingVolumeBackupOverdue", kind="volume-backup-overdue"}', value: 1}
          - {labels: '{alertname="StarlingVolumeBackupFailed", kind="volume-backup-failed"}', value: 1}
          - {labels: '{alertname="StarlingVolumeStandbyOverdue", kind="standby-failing"}', value: 1}
          - {labels: '{alertname="StarlingVolumeFailoverBlocked", kind="failover-blocked"}', value: 1}
          - {labels: '{alertname="StarlingRouteWithoutTasks", kind="route-without-tasks"}', value: 1}
          - {labels: '{alertname="StarlingRouteCertificateMissing", kind="route-certificate"}', value: 1}
          - {labels: '{alertname="StarlingRouteCertificateNotRenewed", kind="route-certificate"}', value: 1}
          - {labels: '{alertname="StarlingAddressWithoutHolder", kind="address-unheld"}', value: 1}
          - {labels: '{alertname="StarlingProblem", kind="stack-mixed"}', value: 1}
  - name: an election does not delay an alert, which ends with its problem
    interval: 1m
    input_series:
      - {series: 'starling_problem{instance="m1", kind="service-replicas", severity="warning", service="web"}', values: 1x5 stale}
      - {series: 'starling_problem{instance="m2", kind="service-replicas", severity="warning", service="web"}', values: _x6 1x6 stale}
      - {series: 'starling_service_healthy_replicas{instance="m1", service="web"}', values: 1x5 stale}
      - {series: 'starling_service_healthy_replicas{instance="m2", service="web"}', values: _x6 1x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="StarlingServiceDegraded", service="web"}', value: 1}
      - expr: *firing
        eval_time: 14m
        exp_samples: []
  - name: the alerts of 0.3.0 keep their labels
    interval: 1m
    input_series:
      - {series: 'starling_cluster_node_ready{instance="m1", node_id="n2", node="w1"}', values: 1x20}
      - {series: 'starling_service_running_replicas{instance="m1", service="web"}', values: 1x20}
      - {series: 'starling_raft_reachable_voters{instance="m1"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="quorum-at-risk", severity="warning"}', values: 1x20}
      - {series: 'starling_backup_last_success_timestamp_seconds{instance="m1"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="backup-overdue", severity="warning"}', values: 1x20}
      - {series: 'starling_backup_last_run_failed{instance="m1"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="backup-failed", severity="warning"}', values: 1x20}
      - {series: 'starling_cluster_node_ready{instance="m1", node_id="n1", node="w1", role="worker", availability="active"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="host-down", severity="warning", node_id="n1"}', values: 1x20}
      - {series: 'starling_service_running_replicas{instance="m1", service="db", mode="replicated", stack="shop"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="service-replicas", severity="error", service="db"}', values: 1x20}
      - {series: 'starling_service_healthy_replicas{instance="m1", service="web", mode="replicated", stack="shop"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="service-replicas", severity="warning", service="web"}', values: 1x20}
      - {series: 'starling_service_update_state{instance="m1", service="web", mode="replicated", stack="shop", state="paused"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="update-paused", severity="warning", service="web"}', values: 1x20}
      - {series: 'starling_service_update_state{instance="m1", service="db", mode="replicated", stack="shop", state="awaiting_promotion"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="update-awaits-promotion", severity="warning", service="db"}', values: 1x20}
      - {series: 'starling_certificate_expiry_timestamp_seconds{instance="m1", certificate="root"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="root-certificate", severity="warning"}', values: 1x20}
      - {series: 'starling_user_certificate_expiry_timestamp_seconds{instance="m1", user="ci"}', values: 1x20}
      - {series: 'starling_problem{instance="m1", kind="user-certificate", severity="warning", subject="ci"}', values: 1x20}
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="StarlingQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="StarlingBackupOverdue"}', value: 1}
          - {labels: '{alertname="StarlingBackupFailed"}', value: 1}
          - {labels: '{alertname="StarlingNodeDown", node_id="n1", node="w1", role="worker", availability="active"}', value: 1}
          - {labels: '{alertname="StarlingServiceDown", service="db", mode="replicated", stack="shop"}', value: 1}
          - {labels: '{alertname="StarlingServiceDegraded", service="web", mode="replicated", stack="shop"}', value: 1}
          - {labels: '{alertname="StarlingUpdatePaused", service="web", mode="replicated", stack="shop", state="paused"}', value: 1}
          - {labels: '{alertname="StarlingCanaryForgotten", service="db", mode="replicated", stack="shop", state="awaiting_promotion"}', value: 1}
          - {labels: '{alertname="StarlingRootExpires", certificate="root"}', value: 1}
          - {labels: '{alertname="StarlingUserCertificateExpires", user="ci"}', value: 1}
