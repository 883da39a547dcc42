# One thread, and children that end by abort on purpose.
skep_test(test_simulation
  SOURCES test_simulation.c
  LINK simulation
  LABELS sim)
set_tests_properties(test_simulation PROPERTIES TIMEOUT 900)
skep_test(test_feature SOURCES test_feature.c LINK simulation LABELS sim)
skep_test(test_invariants SOURCES test_invariants.c LINK simulation LABELS sim)
skep_test(test_pools SOURCES test_pools.c LINK simulation LABELS sim)

# Many seeds, in processes of their own. Builds that check every step are slow, and run a fortieth of them.
function(sim_seeds name scenario first count)
  if(NOT CMAKE_BUILD_TYPE STREQUAL "Release" OR SKEP_SANITIZE)
    math(EXPR count "(${count} + 39) / 40")
  endif()
  add_test(NAME ${name} COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/seeds.sh $<TARGET_FILE:skep-sim> ${scenario} ${first} ${count} ${ARGN})
  set_tests_properties(${name} PROPERTIES TIMEOUT 1200 PROCESSORS 2 LABELS "component;sim")
endfunction()
sim_seeds(sim_quick_seeds mix 1 24)
sim_seeds(sim_gateways_seeds gateways 1 8)
sim_seeds(sim_ci_seeds mix 25 80)
sim_seeds(sim_seeds mix 105 408)
sim_seeds(sim_more_seeds mix 513 488)
sim_seeds(sim_raft_seeds raft 1 300)
sim_seeds(sim_disks_seeds disks 61 400)
sim_seeds(sim_fleet_seeds fleet 1 8)
sim_seeds(sim_contention_seeds contention 1 16)
sim_seeds(sim_pools_seeds pools 1 30)
sim_seeds(sim_streams_seeds streams 1 20)
sim_seeds(sim_prefetches_seeds prefetches 1 20)
sim_seeds(sim_gpu_faults_seeds gpu-faults 1 20)
sim_seeds(sim_replace_seeds replace 1 20)
# The range also fails if too many of its seeds get a deadlock error in a tight fit.
sim_seeds(sim_tight_seeds mix 10000 350 --with nested,quotas --without faults)
if(CMAKE_BUILD_TYPE STREQUAL "Release" AND NOT SKEP_SANITIZE)
  add_test(NAME sim_found_seeds COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/found_seeds.sh $<TARGET_FILE:skep-sim>)
  set_tests_properties(sim_found_seeds PROPERTIES TIMEOUT 1200 PROCESSORS 2 LABELS "component;sim")
endif()
# Fixed seeds find only what is new in the code, so `tests/run.sh --search` draws others. A new seed that finds a fault joins found_seeds.txt.
sim_seeds(sim_new_seeds mix new 100)
sim_seeds(sim_more_new_seeds mix new 1000)
sim_seeds(sim_replace_new_seeds replace new 1000)
sim_seeds(sim_contention_new_seeds contention new 500)
sim_seeds(sim_pools_new_seeds pools new 300)

foreach(arguments "--scenario no-such" "--scenario no-such --seeds 1..2 --jobs 2" "--scenario raft --bug zombie"
    "--with no-such" "--with upgrade,canaries" "--scenario raft --without faults" "--seeds 1..2 --shrink")
  string(MAKE_C_IDENTIFIER "sim_usage ${arguments}" name)
  add_test(NAME ${name} COMMAND sh -c "$<TARGET_FILE:skep-sim> ${arguments}; test $? -eq 2")
  set_tests_properties(${name} PROPERTIES TIMEOUT 60 LABELS "component;sim")
endforeach()

add_test(NAME sim_shrink COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/shrink.sh $<TARGET_FILE:skep-sim>)
set_tests_properties(sim_shrink PROPERTIES TIMEOUT 300 LABELS "component;sim")

skep_test(test_linear
  SOURCES test_linear.c
  LINK simulation
  LABELS sim)

add_test(NAME sim_replay COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/replay_test.py $<TARGET_FILE:skep-sim>)
set_tests_properties(sim_replay PROPERTIES TIMEOUT 300 LABELS "component;sim")

# Ordinary situations for the allocator. A want for a measured figure allows about 10 % of change.
file(GLOB workloads CONFIGURE_DEPENDS workloads/*.load)
foreach(workload ${workloads})
  get_filename_component(name ${workload} NAME_WE)
  add_test(NAME sim_workload_${name} COMMAND skep-sim replay ${workload})
  set_tests_properties(sim_workload_${name} PROPERTIES TIMEOUT 300 LABELS "component;sim")
endforeach()
