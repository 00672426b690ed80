# Alert rules for Starling. Rules on the series of the leader drop `instance`, so that an election does not restart `for`.
# The daemon decides what is a problem. Rules on `starling_problem` only add how long it may last, and how urgent it is.
# Some take their labels and value from another series. The remaining rules measure trends, or must work without a leader.
groups:
  - name: starling-problems
    rules:
      # All kinds without an alert of their own, including those of later versions.
      - alert: StarlingProblem
        expr: >-
          max without (instance, severity) (starling_problem{severity!="note",
          kind!~"quorum-at-risk|backup-overdue|backup-failed|host-down|disk-full",
          kind!~"service-replicas|service-without-node|service-frozen|service-held-back|update-paused",
          kind!~"update-rolled-back|update-awaits-promotion|job-failed|job-blocked|job-overdue",
          kind!~"volume-backup-overdue|volume-backup-failed|standby-failing|failover-blocked|user-certificate",
          kind!~"route-without-tasks|route-certificate|address-unheld|manager-locked|standby-shortage",
          kind!~"router-failing|node-certificate|root-certificate|volume-failed-over"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} has the problem {{ $labels.kind }}. `starling swarm doctor` tells what to do."
  - name: starling-cluster
    rules:
      - alert: StarlingNoLeader
        expr: starling_raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Manager {{ $labels.instance }} has no leader. If no manager has one, the cluster has lost its quorum."
      - alert: StarlingQuorumAtRisk
        expr: max without (instance) (starling_raft_reachable_voters and on (instance) starling_problem{kind="quorum-at-risk"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A manager is unreachable, and the loss of one more ends the quorum."
      - alert: StarlingFrequentElections
        expr: increase(starling_raft_leader_changes_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "Manager {{ $labels.instance }} has seen more than 3 leaders in 15 minutes. Check the managers' network, disks and load."
      - alert: StarlingSlowDisk
        expr: histogram_quantile(0.99, rate(starling_raft_sync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs of the Raft log on {{ $labels.instance }} take more than 250 ms."
      - alert: StarlingBackupOverdue
        expr: max without (instance) (time() - starling_backup_last_success_timestamp_seconds and on (instance) starling_problem{kind="backup-overdue"})
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "No backup has succeeded for two intervals of the schedule."
      - alert: StarlingBackupFailed
        expr: max without (instance) (starling_backup_last_run_failed and on (instance) starling_problem{kind="backup-failed"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The last scheduled backup has failed."
  - name: starling-nodes
    rules:
      - alert: StarlingScrapeFailed
        expr: up{job=~"starling.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
      - alert: StarlingNodeDown
        expr: max without (instance) (starling_cluster_node_ready{availability!="drain"} and on (instance, node_id) starling_problem{kind="host-down"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} has no contact with the leader."
      - alert: StarlingNodeLocked
        expr: starling_node_state{state="locked"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Manager {{ $labels.instance }} is locked. Run `starling swarm unlock` there."
      - alert: StarlingNodeFailed
        expr: starling_node_state{state="error"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} cannot take part in its swarm. `starling info` there tells why."
      - alert: StarlingDiskFull
        expr: max without (instance, severity) (starling_problem{kind="disk-full"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.node }} is nearly full, so the node gets no new tasks. `starling info` there tells how much to free."
      - alert: StarlingNetworkRepairs
        expr: increase(starling_network_repairs_total[1h]) > 10
        labels: {severity: warning}
        annotations:
          summary: "Another program keeps changing the networks on {{ $labels.instance }}."
      - alert: StarlingOutOfMemory
        expr: increase(starling_container_oom_kills_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A container on {{ $labels.instance }} was killed for lack of memory."
  - name: starling-services
    rules:
      - alert: StarlingServiceDown
        expr: max without (instance) (starling_service_running_replicas and on (instance, service) starling_problem{kind="service-replicas", severity="error"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.service }} has no running task."
      - alert: StarlingServiceDegraded
        expr: max without (instance) (starling_service_healthy_replicas and on (instance, service) starling_problem{kind="service-replicas", severity="warning"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} has fewer healthy tasks than desired."
      - alert: StarlingServiceWithoutNode
        expr: max without (instance, severity) (starling_problem{kind="service-without-node"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Global service {{ $labels.service }} has a task on no node. Check its constraints and dependencies."
      - alert: StarlingServiceFrozen
        expr: max without (instance, severity) (starling_problem{kind="service-frozen"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} is frozen since a restore, so its tasks are not replaced. Update or remove it."
      - alert: StarlingServiceHeldBack
        expr: max without (instance, severity) (starling_problem{kind="service-held-back"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} starts no new task, because its spec is too large. `starling info` tells what to reduce."
      - alert: StarlingTasksFailing
        expr: max without (instance) (changes(starling_service_last_failure_timestamp_seconds[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "Tasks of service {{ $labels.service }} keep failing."
      - alert: StarlingUpdatePaused
        expr: max without (instance) (starling_service_update_state and on (instance, service) starling_problem{kind="update-paused"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The update of service {{ $labels.service }} has failed and is paused."
      - alert: StarlingUpdateRolledBack
        expr: max without (instance, severity) (starling_problem{kind="update-rolled-back"})
        labels: {severity: warning}
        annotations:
          summary: "The last update of service {{ $labels.service }} has failed and was rolled back."
      - alert: StarlingCanaryForgotten
        expr: max without (instance) (starling_service_update_state and on (instance, service) starling_problem{kind="update-awaits-promotion", severity="warning"})
        labels: {severity: warning}
        annotations:
          summary: "The update of service {{ $labels.service }} has awaited promotion for a day."
      - alert: StarlingUpdateSlow
        expr: max without (instance) (starling_service_update_state{state=~"updating|rollback_started"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The update of service {{ $labels.service }} has run for an hour."
  - name: starling-jobs
    rules:
      - alert: StarlingJobFailed
        expr: max without (instance, severity) (starling_problem{kind="job-failed"})
        labels: {severity: warning}
        annotations:
          summary: "The last run of job {{ $labels.service }} has failed or timed out."
      - alert: StarlingJobBlocked
        expr: max without (instance, severity) (starling_problem{kind="job-blocked"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The run of job {{ $labels.service }} has a task that does not run. `starling service ps` tells what it waits for."
      - alert: StarlingJobOverdue
        expr: max without (instance, severity) (starling_problem{kind="job-overdue"})
        labels: {severity: warning}
        annotations:
          summary: "Job {{ $labels.service }} has not succeeded for a whole interval of its schedule."
  - name: starling-volumes
    rules:
      - alert: StarlingVolumeBackupOverdue
        expr: max without (instance, severity) (starling_problem{kind="volume-backup-overdue"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The backup of volume {{ $labels.volume }} is more than an interval late. `starling swarm doctor` tells why."
      - alert: StarlingVolumeBackupFailed
        expr: max without (instance, severity) (starling_problem{kind="volume-backup-failed"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of volume {{ $labels.volume }} has failed. `starling swarm doctor` tells why."
      - alert: StarlingVolumeUnprotected
        expr: max without (instance, severity) (starling_problem{kind="volume-unprotected", severity="note"})
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "Volume {{ $labels.volume }} has no standby, no backup and no schedule, so it is lost with its host."
      - alert: StarlingVolumeStandbyOverdue
        expr: max without (instance, severity) (starling_problem{kind="standby-failing"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A standby of volume {{ $labels.volume }} is older than max-loss, down or failing. `starling swarm doctor` tells why."
      - alert: StarlingVolumeStandbyMissing
        expr: max without (instance, severity) (starling_problem{kind="standby-shortage"})
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} has fewer standbys than its label asks for. See `starling volume ls`."
      - alert: StarlingVolumeFailoverBlocked
        expr: max without (instance, severity) (starling_problem{kind="failover-blocked"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The host of volume {{ $labels.volume }} is down, and no standby takes over. `starling swarm doctor` tells why."
      - alert: StarlingVolumeFailedOver
        expr: max without (instance, severity) (starling_problem{kind="volume-failed-over", severity="warning"})
        labels: {severity: warning}
        annotations:
          summary: "Volume {{ $labels.volume }} has failed over. Its last writes may be only in the old copy."
  - name: starling-certificates
    rules:
      # A node that cannot renew may not reach the leader's list either. Certificates are backdated by an hour.
      - alert: StarlingCertificateNotRenewed
        expr: (starling_certificate_expiry_timestamp_seconds{certificate="node"} - time()) / (starling_certificate_expiry_timestamp_seconds - starling_certificate_start_timestamp_seconds - 3600) < 0.15
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} should have renewed its certificate."
      - alert: StarlingRootExpires
        expr: max without (instance) (starling_certificate_expiry_timestamp_seconds{certificate="root"} - time() and on (instance) starling_problem{kind="root-certificate"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The root certificate expires within 90 days. Run `starling swarm ca --rotate`."
      - alert: StarlingRotationSlow
        expr: max without (instance) (starling_ca_rotation_in_progress) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The rotation of the CA has waited for nodes for an hour."
      - alert: StarlingUserCertificateExpires
        expr: max without (instance) (starling_user_certificate_expiry_timestamp_seconds - time() and on (instance, user) label_replace(starling_problem{kind="user-certificate"}, "user", "$1", "subject", "(.*)"))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of user {{ $labels.user }} expires within 14 days."
  - name: starling-routes
    rules:
      # Up to three errors in five minutes are ignored, so that a route with few requests stays quiet.
      - alert: StarlingRouteErrors
        expr: (sum without (instance, code) (rate(starling_route_requests_total{code="5xx"}[5m])) > 0.01) / sum without (instance, code) (rate(starling_route_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than 5% of the responses of {{ $labels.route }} are server errors."
      - alert: StarlingRouteWithoutTasks
        expr: max without (instance, severity) (starling_problem{kind="route-without-tasks"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No task of service {{ $labels.service }} is ready for its routes."
      - alert: StarlingRouteCertificateMissing
        expr: max without (instance, severity) (starling_problem{kind="route-certificate", severity="error"})
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.subject }} has no certificate, or it expires soon. `starling route ls` tells why."
      - alert: StarlingRouteCertificateNotRenewed
        expr: max without (instance, severity) (starling_problem{kind="route-certificate", severity="warning"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} needs a new certificate, and has not got it. `starling route ls` tells why."
      - alert: StarlingRouteCertificateExpires
        expr: min without (instance) (starling_route_certificate_expiry_timestamp_seconds - time() < 7 * 86400 and on (instance, host) label_replace(starling_problem{kind="route-certificate"}, "host", "$1", "subject", "(.*)"))
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.host }} expires within 7 days."
      - alert: StarlingRouterDown
        expr: max without (instance, severity) (starling_problem{kind="router-failing"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The router of {{ $labels.node }} is failing. `starling swarm doctor` tells why."
      - alert: StarlingAddressWithoutHolder
        expr: max without (instance, severity) (starling_problem{kind="address-unheld"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node holds {{ $labels.subject }}. `starling address ls` tells why."
