# Real libraft under a virtual clock.
skep_library(sim_raft
  SOURCES
    raft/lost_disks.c
    raft/raft_chaos.c
    raft/raft_chaos_checks.c
    raft/raft_chaos_faults.c
    raft/sim_disk.c
    raft/sim_io.c
  LINK scheduler_replica)

# The real code of payloads, on a disk, threads and a loop of the simulator's: payload_disk.h.
set(payloads)
foreach(name payload_fetch payload_io payload_keep payload_loads payload_serve payload_shares payloads)
  list(APPEND payloads ${CMAKE_SOURCE_DIR}/scheduler/payloads/${name}.c)
endforeach()
set(replaced uv_queue_work=sim_queue_work uv_async_init=sim_async_init uv_async_send=sim_async_send uv_close=sim_close)
foreach(name put get has delete sync each stats rename key_names)
  list(APPEND replaced payload_store_${name}=sim_store_${name})
endforeach()
set_source_files_properties(${payloads} PROPERTIES COMPILE_DEFINITIONS "${replaced}")

# A whole cluster under that clock: real cores, real replicas, real codec, simulated network and instances.
skep_library(simulation
  SOURCES
    ${payloads}
    agents.c
    backups.c
    canaries.c
    changes.c
    checks.c
    clients.c
    console.c
    contention.c
    errands.c
    fairness.c
    fairness_evictions.c
    fairness_progress.c
    faults.c
    feature.c
    forgetting.c
    functions.c
    gateways.c
    gpu_faults.c
    handlers.c
    handovers.c
    instances.c
    invariants.c
    keepers.c
    ledger.c
    manifests.c
    network.c
    operators.c
    owners.c
    payload_disk.c
    plans.c
    pool_checks.c
    pool_cloud.c
    pools.c
    population.c
    prefetches.c
    racers.c
    reads.c
    replacements.c
    residents.c
    restarts.c
    restored.c
    schedulers.c
    server_checks.c
    services.c
    shares.c
    simulation.c
    spawners.c
    stores.c
    streamers.c
    tamper.c
    tree_checks.c
    versions.c
    why.c
    world.c
    writers.c
    linear/linear.c
    linear/linear_models.c
  LINK sim_raft replay scheduler_core scheduler_router agent_core skep_store skep_proto skep_common PkgConfig::libuv)
# fairness.c learns from these two calls for whom instances are evicted.
foreach(name claim_grant claim_withdraw)
  target_link_options(simulation INTERFACE LINKER:--wrap=${name},--undefined=__wrap_${name})
endforeach()

add_subdirectory(replay)

skep_program(skep-sim
  SOURCES main.c
  LINK simulation replay PkgConfig::popt)
