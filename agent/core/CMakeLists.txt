# Pure: links the message structs and nothing that does I/O.
skep_library(agent_core
  SOURCES
    agent_core.c
    allegiance.c
    attempts.c
    gpus.c
    instances.c
    keep_plan.c
    snapshot_cache.c
    start_line.c
    stopped_calls.c
    core_background.c
    core_builders.c
    core_exit.c
    core_gateways.c
    core_holds.c
    core_leases.c
    core_records.c
    core_request_streams.c
    core_requests.c
    core_results.c
    core_streams.c
  LINK skep_manifest skep_message)
