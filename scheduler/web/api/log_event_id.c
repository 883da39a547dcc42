#include "scheduler/web/api/log_event_id.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { DIGITS_MAX = 19 };

void log_event_id_advance(struct log_event_id *id, struct log_position end, uint64_t time_ms)
{
    size_t at = 0;
    while (at < id->count && id_compare(id->positions[at].instance, end.instance) != 0) {
        at++;
    }
    if (at == LOG_EVENT_POSITIONS_MAX) {
        at--;
    } else if (at == id->count) {
        id->count++;
    }
    memmove(id->positions + 1, id->positions, at * sizeof end);
    id->positions[0] = end;
    id->since_ms = time_ms > LOG_EVENT_OVERLAP_MS ? time_ms - LOG_EVENT_OVERLAP_MS : 0;
}

void log_event_id_format(const struct log_event_id *id, char out[LOG_EVENT_ID_BYTES])
{
    size_t size = (size_t)snprintf(out, LOG_EVENT_ID_BYTES, "%" PRIu64, id->since_ms);
    for (size_t i = 0; i < id->count; i++) {
        char instance[ID_STRING_BYTES];
        id_format(id->positions[i].instance, INSTANCE_PREFIX, instance);
        size += (size_t)snprintf(out + size, LOG_EVENT_ID_BYTES - size, ".%s:%" PRIu64, instance,
                                 id->positions[i].offset);
    }
}

static bool number_take(const char **at, uint64_t *out)
{
    size_t digits = strspn(*at, "0123456789");
    *out = 0;
    for (size_t i = 0; i < digits && i < DIGITS_MAX; i++) {
        *out = *out * 10 + (uint64_t)((*at)[i] - '0');
    }
    *at += digits;
    return digits > 0 && digits <= DIGITS_MAX;
}

static bool position_take(const char **at, struct log_position *out)
{
    char instance[ID_STRING_BYTES];
    if (strcspn(*at, ":") != ID_STRING_BYTES || **at != '.' || (*at)[ID_STRING_BYTES] != ':') {
        return false;
    }
    (void)snprintf(instance, sizeof instance, "%.*s", ID_STRING_BYTES - 1, *at + 1);
    *at += ID_STRING_BYTES + 1;
    return status_is_ok(id_parse(instance, INSTANCE_PREFIX, &out->instance, nullptr)) &&
           number_take(at, &out->offset);
}

struct status log_event_id_parse(const char *text, struct log_event_id *out, struct errmsg *msg)
{
    struct log_event_id id = {};
    bool valid = number_take(&text, &id.since_ms);
    while (valid && *text != '\0') {
        valid =
            id.count < LOG_EVENT_POSITIONS_MAX && position_take(&text, &id.positions[id.count++]);
    }
    if (!valid || id.count == 0) {
        return status_fail(msg, STATUS_INVALID, "header last-event-id: not the id of a log line");
    }
    *out = id;
    return status_ok();
}
