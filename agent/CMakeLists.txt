# What an agent mounts at /opt/skep: this folder, and nothing else in it.
set(SKEP_RUNNERS_FOLDER ${CMAKE_BINARY_DIR}/runners)

foreach(folder core disk cell gvisor runners snapshot gpu egress artifact layer volume instance save isolation warm link exchange probe check)
  add_subdirectory(${folder})
endforeach()

# What the machine uses and has.
skep_library(agent_machine SOURCES machine.c LINK skep_common)

# The daemon around them; a library, so that tests can run its parts without a process.
skep_library(agent_edge
  SOURCES
    agent.c
    agent_metrics.c
    dispatch.c
    dispatch_adoption.c
    encryption.c
    heartbeat.c
    learnt.c
    node_packages.c
    own_faults.c
    plaintext.c
    precedence.c
    repair.c
    sweeper.c
  LINK agent_core agent_link agent_exchange agent_warm agent_isolation agent_instance agent_artifact agent_snapshot agent_gpu agent_egress
    agent_check agent_machine agent_save agent_volume skep_vuln_files skep_injector skep_config skep_net skep_pki skep_proto PkgConfig::libuv)

skep_program(skep-agent
  SOURCES main.c
  LINK agent_edge cell_shared_disk skep_join skep_build_stamp PkgConfig::popt)
