exercise: function-fails
why: A share of one function's attempts fails, and retries still finish every durable invocation.
# With --function, that function's own traffic replaces the load, and `dead` is the only criterion.
load: {spawns: 20/s, payload: 1Ki, before: 5s, after: 20s}
guards: {healthy: true}
steps:
  - {fault: calls.fail, on: probe, share: 20%, for: 30s}  # --share chooses the share
criteria: {lost: 0, twice: 0, dead: 0}
