# The program that makes the attempts, inside and outside: static and without sanitizers, whatever the build is.
add_executable(escape_guest escape_guest.c attempts_calls.c attempts_paths.c attempts_reach.c attempts_sentry.c
  attempts_${SKEP_ARCHITECTURE}.c)
if(SKEP_ARCHITECTURE STREQUAL "arm64")
  target_sources(escape_guest PRIVATE ${CMAKE_SOURCE_DIR}/agent/probe/program_arm32.c)
endif()
target_include_directories(escape_guest PRIVATE ${CMAKE_SOURCE_DIR})
target_compile_definitions(escape_guest PRIVATE _GNU_SOURCE)
target_compile_options(escape_guest PRIVATE -O1 -Wall -Wextra -Wshadow -Werror -Wno-unused-result)
target_link_options(escape_guest PRIVATE -static -no-pie)
set_target_properties(escape_guest PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)

# Some attempts aim at outside addresses. Even from a broken sandbox, their packets must not leave the machine.
set(own_network ${CMAKE_SOURCE_DIR}/tests/lib/own_network.sh)

skep_test(cell_escape_test SOURCES bait.c by_design.c escape_test.c LINK cell_harness LABELS security LAUNCHER ${own_network})
# Alone: they fill the machine with processes.
set_tests_properties(cell_escape_test PROPERTIES TIMEOUT 900 PROCESSORS 2)
target_compile_definitions(cell_escape_test PRIVATE ESCAPE_GUEST="$<TARGET_FILE:escape_guest>")
add_dependencies(cell_escape_test escape_guest)
add_test(NAME cell_escape_blank_test COMMAND ${own_network} $<TARGET_FILE:cell_escape_test>)
set_tests_properties(cell_escape_blank_test PROPERTIES TIMEOUT 900 PROCESSORS 2 LABELS security ENVIRONMENT CELL_BLANK=1)
# As on Linux before 5.19, where a signal can interrupt a call that the sentry serves.
if(SKEP_ARCHITECTURE STREQUAL "x86_64")
  add_test(NAME cell_escape_old_kernel_test COMMAND ${own_network} $<TARGET_FILE:without> killable -- $<TARGET_FILE:cell_escape_test>)
else() # The agent refuses such a kernel.
  add_test(NAME cell_escape_old_kernel_test COMMAND $<TARGET_FILE:without> killable -- $<TARGET_FILE:skep-agent> walls)
  set_tests_properties(cell_escape_old_kernel_test PROPERTIES PASS_REGULAR_EXPRESSION "seccomp +missing +[a-z ]+needs Linux 5.19")
endif()
set_tests_properties(cell_escape_old_kernel_test PROPERTIES TIMEOUT 900 PROCESSORS 2 LABELS security)

skep_test(cell_kernel_files_test SOURCES kernel_files_test.c LINK cell_harness cell_builder LABELS security)

skep_test(gvisor_escape_test SOURCES bait.c by_design.c gvisor_escape_test.c LINK cell_harness LABELS security LAUNCHER ${own_network})
set_tests_properties(gvisor_escape_test PROPERTIES TIMEOUT 900)
target_compile_definitions(gvisor_escape_test
  PRIVATE
    ESCAPE_GUEST="$<TARGET_FILE:escape_guest>"
    GVISOR_PROGRAM="$<TARGET_FILE:skep-gvisor>"
    GVISOR_RUNNERS="${CMAKE_BINARY_DIR}/runners")
add_dependencies(gvisor_escape_test escape_guest skep-gvisor skep-gvisor-launcher)

# Random system calls in cells. By hand for longer: syscall_fuzz -s 600.
add_executable(fuzz_guest fuzz_guest.c)
target_compile_definitions(fuzz_guest PRIVATE _GNU_SOURCE)
target_compile_options(fuzz_guest PRIVATE -O1 -Wall -Wextra -Wshadow -Werror -Wno-unused-result)
target_link_options(fuzz_guest PRIVATE -static)
add_executable(syscall_fuzz syscall_fuzz.c)
target_link_libraries(syscall_fuzz PRIVATE project_options project_warnings cell_once)
target_compile_definitions(syscall_fuzz PRIVATE
  CELL_PROGRAM="$<TARGET_FILE:skep-cell>" FUZZ_GUEST="$<TARGET_FILE:fuzz_guest>")
add_dependencies(syscall_fuzz skep-cell fuzz_guest)
set_target_properties(fuzz_guest syscall_fuzz PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
# Longest where the sentry's own mistakes show.
set(fuzz_rounds 50)
if(SKEP_SANITIZE MATCHES address)
  set(fuzz_rounds 150)
endif()
add_test(NAME cell_syscall_fuzz COMMAND ${own_network} $<TARGET_FILE:syscall_fuzz> -r ${fuzz_rounds})
set_tests_properties(cell_syscall_fuzz PROPERTIES TIMEOUT 300 LABELS "security;sandbox")
