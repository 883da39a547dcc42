exercise: leader-cut
why: Clients still reach a leader that is cut off from the cluster, and nothing that they were promised is lost.
every: 100d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, schedulers_left: majority, user_errors: 5%}
steps:
  - {fault: net.cut, on: leader, for: 20s}
criteria: {rto: 10s, lost: 0, twice: 0, cut: 0, leaked: 0, healthy: 30s}
abort: {user_errors: 20%, silent: 20s, leaders: 3, nodes_lost: 0}
