# libraft 0.15, always linked statically, since no release of Debian after 12 has it (guard.h
# refuses others). It comes from a folder in which the package libraft-dev is unpacked, or from the system.
set(SKEP_RAFT "" CACHE PATH "Folder with an unpacked libraft-dev 0.15; empty: what deploy/install-deps.sh unpacked or installed")
set(raft_folder "${SKEP_RAFT}")
if(NOT raft_folder AND EXISTS /var/cache/skep-raft)
  set(raft_folder /var/cache/skep-raft)
endif()
find_path(raft_headers raft.h PATHS ${raft_folder}/usr/include NO_DEFAULT_PATH NO_CACHE)
find_library(raft_archive libraft.a PATHS ${raft_folder}/usr/lib/${CMAKE_LIBRARY_ARCHITECTURE} ${raft_folder}/usr/lib NO_DEFAULT_PATH NO_CACHE)
if(NOT raft_headers OR NOT raft_archive)
  message(FATAL_ERROR "no libraft in ${raft_folder}/usr: run deploy/install-deps.sh, or give -DSKEP_RAFT=FOLDER")
endif()
add_library(raft::raft STATIC IMPORTED GLOBAL)
set_target_properties(raft::raft PROPERTIES
  IMPORTED_LOCATION ${raft_archive}
  INTERFACE_INCLUDE_DIRECTORIES ${raft_headers}
  INTERFACE_LINK_LIBRARIES "PkgConfig::libuv;PkgConfig::liblz4")

skep_library(scheduler_replica
  SOURCES
    bootstrap.c
    change.c
    contacts.c
    disk_maintenance.c
    early_election.c
    folder.c
    fsm.c
    guard.c
    guard_conf.c
    guard_disk.c
    inbound.c
    log_origin.c
    outbox.c
    pressure.c
    proposals.c
    recover.c
    replica.c
    snapshot_bytes.c
    space_waits.c
    stored.c
    tasks.c
    uv_host.c
    uv_workarounds.c
    wire.c
  LINK skep_message skep_common PkgConfig::libuv raft::raft)
# space_waits.h explains these. The archive of libraft comes later, so the linker must take the wrappers before it needs them.
foreach(call UvOsFallocate UvOsWrite UvOsOpen UvOsRename)
  target_link_options(scheduler_replica INTERFACE LINKER:--wrap=${call},--undefined=__wrap_${call},--undefined=${call})
endforeach()
