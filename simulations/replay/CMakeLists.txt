# Reads workload files and traces.
skep_library(replay_workload
  SOURCES directives.c traces.c workload.c workload_callees.c workload_lines.c
  LINK skep_message skep_common m)

# The leader's core under a virtual clock, with models of the agents, and its reports.
skep_library(replay
  SOURCES
    agenda.c
    arrivals.c
    figures.c
    html_report.c
    model_agents.c
    model_manifest.c
    model_parents.c
    model_pools.c
    model_snapshots.c
    replay.c
    replay_command.c
    round_checks.c
    sheet.c
    tally.c
    wants.c
  LINK replay_workload agent_core scheduler_core skep_manifest_load skep_proto skep_common
    PkgConfig::popt m)
if(NOT CMAKE_BUILD_TYPE STREQUAL "Release")
  target_link_options(replay INTERFACE LINKER:--wrap=core_check,--undefined=__wrap_core_check)
endif()
