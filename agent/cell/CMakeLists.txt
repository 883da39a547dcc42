add_subdirectory(common)
add_subdirectory(filter)
add_subdirectory(sentry)

# The agent needs only these parts.
skep_library(cell_shared_disk SOURCES shared_disk.c LINK agent_loop_device skep_common)
skep_library(cell_overlay SOURCES id_map.c image_overlay.c mount_staging.c LINK agent_layer skep_common)

skep_library(cell_builder
  SOURCES
    agent_channel.c
    cell_secrets.c
    clock.c
    confine.c
    cpu_topology.c
    driver_layer.c
    gpu_files.c
    hosts_file.c
    launch.c
    layer_stack.c
    loader_cache.c
    mount_point.c
    namespace_user.c
    plan.c
    restorer_rights.c
    root_scan.c
    step_mounts.c
    supervisor.c
    system_files.c
    volume_sizes.c
    volume_tree.c
    walls.c
    workdir.c
    writable_root.c
  LINK agent_layer cell_overlay cell_shared_disk cell_parts cell_filter cell_sentry skep_rootfs skep_runner_protocol)

# Static where it can be: starting it is part of starting a cell, and the dynamic linker would be half of that.
skep_program(skep-cell SOURCES main.c common/instance_folder.c common/cell_spec.c LINK cell_builder)
find_library(JANSSON_ARCHIVE libjansson.a)
if(JANSSON_ARCHIVE AND NOT SKEP_SANITIZE AND NOT SKEP_COVERAGE AND NOT SKEP_FUZZ)
  target_link_libraries(skep-cell PRIVATE ${JANSSON_ARCHIVE})
  target_link_options(skep-cell PRIVATE -static-pie)
  target_compile_options(skep-cell PRIVATE -fPIE)
else()
  target_link_libraries(skep-cell PRIVATE PkgConfig::jansson)
endif()
