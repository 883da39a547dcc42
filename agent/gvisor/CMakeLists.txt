# What runs an instance under gVisor's runsc. Nothing here is pressed for time: runsc itself takes hundreds of milliseconds.
skep_library(gvisor_supervisor
  SOURCES
    bundle.c
    checkpoint.c
    identity.c
    late_close.c
    memory_watch.c
    network.c
    overlays.c
    probe.c
    runsc.c
    sandbox.c
    set_id_gate.c
    watch.c
  LINK cell_builder cell_folder PkgConfig::jansson)
skep_program(skep-gvisor SOURCES main.c LINK gvisor_supervisor)

# Process 1 of a sandbox: static, since an image need not have our libc, and tiny, so that sanitizers have nothing to find.
add_executable(skep-gvisor-launcher launcher.c ../cell/common/program_search.c)
target_compile_definitions(skep-gvisor-launcher PRIVATE _GNU_SOURCE)
target_include_directories(skep-gvisor-launcher PRIVATE ${CMAKE_SOURCE_DIR})
target_link_libraries(skep-gvisor-launcher PRIVATE project_warnings)
target_compile_options(skep-gvisor-launcher PRIVATE -O2 -fPIE)
target_link_options(skep-gvisor-launcher PRIVATE -static-pie)
set_target_properties(skep-gvisor-launcher PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/runners)
install(TARGETS skep-gvisor-launcher RUNTIME DESTINATION lib/skep/runners)

add_library(skep-gvisor-statx MODULE statx_preload.c)
target_compile_definitions(skep-gvisor-statx PRIVATE _GNU_SOURCE)
target_link_libraries(skep-gvisor-statx PRIVATE project_warnings)
target_link_options(skep-gvisor-statx PRIVATE -nostdlib)
set_target_properties(skep-gvisor-statx PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/runners)
add_dependencies(skep-gvisor-launcher skep-gvisor-statx)
install(TARGETS skep-gvisor-statx LIBRARY DESTINATION lib/skep/runners)
