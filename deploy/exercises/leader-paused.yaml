exercise: leader-paused
why: The leader freezes, another scheduler takes over, and the old leader follows when it wakes.
every: 100d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, schedulers_left: majority, user_errors: 5%}
steps:
  - {fault: process.pause, on: leader, for: 10s}
criteria: {rto: 10s, lost: 0, twice: 0, cut: 0, leaked: 0, healthy: 30s}
abort: {user_errors: 20%, silent: 20s, leaders: 3, nodes_lost: 0}
