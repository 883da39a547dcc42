# What reads of, and answers, the processes of a cell.
skep_library(cell_sentry
  SOURCES
    cpu_time.c
    detour.c
    files.c
    guest.c
    interruptible.c
    kernel_files.c
    links.c
    made.c
    memory.c
    origin.c
    refusals.c
    restart.c
    sentry.c
    sockets.c
    stat_calls.c
    table.c
    tree.c
    where.c
    zeros.c
  LINK cell_filter cell_parts cell_syscalls skep_common)
