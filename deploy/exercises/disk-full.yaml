exercise: disk-full
why: The leader's disk is nearly full, so another scheduler takes over, and spawns and calls go on.
every: 100d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, schedulers_left: majority, user_errors: 5%}
steps:
  - {fault: disk.full, on: leader, for: 30s}
criteria: {rto: 5s, lost: 0, twice: 0, call_errors: 1%, cut: 0, leaked: 0, healthy: 30s}
abort: {user_errors: 20%, silent: 20s, leaders: 3, nodes_lost: 0}
