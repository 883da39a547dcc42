# skep_identity (identity.c) is defined beside the pki, which needs it without nng.
skep_library(skep_net
  SOURCES
    deadlines.c
    dialer.c
    fair_queue.c
    frame.c
    hub.c
    lane.c
    lane_accept.c
    lane_dial.c
    lane_puts.c
    lane_wire.c
    lanes.c
    link.c
    link_address.c
    link_fault.c
    listener.c
    lobby.c
    mailbox.c
    own_address.c
    refusals.c
    resolver.c
    revocations.c
    tls_conn.c
    tls_context.c
    watch.c
  LINK skep_common skep_identity PkgConfig::libuv PkgConfig::openssl nng::nng)
