# Users link this into programs of their own, so the archive is one object with nothing visible but skep_*: all parts are
# compiled hidden, linked into one relocatable object, and their hidden names made local.
add_library(skep_runner_objects OBJECT
  call.c
  flush.c
  orphans.c
  parts.c
  workers.c
  skep_runner.c
  ../channel.c
  ../part_transfer.c
  ../variables.c
  ${CMAKE_SOURCE_DIR}/common/buffer.c
  ${CMAKE_SOURCE_DIR}/common/check.c
  ${CMAKE_SOURCE_DIR}/common/hex.c
  ${CMAKE_SOURCE_DIR}/common/ids.c
  ${CMAKE_SOURCE_DIR}/common/mem.c
  ${CMAKE_SOURCE_DIR}/common/runner/runner_frames.c
  ${CMAKE_SOURCE_DIR}/common/runner/runner_protocol.c
  ${CMAKE_SOURCE_DIR}/common/runner/runner_trace.c
  ${CMAKE_SOURCE_DIR}/common/status.c)
target_link_libraries(skep_runner_objects PRIVATE project_options project_warnings)
target_compile_options(skep_runner_objects PRIVATE -fvisibility=hidden)

set(archive ${CMAKE_CURRENT_BINARY_DIR}/libskep_runner.a)
set(object ${CMAKE_CURRENT_BINARY_DIR}/skep_runner.o)
add_custom_command(OUTPUT ${archive}
  COMMAND ${CMAKE_COMMAND} -E rm -f ${archive} ${object}
  COMMAND ${CMAKE_LINKER} -r -o ${object} $<TARGET_OBJECTS:skep_runner_objects>
  COMMAND ${CMAKE_OBJCOPY} --localize-hidden ${object}
  COMMAND ${CMAKE_AR} rcs ${archive} ${object}
  DEPENDS $<TARGET_OBJECTS:skep_runner_objects>
  COMMAND_EXPAND_LISTS VERBATIM)
add_custom_target(skep_runner_archive ALL DEPENDS ${archive})

add_library(skep_runner STATIC IMPORTED GLOBAL)
set_target_properties(skep_runner PROPERTIES
  IMPORTED_LOCATION ${archive}
  INTERFACE_INCLUDE_DIRECTORIES ${CMAKE_CURRENT_SOURCE_DIR}
  INTERFACE_LINK_LIBRARIES Threads::Threads)
add_dependencies(skep_runner skep_runner_archive)

install(FILES ${archive} DESTINATION lib)
install(FILES skep_runner.h DESTINATION include)
