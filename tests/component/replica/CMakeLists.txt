skep_test(test_replica
  SOURCES cluster.c test_replica.c
  LINK scheduler_replica
  LABELS component)
skep_test(test_replica_changes
  SOURCES cluster.c test_changes.c
  LINK scheduler_replica
  LABELS component)
set_tests_properties(test_replica_changes PROPERTIES
  ENVIRONMENT "LSAN_OPTIONS=suppressions=${CMAKE_CURRENT_SOURCE_DIR}/changes.lsan")
skep_test(test_replica_snapshots
  SOURCES cluster.c test_snapshots.c
  LINK scheduler_replica
  LABELS component)
skep_test(test_replica_disasters
  SOURCES cluster.c test_disasters.c
  LINK scheduler_replica
  LABELS component)
skep_test(test_replica_damage
  SOURCES cluster.c test_damage.c
  LINK scheduler_replica
  LABELS component)
set_tests_properties(test_replica_damage PROPERTIES
  ENVIRONMENT "LSAN_OPTIONS=suppressions=${CMAKE_CURRENT_SOURCE_DIR}/damage.lsan")
skep_test(test_replica_folder
  SOURCES cluster.c test_folder.c
  LINK scheduler_replica
  LABELS component)
skep_test(test_uv_workarounds
  SOURCES test_uv_workarounds.c
  LINK scheduler_replica
  LABELS component)
skep_test(test_members_policy
  SOURCES test_members_policy.c ${CMAKE_SOURCE_DIR}/scheduler/server/members/members_policy.c
  LINK skep_common
  LABELS component)
skep_test(test_replica_wire
  SOURCES test_wire.c
  LINK scheduler_replica
  LABELS component)
skep_test(test_sim_io
  SOURCES test_sim_io.c
  LINK sim_raft
  LABELS component)
skep_test(test_early_election
  SOURCES test_early_election.c
  LINK sim_raft
  LABELS component)
skep_test(test_lost_disks
  SOURCES test_lost_disks.c
  LINK sim_raft
  LABELS component)
skep_test(test_guard_rules
  SOURCES test_guard_rules.c
  LINK sim_raft
  LABELS component)
skep_test(test_guard_disk
  SOURCES test_guard_disk.c
  LINK scheduler_replica
  LABELS component)
skep_test(test_guard_cures
  SOURCES test_guard_cures.c
  LINK sim_raft
  LABELS component)
