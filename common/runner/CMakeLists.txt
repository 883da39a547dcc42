# What agents and runners tell each other.
skep_library(skep_runner_protocol
  SOURCES
    copy_stream.c
    exec_message.c
    runner_ask.c
    runner_frames.c
    runner_protocol.c
    runner_trace.c
  LINK skep_common)
