# Device memory of other processes, moved into their own and back. libcuda is loaded at run time, never linked.
skep_library(gpu_park
  SOURCES cuda.c processes.c
  LINK skep_common Threads::Threads ${CMAKE_DL_LIBS})

skep_program(skep-gpu SOURCES main.c LINK gpu_park)
