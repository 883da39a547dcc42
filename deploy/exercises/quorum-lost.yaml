exercise: quorum-lost
why: The schedulers are cut off from each other, and warm web functions keep serving through the gateways.
load: {spawns: 5/s, web: 10/s, before: 10s, after: 10s}
guards: {healthy: true, schedulers_left: any, user_errors: 5%}
steps:
  - {fault: net.cut, on: schedulers, from: schedulers, for: 20s}
criteria: {lost: 0, twice: 0, cut: 0, leaked: 0, healthy: 30s}
abort: {nodes_lost: 0}
