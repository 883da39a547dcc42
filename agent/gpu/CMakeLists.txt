# What GPUs the machine has, which are clean, and what a cell needs to use them. NVML is loaded at run time, never linked.
skep_library(agent_gpu
  SOURCES
    agent_gpus.c
    cdi.c
    cdi_collect.c
    clean.c
    cuda_compat.c
    devices.c
    driver_files.c
    gpu.c
    gpu_metrics.c
    inject.c
    inject_mounts.c
    inject_nodes.c
    modprobe.c
    nvml.c
    parked.c
    soname.c
    usable.c
  LINK skep_message skep_config skep_rootfs PkgConfig::jansson Threads::Threads ${CMAKE_DL_LIBS})

add_subdirectory(park)
