#include "common/function/open_ports.h"

#include "common/check.h"
#include "common/hash.h"
#include "common/mem.h"

#include <string.h>

bool open_port_is_exact(const struct egress_rule *rule)
{
    const bool has_one_address = rule->to.bits == (rule->to.v6 ? IP_V6_BITS : IP_V4_BITS);
    return !rule->internet && has_one_address && rule->port_first == rule->port_last;
}

struct status open_port_append(const struct open_port *port, struct buffer *text)
{
    CHECK(open_port_is_exact(&port->rule));
    char rule[EGRESS_RULE_BYTES];
    egress_rule_format(&port->rule, rule);
    return buffer_printf(text, "%s %s\n", port->space.text, rule);
}

/* `line` lacks its line end. */
static struct status line_parse(struct bytes line, struct open_port *out, struct errmsg *msg)
{
    char text[OPEN_PORT_LINE_BYTES];
    if (line.size >= sizeof text || memchr(line.data, '\0', line.size) != nullptr) {
        return status_fail(msg, STATUS_INVALID, "a line is too long, or is no text");
    }
    memcpy(text, line.data, line.size);
    text[line.size] = '\0';
    const char *space = strchr(text, ' ');
    if (space == nullptr) {
        return status_fail(msg, STATUS_INVALID, "a line lacks its rule");
    }
    TRY(name_parse("the namespace", text, (size_t)(space - text), &out->space, msg));
    TRY(egress_rule_parse(space + 1, &out->rule, msg));
    if (!open_port_is_exact(&out->rule)) {
        return status_fail(msg, STATUS_INVALID, "a rule names more than one address or port");
    }
    return egress_rule_check_use(&out->rule, msg);
}

struct status open_ports_parse(struct bytes text, struct open_ports *out, struct errmsg *msg)
{
    size_t lines = 0;
    for (size_t i = 0; i < text.size; i++) {
        lines += text.data[i] == '\n';
    }
    if (lines > OPEN_PORTS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d open ports", OPEN_PORTS_MAX);
    }
    if (text.size > 0 && text.data[text.size - 1] != '\n') {
        return status_fail(msg, STATUS_INVALID, "the last line is incomplete");
    }
    struct open_ports ports = {.all = mem_zalloc(lines + 1, sizeof *ports.all), .count = lines};
    if (ports.all == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (size_t i = 0; i < lines; i++) {
        const uint8_t *end = memchr(text.data, '\n', text.size);
        const size_t size = (size_t)(end - text.data);
        const struct status s = line_parse(bytes_of(text.data, size), &ports.all[i], msg);
        if (!status_is_ok(s)) {
            open_ports_close(&ports);
            return s;
        }
        text = bytes_of(end + 1, text.size - size - 1);
    }
    *out = ports;
    return status_ok();
}

void open_ports_close(struct open_ports *ports)
{
    mem_free(ports->all);
    *ports = (struct open_ports){};
}

uint64_t open_ports_digest(struct bytes text)
{
    return hash_fnv1a(HASH_FNV1A, text.data, text.size) | 1;
}
