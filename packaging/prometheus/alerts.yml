# Alert rules for JACO. Scrape all nodes of a cluster in one job.
groups:
  - name: jaco
    rules:
      - alert: JacoNotScraped
        expr: absent(jaco_node_ready)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No JACO node is being scraped
          description: Check the hosts, metrics_addr in jacod.yaml, and the targets of Prometheus.
      - alert: JacoNoLeader
        expr: max by (job) (jaco_raft_is_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader
          description: Run jaco cluster status, and start the voters that are down.
      - alert: JacoNodeDown
        expr: min by (job, node) (jaco_member_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: A node cannot run containers
          description: Run jaco node inspect, and check the host, Docker and jacod.
      - alert: JacoServiceFailing
        expr: max by (job, deployment, kind) (jaco_problems{kind=~"crash_loop|service_blocked|route_down"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: A service crashes, cannot start or cannot be reached
          description: Run jaco problems for the cause and the last output.
      - alert: JacoRolloutOrRunFailed
        expr: max by (job, deployment, kind) (jaco_problems{kind=~"rollout_failed|run_failed"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A rollout, a job or a scheduled run has failed
          description: Read jaco logs --since 1d, fix the cause, and apply again.
      - alert: JacoHighErrorRate
        expr: sum by (job, domain) (rate(jaco_ingress_requests_total{class="5xx"}[5m])) / sum by (job, domain) (rate(jaco_ingress_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: More than 5% of the requests to a domain fail
          description: Run jaco explain with the domain. If it began with an update, run jaco rollback.
      - alert: JacoDiskFilling
        expr: jaco_disk_used_ratio > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A disk is more than 90% full
          description: Run jaco image prune, and look at jaco volume list and jaco volume copies.
      - alert: JacoCertificateProblem
        expr: max by (job, deployment) (jaco_problems{kind="certificate"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A certificate is missing or about to expire
          description: Run jaco cert list for the reason, and check the DNS records of the domain.
      - alert: JacoBackupProblem
        expr: max by (job, deployment) (jaco_problems{kind="backup"})
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: A backup or a standing copy has failed or is overdue
          description: Run jaco problems and jaco backup --test-target.
      - alert: JacoVolumeFailedOver
        expr: max by (job, deployment) (jaco_problems{kind="failover"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A volume has failed over and lost its last writes
          description: Recover what you need from the diverged copy in jaco volume copies, then remove it.
