exercise: gateway-lost
why: A gateway is cut off, and the URLs that users have are served by the other gateways.
every: 100d
load: {spawns: 20/s, calls: 20/s, web: 10/s, payload: 1Ki, before: 10s, after: 10s}
guards: {healthy: true, user_errors: 5%}
steps:
  - {fault: gateway.lost, on: gateway, for: 30s}  # the gateway that invitations lead to; or give --gateway
criteria: {rto: 25s, lost: 0, twice: 0, leaked: 0, healthy: 30s}
abort: {user_errors: 20%, silent: 20s, leaders: 3, nodes_lost: 0}
