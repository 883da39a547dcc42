#include "proto/cluster_id.h"

#include "common/check.h"
#include "common/dates.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PREFIX = 'c' };

struct cluster_id cluster_id_of(const struct cluster_id *list, size_t count)
{
    return count > 0 && list[0].kind < CLUSTER_ID_KINDS
               ? list[0]
               : (struct cluster_id){.kind = CLUSTER_ID_NONE};
}

bool cluster_id_has_log(const struct cluster_id *c)
{
    return c->kind != CLUSTER_ID_PROPOSED && c->kind != CLUSTER_ID_WAITING;
}

bool cluster_id_is_permanent(const struct cluster_id *c)
{
    return c->kind == CLUSTER_ID_UPGRADED || c->kind == CLUSTER_ID_BOOTSTRAPPED;
}

bool cluster_id_equal(const struct cluster_id *a, const struct cluster_id *b)
{
    return id_compare(a->id, b->id) == 0 && a->kind == b->kind &&
           a->recovered_ms == b->recovered_ms;
}

bool cluster_id_conflicts(const struct cluster_id *a, const struct cluster_id *b)
{
    if (!cluster_id_has_log(a) || !cluster_id_has_log(b)) {
        return false;
    }
    if (cluster_id_is_permanent(a) && cluster_id_is_permanent(b)) {
        return !cluster_id_equal(a, b);
    }
    /* A log that began without an ID cannot belong to a bootstrap that drew an ID. */
    return a->kind == CLUSTER_ID_BOOTSTRAPPED || b->kind == CLUSTER_ID_BOOTSTRAPPED;
}

void cluster_id_format(const struct cluster_id *c, char out[ID_STRING_BYTES])
{
    out[0] = '\0';
    if (c->kind != CLUSTER_ID_NONE && cluster_id_has_log(c)) {
        id_format(c->id, PREFIX, out);
    }
}

void cluster_id_describe(const struct cluster_id *c, char out[CLUSTER_ID_TEXT_BYTES])
{
    char id[ID_STRING_BYTES], date[DATE_STRING_BYTES];
    cluster_id_format(c, id);
    if (id[0] == '\0') {
        (void)snprintf(out, CLUSTER_ID_TEXT_BYTES, "a cluster without an ID");
    } else if (c->recovered_ms == 0) {
        (void)snprintf(out, CLUSTER_ID_TEXT_BYTES, "cluster %s", id);
    } else {
        date_format(c->recovered_ms, date);
        (void)snprintf(out, CLUSTER_ID_TEXT_BYTES, "cluster %s (recovered %.24s)", id, date);
    }
}

void cluster_id_line_write(const struct cluster_id *c, const uint64_t *numbers, size_t count,
                           char out[CLUSTER_ID_LINE_BYTES])
{
    CHECK(count <= CLUSTER_ID_NUMBERS_MAX);
    char id[ID_STRING_BYTES];
    size_t used = 0;
    for (size_t i = 0; i < count; i++) {
        used +=
            (size_t)snprintf(out + used, CLUSTER_ID_LINE_BYTES - used, "%" PRIu64 " ", numbers[i]);
    }
    id_format(c->id, PREFIX, id);
    (void)snprintf(out + used, CLUSTER_ID_LINE_BYTES - used, "%s %" PRIu32 " %" PRIu64 "\n", id,
                   c->kind, c->recovered_ms);
}

/* Reads a number and the character behind it. */
static uint64_t number_take(const char **at)
{
    char *end;
    uint64_t number = strtoull(*at, &end, 10);
    *at = *end == '\0' ? end : end + 1;
    return number;
}

/* Reads leniently, and then compares the line with what the values would be written as. */
struct status cluster_id_line_read(const char *line, struct cluster_id *c, uint64_t *numbers,
                                   size_t count)
{
    CHECK(count <= CLUSTER_ID_NUMBERS_MAX);
    uint64_t found[CLUSTER_ID_NUMBERS_MAX] = {};
    char id[ID_STRING_BYTES], again[CLUSTER_ID_LINE_BYTES];
    struct cluster_id read = {.kind = CLUSTER_ID_NONE};
    const char *at = line;
    for (size_t i = 0; i < count; i++) {
        found[i] = number_take(&at);
    }
    (void)snprintf(id, sizeof id, "%.*s", ID_STRING_BYTES - 1, at);
    at += strlen(id);
    read.kind = (uint32_t)number_take(&at);
    read.recovered_ms = number_take(&at);
    if (!status_is_ok(id_parse(id, PREFIX, &read.id, nullptr)) || read.kind >= CLUSTER_ID_KINDS) {
        return status_of(STATUS_CORRUPT);
    }
    cluster_id_line_write(&read, found, count, again);
    if (strcmp(line, again) != 0) {
        return status_of(STATUS_CORRUPT);
    }
    *c = read;
    memcpy(numbers, found, count * sizeof found[0]);
    return status_ok();
}
