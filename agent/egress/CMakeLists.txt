# Networks of instances: namespaces, veth pairs, nftables. Blocking work off the loop; the rules' text is pure.
pkg_check_modules(libnftables REQUIRED libnftables) # for its header; the agent loads it on demand
pkg_check_modules(libmnl REQUIRED IMPORTED_TARGET GLOBAL libmnl) # The tests link the agent once more.
skep_library(agent_egress
  SOURCES
    conntrack.c
    egress.c
    egress_host.c
    egress_network.c
    egress_rules.c
    firewall.c
    forwarding.c
    link_guard.c
    nameserver.c
    netns.c
    nft.c
    nft_watch.c
    rtnl.c
    shield.c
  LINK skep_config skep_common PkgConfig::libuv PkgConfig::jansson PkgConfig::libmnl
    Threads::Threads)
