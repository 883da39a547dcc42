skep_fuzz(fuzz_runner_frames
  SOURCES fuzz_runner_frames.c
  LINK skep_runner_protocol
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/runner_frames)

skep_fuzz(runner_program_fuzz
  SOURCES runner_program_fuzz.c
  LINK agent_runners_failure
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/runner_program_fuzz)

skep_fuzz(runner_ask_fuzz
  SOURCES runner_ask_fuzz.c
  LINK skep_runner_protocol
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/runner_ask_fuzz)

skep_fuzz(api_calls_fuzz
  SOURCES api_calls_fuzz.c
  LINK agent_runners_api
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/api_calls_fuzz)

skep_fuzz(exec_message_fuzz
  SOURCES exec_message_fuzz.c
  LINK skep_runner_protocol
  CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/exec_message_fuzz)
