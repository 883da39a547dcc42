add_subdirectory(state)
add_subdirectory(placement)
add_subdirectory(core)
add_subdirectory(payloads)
add_subdirectory(replica)
add_subdirectory(backup)
add_subdirectory(sso)
add_subdirectory(server)
add_subdirectory(router)
add_subdirectory(web)

skep_program(skep-scheduler
  SOURCES join_scheduler.c main.c recover_scheduler.c
  LINK scheduler_server scheduler_replica skep_join skep_seal skep_config skep_common skep_build_stamp
    PkgConfig::popt PkgConfig::libuv PkgConfig::openssl)
