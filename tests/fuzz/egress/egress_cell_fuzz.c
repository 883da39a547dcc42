/* The rules of a cell, as they lie in the data folder: what is read is written and read back as the
 * same. */
#include "agent/egress/egress_rules.h"
#include "common/check.h"
#include "tests/lib/network_defaults.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct egress_cell cell;
    struct egress_cell again;
    struct errmsg msg = {};
    if (!status_is_ok(egress_cell_read(bytes_of(data, size), &cell, &msg))) {
        CHECK(msg.text[0] != '\0');
        return 0;
    }
    struct config_network network;
    struct buffer text = {};
    network_defaults(&network);
    const struct egress_table table = {.name = "t", .network = &network};
    struct status s = egress_cell_text(&table, &cell, &text);
    CHECK(status_is_ok(s));
    s = egress_cell_read(bytes_of(text.data, text.size), &again, &msg);
    CHECK(status_is_ok(s));
    CHECK(strcmp(cell.place.link, again.place.link) == 0 && cell.count == again.count);
    CHECK(strcmp(cell.space.text, again.space.text) == 0);
    for (size_t i = 0; i < cell.count; i++) {
        char one[EGRESS_RULE_BYTES];
        char other[EGRESS_RULE_BYTES];
        egress_rule_format(&cell.rules[i], one);
        egress_rule_format(&again.rules[i], other);
        CHECK(strcmp(one, other) == 0);
    }
    buffer_close(&text);
    return 0;
}
