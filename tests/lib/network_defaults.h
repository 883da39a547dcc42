/* The default section `network` of agent.yaml. */
#ifndef TESTS_LIB_NETWORK_DEFAULTS_H
#define TESTS_LIB_NETWORK_DEFAULTS_H

#include "common/check.h"
#include "common/config/config.h"

static inline void network_defaults(struct config_network *n)
{
    *n = (struct config_network){
        .bandwidth = CONFIG_BANDWIDTH_DEFAULT,
        .connections = CONFIG_CELL_CONNECTIONS_DEFAULT,
    };
    struct status s = network_range_parse(CONFIG_RANGE_DEFAULT, false, &n->range, nullptr);
    CHECK(status_is_ok(s));
    s = network_range_parse(CONFIG_RANGE6_DEFAULT, true, &n->range6, nullptr);
    CHECK(status_is_ok(s));
}

#endif
