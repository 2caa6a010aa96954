# Each alert is silent for 30 healthy minutes, and fires after them.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'jaco_node_ready', values: 1x29 stale}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoNotScraped"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoNotScraped", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'jaco_raft_is_leader', values: 1x29 0x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoNoLeader"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoNoLeader", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'jaco_member_up{node="b"}', values: 1x29 0x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoNodeDown"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoNodeDown", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'jaco_problems{kind="crash_loop"}', values: _x30 1x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoServiceFailing"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoServiceFailing", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'jaco_problems{kind="run_failed"}', values: _x30 1x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoRolloutOrRunFailed"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoRolloutOrRunFailed", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'jaco_ingress_requests_total{class="2xx"}', values: 0+100x70}
      - {series: 'jaco_ingress_requests_total{class="5xx"}', values: 0+1x29 40+10x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoHighErrorRate"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoHighErrorRate", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'jaco_disk_used_ratio', values: 0.8x29 0.95x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoDiskFilling"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoDiskFilling", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'jaco_problems{kind="certificate"}', values: _x30 1x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoCertificateProblem"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoCertificateProblem", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'jaco_problems{kind="backup"}', values: _x30 1x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoBackupProblem"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoBackupProblem", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'jaco_problems{kind="failover"}', values: _x30 1x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="JacoVolumeFailedOver"}', eval_time: 29m}
      - {expr: 'count(ALERTS{alertname="JacoVolumeFailedOver", alertstate="firing"})', eval_time: 60m, exp_samples: [{labels: '{}', value: 1}]}
