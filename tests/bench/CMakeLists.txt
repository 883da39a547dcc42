add_executable(replica_bench replica_bench.c)
target_link_libraries(replica_bench PRIVATE project_options project_warnings scheduler_replica)
add_executable(core_bench core_bench.c)
target_link_libraries(core_bench PRIVATE project_options project_warnings scheduler_core)
add_executable(gate_bench gate_bench.c)
target_link_libraries(gate_bench PRIVATE project_options project_warnings scheduler_core)
add_executable(code_bench code_bench.c)
target_link_libraries(code_bench PRIVATE project_options project_warnings agent_artifact)
add_executable(seal_bench seal_bench.c)
target_link_libraries(seal_bench PRIVATE project_options project_warnings skep_seal)
add_executable(snapshot_store_bench snapshot_store_bench.c)
target_link_libraries(snapshot_store_bench PRIVATE project_options project_warnings agent_snapshot_store)
add_executable(cell_bench_guest cell_bench_guest.c)
target_compile_options(cell_bench_guest PRIVATE -ffreestanding -fno-stack-protector -fno-pie)
target_link_options(cell_bench_guest PRIVATE -static -no-pie -nostdlib)
add_executable(cell_bench cell_bench.c oci_peers.c)
target_link_libraries(cell_bench PRIVATE project_options project_warnings cell_once)
target_compile_definitions(cell_bench PRIVATE
  CELL_BENCH_PROGRAM="$<TARGET_FILE:skep-cell>" CELL_BENCH_GUEST="$<TARGET_FILE:cell_bench_guest>")
add_dependencies(cell_bench skep-cell cell_bench_guest)
add_executable(syscall_bench_guest syscall_bench_guest.c)
target_link_options(syscall_bench_guest PRIVATE -static)
set_target_properties(syscall_bench_guest PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests/bench)
add_executable(cell_soak_guest cell_soak_guest.c)
target_link_options(cell_soak_guest PRIVATE -static)
add_executable(cell_soak cell_soak.c)
target_link_libraries(cell_soak PRIVATE project_options project_warnings cell_once)
target_compile_definitions(cell_soak PRIVATE
  CELL_PROGRAM="$<TARGET_FILE:skep-cell>" CELL_SOAK_GUEST="$<TARGET_FILE:cell_soak_guest>")
add_dependencies(cell_soak skep-cell cell_soak_guest)

foreach(name link_chain link_floor)
  add_executable(${name} ${name}.c chain.c ${CMAKE_SOURCE_DIR}/tests/lib/test_pki.c)
  target_link_libraries(${name} PRIVATE project_options project_warnings skep_net)
endforeach()

# The function of call_bench.py and the benchmarks of durable work, ready to deploy.
add_executable(bench_echo echo/echo.c)
target_link_libraries(bench_echo PRIVATE project_options project_warnings skep_runner)
set_target_properties(bench_echo PROPERTIES OUTPUT_NAME echo
  RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests/bench/echo_function)
configure_file(echo/skep.yaml ${CMAKE_BINARY_DIR}/tests/bench/echo_function/skep.yaml COPYONLY)
add_executable(bench_ticker ticker/ticker.c)
target_link_libraries(bench_ticker PRIVATE project_options project_warnings skep_runner)
set_target_properties(bench_ticker PROPERTIES OUTPUT_NAME ticker
  RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests/bench/ticker_function)
configure_file(ticker/skep.yaml ${CMAKE_BINARY_DIR}/tests/bench/ticker_function/skep.yaml COPYONLY)

# Placement. The traces are no part of the tree; their test exists where they are found.
add_executable(choose_bench choose_bench.c)
target_link_libraries(choose_bench PRIVATE project_options project_warnings scheduler_placement)
add_executable(pack_bench pack_bench.c openb.c)
target_link_libraries(pack_bench PRIVATE project_options project_warnings scheduler_placement)
set(SKEP_OPENB ${CMAKE_SOURCE_DIR}/../shared/data/fgd CACHE PATH "The folder of the openb traces (tests/bench/openb.h)")
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND EXISTS ${SKEP_OPENB}/arrivals)
  add_test(NAME bench_pack COMMAND pack_bench ${SKEP_OPENB} --runs 2 --check)
  set_tests_properties(bench_pack PROPERTIES TIMEOUT 300 LABELS bench)
endif()

# A peer, where its library is installed.
find_library(GEARMAN_LIBRARY gearman)
if(GEARMAN_LIBRARY)
  add_executable(gearman_peer gearman_peer.c)
  target_link_libraries(gearman_peer PRIVATE project_options project_warnings ${GEARMAN_LIBRARY})
endif()

# Load and its check, for the benchmarks of durable work and the chaos suite.
add_executable(spawn_load spawn_load.c)
target_link_libraries(spawn_load PRIVATE project_options project_warnings skep_load)
add_executable(burst_calls burst_calls.c)
target_link_libraries(burst_calls PRIVATE project_options project_warnings skep_load)
foreach(name etcd_load sync_floor)
  add_executable(${name} ${name}.c)
  target_link_libraries(${name} PRIVATE project_options project_warnings skep_common)
endforeach()

# Durable queues of other systems; RabbitMQ's where its library is installed.
find_library(RABBITMQ_LIBRARY rabbitmq)
if(RABBITMQ_LIBRARY)
  set(queue_rabbitmq queue_rabbitmq.c)
else()
  set(queue_rabbitmq queue_rabbitmq_none.c)
  set(RABBITMQ_LIBRARY "")
endif()
add_executable(queue_peers queue_peers.c ${queue_rabbitmq})
target_link_libraries(queue_peers PRIVATE project_options project_warnings skep_common Threads::Threads
  ${RABBITMQ_LIBRARY})

# That the benchmarks of durable work run, and that nothing is lost in them (spawn only counts: it keeps no journal); their
# figures are of no use here.
if(NOT SKEP_SANITIZE AND NOT SKEP_COVERAGE AND NOT SKEP_FUZZ)
  function(bench_smoke name)
    add_test(NAME bench_${name} COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${name}_bench.py
      ${CMAKE_BINARY_DIR} ${ARGN})
    set_tests_properties(bench_${name} PROPERTIES
      TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS "bench;sandbox")
  endfunction()
  bench_smoke(spawn --seconds 1 --only skep)
  bench_smoke(finish --seconds 1 --only skep)
  bench_smoke(failover --runs 2)
  bench_smoke(encryption --runs 2 --mib 4)
  bench_smoke(drain --count 10000 --floor-calls 200 --election-timeout 3s)
  bench_smoke(memory --count 10000)
  bench_smoke(start --runs 3)
  bench_smoke(files --runs 3)
  bench_smoke(sandbox --runs 2)
  bench_smoke(app --runs 1)
  bench_smoke(python_start --runs 1 --only app --no-limits)
  bench_smoke(remote_deploy --runs 1)
  bench_smoke(dockerfile --runs 1)
  set_tests_properties(bench_dockerfile PROPERTIES TIMEOUT 900) # On a new machine, it first installs a Debian root.
  bench_smoke(stream --streams 50 --seconds 1)
  bench_smoke(distant --seconds 1)
  bench_smoke(web_start --runs 1)
  bench_smoke(access --turns 2 --bindings 10)
  bench_smoke(outputs --mib 24 --items 300)
  bench_smoke(large_payload --mib 16)
  bench_smoke(https --mib 2 --spawns 100 --rounds 1)
  bench_smoke(large_start --weights 16 --runs 1)
  bench_smoke(bytes --weights 16)
  bench_smoke(web --seconds 1 --only skep)
  bench_smoke(endpoint --seconds 1 --clients 50)
endif()

# Many cells, concurrently and in turn, leave nothing behind; the long form is cell_soak -n 500 -c 10000. cell_bench works with the
# peers that are installed.
if(NOT SKEP_SANITIZE AND NOT SKEP_COVERAGE AND NOT SKEP_FUZZ)
  add_test(NAME cell_soak COMMAND cell_soak -n 50 -c 200)
  add_test(NAME cell_soak_blank COMMAND cell_soak -n 50 -c 200)
  set_tests_properties(cell_soak_blank PROPERTIES ENVIRONMENT CELL_BLANK=1)
  add_test(NAME bench_cell COMMAND cell_bench 3)
  add_test(NAME bench_snapshot_store COMMAND snapshot_store_bench ${CMAKE_BINARY_DIR} 1)
  add_test(NAME bench_syscall COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/syscall_bench.py
    ${CMAKE_BINARY_DIR} --rounds 500 --runs 1)
  set_tests_properties(bench_snapshot_store PROPERTIES TIMEOUT 300 LABELS bench)
  add_test(NAME bench_host_check COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/host_check_bench.py ${CMAKE_BINARY_DIR} 1)
  set_tests_properties(bench_host_check cell_soak cell_soak_blank PROPERTIES TIMEOUT 300 LABELS "bench;sandbox")
  set_tests_properties(bench_cell bench_syscall PROPERTIES TIMEOUT 300 LABELS "bench;sandbox")
endif()

# Cold starts against restores from memory snapshots, of programs in Go and Java too where there is a compiler.
find_program(GO_PROGRAM go)
find_program(JAVAC_PROGRAM javac)
set(guests ${CMAKE_CURRENT_BINARY_DIR}/snapshot_guests)
set(guests_built "")
set(java "")
if(GO_PROGRAM)
  add_custom_command(OUTPUT ${guests}/ping_go
    COMMAND ${CMAKE_COMMAND} -E env GOCACHE=${guests}/go GOPATH=${guests}/go GOFLAGS= GO111MODULE=off
      ${GO_PROGRAM} build -o ${guests}/ping_go ${CMAKE_CURRENT_SOURCE_DIR}/snapshot_guests/ping.go
    DEPENDS snapshot_guests/ping.go VERBATIM)
  list(APPEND guests_built ${guests}/ping_go)
endif()
if(JAVAC_PROGRAM)
  add_custom_command(OUTPUT ${guests}/Ping.class
    COMMAND ${JAVAC_PROGRAM} -d ${guests} ${CMAKE_CURRENT_SOURCE_DIR}/snapshot_guests/Ping.java
    DEPENDS snapshot_guests/Ping.java VERBATIM)
  list(APPEND guests_built ${guests}/Ping.class)
  cmake_path(GET JAVAC_PROGRAM PARENT_PATH java)
  string(APPEND java /java)
endif()
add_executable(snapshot_bench snapshot_bench.c ${guests_built})
target_link_libraries(snapshot_bench PRIVATE project_options project_warnings snapshot_world)
target_compile_definitions(snapshot_bench PRIVATE SNAPSHOT_GUEST="$<TARGET_FILE:snapshot_guest>"
  SNAPSHOT_GUESTS="${CMAKE_CURRENT_SOURCE_DIR}/snapshot_guests" SNAPSHOT_BUILT_GUESTS="${guests}"
  SNAPSHOT_JAVA="${java}")
add_dependencies(snapshot_bench snapshot_guest)
if(NOT SKEP_SANITIZE AND NOT SKEP_COVERAGE AND NOT SKEP_FUZZ)
  add_test(NAME bench_snapshot COMMAND snapshot_bench 1 1)
  set_tests_properties(bench_snapshot PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 LABELS "bench;sandbox")
endif()

# How the core's cost grows with the nodes. Debian's valgrind does not read what clang writes, and slow checks walk over everything.
if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_BUILD_TYPE STREQUAL "Release"
    AND NOT SKEP_SANITIZE AND NOT SKEP_COVERAGE AND NOT SKEP_FUZZ)
  add_test(NAME bench_core COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/core_bench.py $<TARGET_FILE:core_bench>)
  add_test(NAME bench_core_full COMMAND core_bench --only full 1000)
  set_tests_properties(bench_core bench_core_full PROPERTIES TIMEOUT 900 LABELS bench)
endif()
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND NOT SKEP_SANITIZE AND NOT SKEP_COVERAGE AND NOT SKEP_FUZZ)
  add_test(NAME bench_scaling COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/scaling_bench.py $<TARGET_FILE:skep-sim>
    --only "^(one herd|steady|bursts|ramp|on and off|a herd every 120 s|two herds within)") # All loads take minutes.
  set_tests_properties(bench_scaling PROPERTIES TIMEOUT 900 LABELS bench)
  foreach(name bands gpus mixed rollouts teams turns) # longjobs.load has no wants.
    add_test(NAME bench_workload_${name} COMMAND skep-sim replay ${CMAKE_CURRENT_SOURCE_DIR}/workloads/${name}.load --seed 7101)
    set_tests_properties(bench_workload_${name} PROPERTIES TIMEOUT 300 LABELS bench)
  endforeach()
endif()
add_subdirectory(fleet)
