# The seccomp program is translated once, when building: libseccomp is no part of skep-cell.
skep_library(cell_syscalls
  SOURCES syscall_table.c
  LINK)
add_executable(cell_filter_gen filter_arch_${SKEP_ARCHITECTURE}.c filter_gen.c filter_rules.c filter_sentry.c filter_set_id.c filter_table.c)
target_link_libraries(cell_filter_gen PRIVATE
  project_options project_warnings cell_syscalls skep_common PkgConfig::libseccomp)
if(SKEP_SANITIZE)
  target_compile_definitions(cell_filter_gen PRIVATE SENTRY_SANITIZED)
endif()
add_custom_command(
  OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/filter_program.c
  COMMAND cell_filter_gen ${CMAKE_CURRENT_BINARY_DIR}/filter_program.c
  DEPENDS cell_filter_gen
  VERBATIM)
skep_library(cell_filter
  SOURCES ${CMAKE_CURRENT_BINARY_DIR}/filter_program.c
  LINK)
