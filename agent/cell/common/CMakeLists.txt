# The contract between the agent and the programs that build and watch a sandbox (skep-cell, skep-gvisor), and what both sides use.
# Apart from the codec (cell_spec.c): the agent links it with the shared jansson, the static skep-cell with the archive.
# ChaCha20 for sealed logs. The archive, since skep-cell is static and nodes need no library more.
find_library(NETTLE_ARCHIVE libnettle.a REQUIRED)
skep_library(cell_parts
  SOURCES
    cell_oom.c
    cell_spec_check.c
    cell_usage.c
    cgroup.c
    cgroup_limits.c
    cgroup_mounts.c
    fd_packet.c
    id_range.c
    landlock.c
    lease_watch.c
    line_set.c
    log_journal.c
    loggauge.c
    logmask.c
    logring.c
    program_search.c
    secret_links.c
    secret_set.c
    unescape.c
  LINK skep_function skep_common ${NETTLE_ARCHIVE})

# For the agent; no loop in it.
skep_library(agent_cell
  SOURCES
    cell_client.c
    cell_spec.c
    walls_probe.c
  LINK cell_parts PkgConfig::jansson)

# What supervisors of instances share beside the codec.
skep_library(cell_folder
  SOURCES
    instance_folder.c
    logpump.c
  LINK agent_cell)
