# Where instances go and how many there are. Pure policy.
skep_library(scheduler_placement
  SOURCES
    auto_idle.c
    autoscale.c
    devices.c
    fleet.c
    fleet_checks.c
    fleet_choose.c
    fleet_groups.c
    fleet_holds.c
    fleet_index.c
    fleet_nodes.c
    fleet_rank.c
    fleet_search.c
    fleet_volumes.c
    gpu_fgd.c
    gpu_fit.c
    gpu_lists.c
    gpu_mix.c
    gpu_prices.c
    gpu_room.c
    idle_gaps.c
    load_levels.c
    node_tree.c
    packer.c
    pool_bursts.c
    pool_forecast.c
    pool_plan.c
    load_target.c
    preemption_policy.c
    run_times.c
    share_sums.c
    tags.c
    tier_plan.c
    warm_plan.c
  LINK scheduler_state skep_manifest skep_message skep_common)
# Costs are the same bits in every build, and loops over them need no branches.
target_compile_options(scheduler_placement PRIVATE -ffp-contract=off -fno-trapping-math)
