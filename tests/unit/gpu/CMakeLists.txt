# A libnvidia-ml.so.1 of our own, as a current driver brings it and as an early one did, and a library that is none. Without
# sanitizers: whoever loads it brings those.
add_library(fake_nvml MODULE fake_nvml.c)
add_library(fake_nvml_old MODULE fake_nvml.c)
target_compile_definitions(fake_nvml_old PRIVATE FAKE_NVML_OLD)
add_library(no_nvml MODULE no_nvml.c)

# And a libcuda.so.1, for both sides of a checkpoint.
set(fake_cuda_sources fake_cuda.c fake_cuda_compute.c fake_cuda_memory.c fake_cuda_ranks.c fake_cuda_streams.c)
add_library(fake_cuda MODULE ${fake_cuda_sources})
add_library(fake_cuda_old MODULE ${fake_cuda_sources})
target_compile_definitions(fake_cuda_old PRIVATE FAKE_CUDA_OLD)
foreach(variant fake_nvml fake_nvml_old no_nvml fake_cuda fake_cuda_old)
  target_compile_definitions(${variant} PRIVATE _GNU_SOURCE)
  target_include_directories(${variant} PRIVATE ${CMAKE_SOURCE_DIR})
  target_link_libraries(${variant} PRIVATE project_warnings)
  set_target_properties(${variant} PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
endforeach()

# By the name that programs ask for. libcuda stays loaded, because it has a thread.
target_link_options(fake_nvml PRIVATE -Wl,-soname,libnvidia-ml.so.1)
target_link_options(fake_cuda PRIVATE -Wl,-soname,libcuda.so.1,-z,nodelete)
target_link_options(fake_cuda_old PRIVATE -Wl,-soname,libcuda.so.1,-z,nodelete)

skep_test(test_gpu SOURCES test_gpu.c fake.c LINK agent_gpu)
target_compile_definitions(test_gpu PRIVATE FAKE_NVML="$<TARGET_FILE:fake_nvml>"
  FAKE_NVML_OLD="$<TARGET_FILE:fake_nvml_old>" NO_NVML="$<TARGET_FILE:no_nvml>")
add_dependencies(test_gpu fake_nvml fake_nvml_old no_nvml)
skep_test(test_clean SOURCES test_clean.c LINK agent_gpu)
skep_test(test_cdi SOURCES test_cdi.c LINK agent_gpu skep_function_files)
target_compile_definitions(test_cdi PRIVATE FAKE_NVML="$<TARGET_FILE:fake_nvml>")
add_dependencies(test_cdi fake_nvml)
skep_test(test_inject SOURCES test_inject.c LINK agent_gpu skep_function_files)
skep_test(test_cuda_compat SOURCES test_cuda_compat.c LINK agent_gpu)
skep_test(test_gpu_metrics SOURCES test_gpu_metrics.c LINK agent_edge)
skep_test(test_agent_gpus SOURCES test_agent_gpus.c LINK agent_edge)
skep_test(test_spare_gpus SOURCES test_spare_gpus.c LINK agent_edge)
skep_test(test_usable SOURCES test_usable.c LINK agent_gpu)
skep_test(test_parked SOURCES test_parked.c LINK agent_gpu)
skep_test(test_park SOURCES test_park.c LINK gpu_park LABELS sandbox)
target_compile_definitions(test_park PRIVATE FAKE_CUDA="$<TARGET_FILE:fake_cuda>" FAKE_CUDA_OLD="$<TARGET_FILE:fake_cuda_old>"
  FAKE_NVML="$<TARGET_FILE:fake_nvml>")
add_dependencies(test_park fake_cuda fake_cuda_old fake_nvml)
