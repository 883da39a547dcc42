/* The list of open ports, from the leader or from the agent's disk: a list that is accepted can be
 * written again, and then reads as the same list. */
#include "common/check.h"
#include "common/function/open_ports.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct open_ports ports;
    struct errmsg msg = {};
    if (!status_is_ok(open_ports_parse(bytes_of(data, size), &ports, &msg))) {
        CHECK(msg.text[0] != '\0');
        return 0;
    }
    struct buffer text = {};
    for (size_t i = 0; i < ports.count; i++) {
        const struct status appended = open_port_append(&ports.all[i], &text);
        CHECK(status_is_ok(appended));
    }
    struct open_ports again;
    const struct status parsed = open_ports_parse(bytes_of(text.data, text.size), &again, &msg);
    CHECK(status_is_ok(parsed) && again.count == ports.count);
    for (size_t i = 0; i < ports.count; i++) {
        CHECK(strcmp(ports.all[i].space.text, again.all[i].space.text) == 0);
        CHECK(egress_rule_holds(&ports.all[i].rule, &again.all[i].rule));
    }
    open_ports_close(&ports);
    open_ports_close(&again);
    buffer_close(&text);
    return 0;
}
