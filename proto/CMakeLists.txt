set(generated ${CMAKE_BINARY_DIR}/generated/proto)
set(outputs ${generated}/skep.rows.h ${generated}/skep.since.h ${generated}/skep.pb-c.h ${generated}/skep.pb-c.c)
set(inputs ${CMAKE_CURRENT_SOURCE_DIR}/generate.py ${CMAKE_CURRENT_SOURCE_DIR}/skep.proto ${CMAKE_CURRENT_SOURCE_DIR}/version.h)
add_custom_command(OUTPUT ${outputs} COMMAND ${Python3_EXECUTABLE} -I ${inputs} ${PROTOC_C} ${generated} DEPENDS ${inputs} VERBATIM)
add_custom_target(skep_proto_sources DEPENDS ${outputs})
# Some targets include proto/message.h without linking skep_message, so project_options provides the generated headers.
add_dependencies(project_options skep_proto_sources)
target_include_directories(project_options INTERFACE ${CMAKE_BINARY_DIR}/generated)

# The output of protoc-c compiles without our warnings. Only the codec uses it.
add_library(skep_proto_generated OBJECT ${generated}/skep.pb-c.c)
target_link_libraries(skep_proto_generated PUBLIC project_options PkgConfig::libprotobuf_c)

# The structs alone: all that the cores may see.
skep_library(skep_message
  SOURCES cluster_id.c gpu_part.c hold_labels.c hold_mounts.c http_caller.c image_run.c log_cursor.c log_search.c message.c nested.c need.c part_list.c
    sandbox_link.c sandbox_tunnel.c version.c version_own.c volumes.c
  LINK skep_common)

skep_library(skep_proto
  SOURCES codec.c frames.c $<TARGET_OBJECTS:skep_proto_generated>
  LINK skep_message PkgConfig::libprotobuf_c)
