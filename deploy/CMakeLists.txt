# Units of systemd, sample configuration, the daemons' man pages and the manual.
include(GNUInstallDirs)
foreach(unit skep-scheduler skep-agent skep-web skep-drain skep-instances skep-join skep-pool@)
  # A unit names its program by the full path, which is known only when installing: `cmake --install --prefix` may change it.
  install(CODE "
    set(CMAKE_INSTALL_FULL_BINDIR \"\${CMAKE_INSTALL_PREFIX}/${CMAKE_INSTALL_BINDIR}\")
    set(CMAKE_INSTALL_FULL_DATADIR \"\${CMAKE_INSTALL_PREFIX}/share\")
    set(unit \"\${CMAKE_INSTALL_PREFIX}/lib/systemd/system/${unit}.service\")
    configure_file(\"${CMAKE_CURRENT_SOURCE_DIR}/systemd/${unit}.service.in\" \"\$ENV{DESTDIR}\${unit}\" @ONLY NO_SOURCE_PERMISSIONS)
    list(APPEND CMAKE_INSTALL_MANIFEST_FILES \"\${unit}\")")
endforeach()
install(PROGRAMS systemd/instance-cgroups DESTINATION lib/skep)
add_subdirectory(providers)
install(FILES systemd/skep.conf DESTINATION lib/sysusers.d)
install(FILES samples/scheduler.yaml samples/web.yaml DESTINATION share/doc/skep-scheduler/examples)
install(FILES samples/agent.yaml DESTINATION share/doc/skep-agent/examples)
install(DIRECTORY man/ DESTINATION ${CMAKE_INSTALL_MANDIR}/man8)
install(DIRECTORY monitoring proxies DESTINATION share/skep/deploy)
install(DIRECTORY ${CMAKE_SOURCE_DIR}/docs/ DESTINATION share/skep/docs PATTERN examples EXCLUDE)
