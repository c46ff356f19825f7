# For `promtool test rules`. Each alert has a case in which it fires, and a similar one in which it must not.
rule_files: [../docs/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'master_elected{job="bad"}', values: 0+0x20}
      - {series: 'master_elected{job="good"}', values: 1+0x20}
    alert_rule_test:
      - alertname: MesosNoLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: bad}
            exp_annotations:
              summary: "No master leads. Run mesos doctor on a master."
  - interval: 1m
    input_series:
      - {series: 'up{instance="bad",job="mesos-master"}', values: 0+0x20}
      - {series: 'up{instance="good",job="mesos-master"}', values: 1+0x18 0 1}
    alert_rule_test:
      - alertname: MesosMasterDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad, job: mesos-master}
            exp_annotations:
              summary: "The master bad does not respond."
  - interval: 1m
    input_series:
      - {series: 'master_elected{job="bad"}', values: 0+0x14 1 0 1 0 1 0}
      - {series: 'master_elected{job="good"}', values: 0+0x15 1+0x4}
    alert_rule_test:
      - alertname: MesosFrequentElections
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: bad}
            exp_annotations:
              summary: "The leader keeps changing. Check the masters' network and disks with mesos doctor."
  - interval: 1m
    input_series:
      - {series: 'slave_registered{instance="bad"}', values: 0+0x20}
      - {series: 'slave_registered{instance="good"}', values: 1+0x18 0 0}
    alert_rule_test:
      - alertname: MesosAgentWithoutMaster
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "The agent bad is not registered. Run mesos doctor there."
  - interval: 1m
    input_series:
      - {series: 'master_tasks_unreachable{instance="bad"}', values: 2+0x20}
      - {series: 'master_tasks_unreachable{instance="good"}', values: 0+0x18 2 2}
    alert_rule_test:
      - alertname: MesosTasksUnreachable
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "Tasks are on agents that the master cannot reach."
  - interval: 1m
    input_series:
      - {series: 'slave_container_launch_errors{instance="bad"}', values: 0+1x20}
      - {series: 'slave_container_launch_errors{instance="good"}', values: 3+0x20}
    alert_rule_test:
      - alertname: MesosContainersFailToStart
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "Containers fail to start on bad. The agent's log has the cause."
  - interval: 1m
    input_series:
      - {series: 'registrar_state_store_ms{instance="bad"}', values: 1500+0x20}
      - {series: 'registrar_state_store_ms{instance="good"}', values: 20+0x19 1500}
    alert_rule_test:
      - alertname: MesosRegistryWritesSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "Registry writes on bad take more than a second."
  - interval: 1m
    input_series:
      - {series: 'registrar_backup_failures{instance="bad"}', values: 0+0x10 1+0x9}
      - {series: 'registrar_backup_failures{instance="good"}', values: 1+0x20}
    alert_rule_test:
      - alertname: MesosBackupsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "A periodic backup has failed on bad."
  - interval: 1m
    input_series:
      - {series: 'libprocess_actor_longest_handler_seconds{instance="bad",type="Worker"}', values: 0+60x20}
      - {series: 'libprocess_actor_longest_handler_seconds{instance="good",type="Worker"}', values: 5+0x20}
    alert_rule_test:
      - alertname: ActorHandlerStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, instance: bad, type: Worker}
            exp_annotations:
              summary: "A handler of Worker on bad has run for over a minute. Find the actor with mesos top."
  - interval: 1m
    input_series:
      - {series: 'libprocess_actor_oldest_message_age_seconds{instance="bad",type="Worker"}', values: 45+0x20}
      - {series: 'libprocess_actor_oldest_message_age_seconds{instance="good",type="Worker"}', values: 0+0x19 45}
    alert_rule_test:
      - alertname: ActorMessagesWait
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad, type: Worker}
            exp_annotations:
              summary: "Messages for Worker on bad wait for over 30 s. List them with mesos mailbox."
  - interval: 1m
    input_series:
      - {series: 'libprocess_actor_mailbox_length{instance="bad",type="Worker"}', values: 2000+0x20}
      - {series: 'libprocess_actor_count{instance="bad",type="Worker"}', values: 2+0x20}
      - {series: 'libprocess_actor_mailbox_length{instance="good",type="Worker"}', values: 900+0x20}
      - {series: 'libprocess_actor_count{instance="good",type="Worker"}', values: 2+0x20}
    alert_rule_test:
      - alertname: ActorMailboxesLong
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad, type: Worker}
            exp_annotations:
              summary: "The mailboxes of Worker on bad hold over 500 messages on average."
  - interval: 1m
    input_series:
      - {series: 'libprocess_actor_handler_seconds_total{instance="bad",type="Worker"}', values: 0+118x20}
      - {series: 'libprocess_actor_count{instance="bad",type="Worker"}', values: 2+0x20}
      - {series: 'libprocess_actor_handler_seconds_total{instance="good",type="Worker"}', values: 0+70x20}
      - {series: 'libprocess_actor_count{instance="good",type="Worker"}', values: 2+0x20}
    alert_rule_test:
      - alertname: ActorsSaturated
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad, type: Worker}
            exp_annotations:
              summary: "The actors Worker on bad are busy over 90% of the time."
  - interval: 1m
    input_series:
      - {series: 'libprocess_actor_restarts_total{instance="bad",type="Worker"}', values: 0+1x20}
      - {series: 'libprocess_actor_restarts_total{instance="good",type="Worker"}', values: 50+0x15 0 0 1 1 1}
    alert_rule_test:
      - alertname: ActorsKeepRestarting
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad, type: Worker}
            exp_annotations:
              summary: "The actors Worker on bad keep restarting. See the cause with mesos exits."
  - interval: 1m
    input_series:
      - {series: 'conditions_disk_full{instance="bad"}', values: 1+0x20}
      - {series: 'conditions_disk_full{instance="good"}', values: 0+0x19 1}
      - {series: 'conditions_disk_failing{instance="bad"}', values: 0+0x20}
      - {series: 'conditions_disk_failing{instance="good"}', values: 0+0x20}
      - {series: 'conditions_disk_stalled{instance="bad"}', values: 0+0x20}
      - {series: 'conditions_disk_stalled{instance="good"}', values: 0+0x20}
      - {series: 'conditions_clock_wrong{instance="bad"}', values: 0+0x20}
      - {series: 'conditions_clock_wrong{instance="good"}', values: 0+0x20}
      - {series: 'conditions_actor_stuck{instance="bad"}', values: 0+0x20}
      - {series: 'conditions_actor_stuck{instance="good"}', values: 0+0x20}
    alert_rule_test:
      - alertname: MesosHostUnhealthy
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, instance: bad}
            exp_annotations:
              summary: "bad has a bad disk, a wrong clock or a stuck actor. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'conditions_replicas_differ{instance="bad"}', values: 1+0x20}
      - {series: 'conditions_replicas_differ{instance="good"}', values: 0+0x19 1}
      - {series: 'conditions_uploads_missing{instance="bad"}', values: 0+0x20}
      - {series: 'conditions_uploads_missing{instance="good"}', values: 0+0x20}
      - {series: 'conditions_certificate_expiring{instance="bad"}', values: 0+0x20}
      - {series: 'conditions_peers_expired{instance="bad"}', values: 0+0x20}
      - {series: 'conditions_certificate_expiring{instance="good"}', values: 0+0x20}
      - {series: 'conditions_peers_expired{instance="good"}', values: 0+0x20}
    alert_rule_test:
      - alertname: MesosHostWarning
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "bad reports differing replicas, missing uploads or an expiring certificate. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'keyed_volume_used_bytes{instance="bad"}', values: 81+0x20}
      - {series: 'keyed_volume_used_bytes{instance="good"}', values: 79+0x20}
      - {series: 'keyed_volume_capacity_bytes{instance="bad"}', values: 100+0x20}
      - {series: 'keyed_volume_capacity_bytes{instance="good"}', values: 100+0x20}
    alert_rule_test:
      - alertname: KeyedVolumeNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "The keyed actors on bad use over 80% of their capacity. Raise the volume, or add instances."
  - interval: 1m
    input_series:
      - {series: 'keyed_refused_writes{instance="bad"}', values: 0+1x20}
      - {series: 'keyed_refused_writes{instance="good"}', values: 7+0x20}
    alert_rule_test:
      - alertname: KeyedWritesRefused
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, instance: bad}
            exp_annotations:
              summary: "bad refuses writes for lack of space. Run mesos partitions."
  - interval: 1m
    input_series:
      - {series: 'keyed_partitions_without_leader{instance="bad"}', values: 1+0x20}
      - {series: 'keyed_partitions_without_leader{instance="good"}', values: 0+0x19 1}
    alert_rule_test:
      - alertname: KeyedPartitionWithoutLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, instance: bad}
            exp_annotations:
              summary: "bad knows no leader for some partitions. Run mesos partitions."
  - interval: 1m
    input_series:
      - {series: 'keyed_max_lag{instance="bad"}', values: 5000+0x20}
      - {series: 'keyed_max_lag{instance="good"}', values: 0+0x10 5000+0x9}
    alert_rule_test:
      - alertname: KeyedReplicaBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "A replica stays far behind its leader on bad. Run mesos partitions."
  - interval: 1m
    input_series:
      - {series: 'keyed_parked_messages{instance="bad"}', values: 1+0x20}
      - {series: 'keyed_parked_messages{instance="good"}', values: 1+0x10 0+0x9}
    alert_rule_test:
      - alertname: KeyedMessagesParked
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "Handlers on bad keep failing on stored messages. Run mesos partitions."
  - interval: 1m
    input_series:
      - {series: 'keyed_projection_lag_seconds{instance="bad"}', values: 0+60x20}
      - {series: 'keyed_projection_lag_seconds{instance="good"}', values: 0+60x10 0+0x9}
    alert_rule_test:
      - alertname: KeyedProjectionLagging
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "A projection on bad is over five minutes behind. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'conditions_replica_damaged{instance="bad"}', values: 1+0x20}
      - {series: 'conditions_replica_damaged{instance="good"}', values: 0+0x19 1}
    alert_rule_test:
      - alertname: KeyedReplicaDamaged
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, instance: bad}
            exp_annotations:
              summary: "bad has a damaged replica, and cannot copy it again. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'balancers_certificate_problems{instance="bad"}', values: 1+0x20}
      - {series: 'balancers_certificate_problems{instance="good"}', values: 0+0x10 1+0x9}
    alert_rule_test:
      - alertname: BalancerCertificateProblem
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "A load balancer cannot get or renew a certificate, or has one that will expire. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'balancers_certificate_seconds_left{instance="bad"}', values: 87000-60x20}
      - {series: 'balancers_certificate_seconds_left{instance="good"}', values: 172800-60x20}
    alert_rule_test:
      - alertname: BalancerCertificateExpiresToday
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, instance: bad}
            exp_annotations:
              summary: "A load balancer's certificate expires within a day, or has expired. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'framework_services_down{instance="bad"}', values: 1+0x20}
      - {series: 'framework_services_down{instance="good"}', values: 0+0x19 1}
    alert_rule_test:
      - alertname: ServiceDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, instance: bad}
            exp_annotations:
              summary: "A service has no ready instance. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'framework_jobs_failed{instance="bad"}', values: 1+0x20}
      - {series: 'framework_jobs_failed{instance="good"}', values: 1+0x18 0 0}
    alert_rule_test:
      - alertname: ServiceJobFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "A service's job has failed or is late. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'framework_releases_failed{instance="bad"}', values: 1+0x20}
      - {series: 'framework_releases_failed{instance="good"}', values: 1+0x18 0 0}
    alert_rule_test:
      - alertname: ServiceReleaseFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "A stack's hook release has failed. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'framework_backups_failed{instance="bad"}', values: 1+0x20}
      - {series: 'framework_backups_failed{instance="good"}', values: 1+0x18 0 0}
    alert_rule_test:
      - alertname: ServiceBackupFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: bad}
            exp_annotations:
              summary: "A service's backup has failed or is late. Run mesos status."
  - interval: 1m
    input_series:
      - {series: 'up{instance="bad",job="mesos-services"}', values: 0+0x20}
      - {series: 'up{instance="good",job="mesos-agent"}', values: 0+0x20}
    alert_rule_test:
      - alertname: ServicesSchedulerDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, job: mesos-services}
            exp_annotations:
              summary: "No scheduler of services responds, so nothing restarts failed instances or reports them."
