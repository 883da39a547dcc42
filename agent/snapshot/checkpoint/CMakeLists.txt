skep_library(snapshot_checkpoint
  SOURCES
    common.c
    descriptors.c
    ends.c
    frozen.c
    maps.c
    memory.c
    proc.c
    process.c
    shares.c
    tcp.c
    tmp.c
    tree.c
    volumes.c
    xsave.c
  LINK snapshot_state)

skep_program(skep-checkpoint SOURCES main.c LINK snapshot_checkpoint)
