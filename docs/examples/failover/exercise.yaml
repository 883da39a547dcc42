exercise: model-failover
why: The model's node is lost, and the model answers from the other node within a minute.
load: {before: 3s, after: 3s}
checks:
  cold: {run: [skep, call, cold, --data, '"ping"'], every: 500ms, timeout: 5s}
  warm: {run: [skep, call, warm, --data, '"ping"'], every: 500ms, timeout: 5s}
steps:
  - {fault: node.lost, on: "function:cold", for: 5s}
criteria: {rto: 60s}
