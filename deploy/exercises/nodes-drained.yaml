exercise: nodes-drained
why: Nodes are drained as for maintenance, and no call fails.
every: 35d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, spare: 10%, user_errors: 5%}
steps:
  - {fault: node.drain, on: {nodes: 10%}, for: 30s}  # --share, --function or --node chooses other nodes
criteria: {rto: 10s, lost: 0, twice: 0, call_errors: 0%, leaked: 0, healthy: 30s}
abort: {user_errors: 20%, silent: 20s, leaders: 3, nodes_lost: 0}
