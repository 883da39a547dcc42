# The library skep_build_stamp gives a program its whole version (common/build_version.h). Each build runs this file as a script, which
# rewrites the library's source only when the commit has changed. Without git, the version is the release alone.
if(CMAKE_SCRIPT_MODE_FILE)
  set(commit "")
  if(EXISTS ${CMAKE_CURRENT_LIST_DIR}/../../.git)
    # The commit's time comes first, so that apt takes a later commit for an upgrade.
    execute_process(COMMAND ${CMAKE_COMMAND} -E env TZ=UTC git log -1 --no-show-signature --date=format-local:%Y%m%d.%H%M%S --format=+%cd.%H
      WORKING_DIRECTORY ${CMAKE_CURRENT_LIST_DIR} OUTPUT_VARIABLE commit ERROR_QUIET)
    string(SUBSTRING "${commit}" 0 25 commit) # with 8 digits of the hash
  endif()
  file(CONFIGURE OUTPUT ${STAMP} CONTENT "#define SKEP_COMMIT \"${commit}\"\n#include \"common/build_stamp.c\"\n")
  return()
endif()

set(stamp ${CMAKE_BINARY_DIR}/build_stamp.c)
add_custom_target(skep_commit COMMAND ${CMAKE_COMMAND} -D STAMP=${stamp} -P ${CMAKE_CURRENT_LIST_FILE} BYPRODUCTS ${stamp} VERBATIM)
add_library(skep_build_stamp OBJECT ${stamp})
add_dependencies(skep_build_stamp skep_commit)
target_link_libraries(skep_build_stamp PRIVATE project_options project_warnings)
