exercise: host-lost
why: A host's scheduler, agent and gateway are cut off, and the other hosts serve the functions and the URLs that users have.
every: 100d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, schedulers_left: majority, spare: 10%, user_errors: 5%}
steps:
  - {fault: host.lost, on: host, for: 30s}  # the host that invitations lead to; or give --host or --function
criteria: {rto: 25s, lost: 0, twice: 0, leaked: 0, healthy: 60s}
abort: {user_errors: 20%, silent: 30s, leaders: 3, nodes_lost: 0}
