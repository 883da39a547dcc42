# The functions that skep exercise deploys. A build tree has them where an installation has them.
add_library(probe_objects OBJECT main.c once.c serve.c)
target_link_libraries(probe_objects PUBLIC project_options skep_runner Threads::Threads PRIVATE project_warnings)

function(skep_probe target program directory manifest)
  set(staged ${CMAKE_BINARY_DIR}/share/skep/${directory})
  add_executable(${target})
  target_link_libraries(${target} PRIVATE probe_objects)
  set_target_properties(${target} PROPERTIES OUTPUT_NAME ${program} RUNTIME_OUTPUT_DIRECTORY ${staged})
  if(NOT SKEP_SANITIZE AND NOT SKEP_FUZZ AND NOT SKEP_COVERAGE)
    target_link_options(${target} PRIVATE -static-pie)
  endif()
  configure_file(${manifest} ${staged}/skep.yaml COPYONLY)
  install(DIRECTORY ${staged} DESTINATION share/skep USE_SOURCE_PERMISSIONS)
endfunction()

skep_probe(skep_probe once probe skep.yaml)
skep_probe(skep_probe_web serve probe-web web/skep.yaml)
