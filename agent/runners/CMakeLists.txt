skep_library(agent_runners
  SOURCES
    runner_args.c
  LINK skep_runner_protocol skep_common)

# What the C runners share.
skep_library(agent_runners_channel
  SOURCES
    channel.c
    part_transfer.c
    variables.c
  LINK skep_runner_protocol skep_common)

add_subdirectory(c)
add_subdirectory(python)
add_subdirectory(command)
add_subdirectory(exec)
add_subdirectory(http)

# The examples, ready to deploy from a build tree and from an installation.
set(examples ${CMAKE_SOURCE_DIR}/docs/examples)
set(staged ${CMAKE_BINARY_DIR}/examples)
add_executable(example_hello ${examples}/hello/hello.c)
target_link_libraries(example_hello PRIVATE project_options project_warnings skep_runner)
set_target_properties(example_hello PROPERTIES
  OUTPUT_NAME hello
  RUNTIME_OUTPUT_DIRECTORY ${staged}/hello)
if(NOT SKEP_SANITIZE AND NOT SKEP_FUZZ AND NOT SKEP_COVERAGE)
  target_link_options(example_hello PRIVATE -static-pie)
endif()
set(example_files
  fastapi/app.py
  hello/README.md hello/hello.c hello/skep.yaml
  thumbnail/README.md thumbnail/skep.jpg thumbnail/skep.yaml thumbnail/thumb.py
  wordcount/README.md wordcount/skep.yaml wordcount/story.txt wordcount/wordcount.sh)
set(example_copies)
foreach(file ${example_files})
  add_custom_command(OUTPUT ${staged}/${file}
    COMMAND ${CMAKE_COMMAND} -E copy ${examples}/${file} ${staged}/${file}
    DEPENDS ${examples}/${file})
  list(APPEND example_copies ${staged}/${file})
endforeach()
add_custom_target(skep_examples ALL DEPENDS ${example_copies} example_hello)
install(DIRECTORY ${staged}/ DESTINATION share/skep/examples USE_SOURCE_PERMISSIONS)
