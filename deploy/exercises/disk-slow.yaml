exercise: disk-slow
why: A follower's disk is slow, and the other schedulers keep callers from noticing.
every: 100d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, schedulers_left: majority, user_errors: 5%}
steps:
  - {fault: disk.slow, on: follower, delay: 1s, for: 30s}
criteria: {rto: 5s, lost: 0, twice: 0, errors: 1%, p99: 800ms, cut: 0, leaked: 0, healthy: 30s}
abort: {user_errors: 20%, silent: 20s, leaders: 3, nodes_lost: 0}
