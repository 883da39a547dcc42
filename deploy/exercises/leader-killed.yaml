exercise: leader-killed
why: The leader dies, another scheduler takes over, and no acknowledged work is lost.
every: 35d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, schedulers_left: majority, user_errors: 5%}
steps:
  - {fault: process.kill, on: follower}  # proves that schedulers restart here before the leader is killed
  - {wait: healthy, at_most: 30s}
  - {fault: process.kill, on: leader}
criteria: {rto: 5s, lost: 0, twice: 0, errors: 5%, cut: 0, leaked: 0, healthy: 30s}
abort: {user_errors: 20%, silent: 20s, leaders: 3, nodes_lost: 0}
