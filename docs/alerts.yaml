# Prometheus alert rules for a cluster and its actors. See monitoring.md.
groups:
  - name: mesos
    rules:
      - alert: MesosNoLeader
        expr: sum by (job) (master_elected) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No master leads. Run mesos doctor on a master."
      - alert: MesosMasterDown
        expr: up{job="mesos-master"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The master {{ $labels.instance }} does not respond."
      - alert: MesosRelayNearlyFull
        expr: libprocess_relay_programs > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The master {{ $labels.instance }} relays for nearly 1,024 programs. Open UDP to the users, or add masters."
      - alert: MesosHostUnhealthy
        expr: conditions_disk_full + conditions_disk_failing + conditions_disk_stalled + conditions_clock_wrong + conditions_actor_stuck > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a bad disk, a wrong clock or a stuck actor. Run mesos status."
      - alert: MesosHostWarning
        expr: conditions_replicas_differ + conditions_uploads_missing + conditions_certificate_expiring + conditions_peers_expired > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports differing replicas, missing uploads or an expiring certificate. Run mesos status."
      - alert: MesosFrequentElections
        expr: sum by (job) (changes(master_elected[10m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader keeps changing. Check the masters' network and disks with mesos doctor."
      - alert: MesosAgentWithoutMaster
        expr: slave_registered == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent {{ $labels.instance }} is not registered. Run mesos doctor there."
      - alert: MesosTasksUnreachable
        expr: master_tasks_unreachable > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tasks are on agents that the master cannot reach."
      - alert: MesosContainersFailToStart
        expr: increase(slave_container_launch_errors[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Containers fail to start on {{ $labels.instance }}. The agent's log has the cause."
      - alert: MesosRegistryWritesSlow
        expr: registrar_state_store_ms > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Registry writes on {{ $labels.instance }} take more than a second."
      - alert: MesosBackupsFail
        expr: increase(registrar_backup_failures[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A periodic backup has failed on {{ $labels.instance }}."
      - alert: BalancerCertificateProblem
        expr: balancers_certificate_problems > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A load balancer cannot get or renew a certificate, or has one that will expire. Run mesos status."
      - alert: BalancerCertificateExpiresToday
        expr: balancers_certificate_seconds_left < 86400
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A load balancer's certificate expires within a day, or has expired. Run mesos status."
  - name: services
    rules:
      - alert: ServiceDown
        expr: framework_services_down > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A service has no ready instance. Run mesos status."
      - alert: ServiceJobFailed
        expr: framework_jobs_failed > 0
        labels: {severity: warning}
        annotations:
          summary: "A service's job has failed or is late. Run mesos status."
      - alert: ServiceReleaseFailed
        expr: framework_releases_failed > 0
        labels: {severity: warning}
        annotations:
          summary: "A stack's hook release has failed. Run mesos status."
      - alert: ServiceBackupFailed
        expr: framework_backups_failed > 0
        labels: {severity: warning}
        annotations:
          summary: "A service's backup has failed or is late. Run mesos status."
      - alert: ServicesSchedulerDown
        expr: sum by (job) (up{job="mesos-services"}) < 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No scheduler of services responds, so nothing restarts failed instances or reports them."
  - name: actors
    rules:
      - alert: ActorHandlerStuck
        expr: libprocess_actor_longest_handler_seconds > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A handler of {{ $labels.type }} on {{ $labels.instance }} has run for over a minute. Find the actor with mesos top."
      - alert: ActorMessagesWait
        expr: libprocess_actor_oldest_message_age_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Messages for {{ $labels.type }} on {{ $labels.instance }} wait for over 30 s. List them with mesos mailbox."
      - alert: ActorMailboxesLong
        expr: libprocess_actor_mailbox_length / libprocess_actor_count > 500
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mailboxes of {{ $labels.type }} on {{ $labels.instance }} hold over 500 messages on average."
      - alert: ActorsSaturated
        expr: rate(libprocess_actor_handler_seconds_total[5m]) / (libprocess_actor_count > 0) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The actors {{ $labels.type }} on {{ $labels.instance }} are busy over 90% of the time."
      - alert: ActorsKeepRestarting
        expr: increase(libprocess_actor_restarts_total[10m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "The actors {{ $labels.type }} on {{ $labels.instance }} keep restarting. See the cause with mesos exits."
  - name: keyed-actors
    rules:
      - alert: KeyedVolumeNearlyFull
        expr: keyed_volume_used_bytes / keyed_volume_capacity_bytes > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The keyed actors on {{ $labels.instance }} use over 80% of their capacity. Raise the volume, or add instances."
      - alert: KeyedWritesRefused
        expr: increase(keyed_refused_writes[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes for lack of space. Run mesos partitions."
      - alert: KeyedPartitionWithoutLeader
        expr: keyed_partitions_without_leader > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader for some partitions. Run mesos partitions."
      - alert: KeyedReplicaBehind
        expr: keyed_max_lag > 4096
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A replica stays far behind its leader on {{ $labels.instance }}. Run mesos partitions."
      - alert: KeyedMessagesParked
        expr: keyed_parked_messages > 0
        labels: {severity: warning}
        annotations:
          summary: "Handlers on {{ $labels.instance }} keep failing on stored messages. Run mesos partitions."
      - alert: KeyedProjectionLagging
        expr: keyed_projection_lag_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "A projection on {{ $labels.instance }} is over five minutes behind. Run mesos status."
      - alert: KeyedReplicaDamaged
        expr: conditions_replica_damaged > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a damaged replica, and cannot copy it again. Run mesos status."
