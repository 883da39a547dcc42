exercise: node-lost
why: A node is cut off, its functions serve again elsewhere, and its durable invocations finish once.
every: 35d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, spare: 10%, user_errors: 5%}
steps:
  - {fault: node.lost, on: {nodes: 1}, for: 30s}  # the node of the function that --function or a check names; or give --node
criteria: {rto: 10s, lost: 0, twice: 0, leaked: 0, healthy: 60s}
abort: {user_errors: 20%, silent: 20s, leaders: 3, nodes_lost: 0}
