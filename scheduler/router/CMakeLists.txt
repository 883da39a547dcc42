# Pure: links the message structs and nothing that does I/O.
skep_library(scheduler_router
  SOURCES router_calls.c router_links.c router_permits.c router_reports.c router_routes.c router_streams.c
  LINK skep_message skep_common)
