exercise: zone-lost
why: All nodes of a zone are cut off, and the other zones carry the load.
every: 380d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, schedulers_left: majority, spare: 10%, user_errors: 5%}
steps:
  # --zone or --function chooses the zone. Schedulers have no labels: to include the zone's, copy this file and add `scheduler: [s1]` beside `label`.
  - {fault: zone.lost, on: {label: {zone: a}}, for: 2m}
criteria: {rto: 15s, lost: 0, twice: 0, leaked: 0, healthy: 60s}
abort: {user_errors: 20%, silent: 20s, leaders: 3, nodes_lost: 0}
