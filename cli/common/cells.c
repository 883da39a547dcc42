/* Table cells that are computed from several fields of a record. JSON has the fields unchanged. */
#include "cli/common/cli.h"

#include "common/mem.h"
#include "common/readable.h"

#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

/* The field becomes "USED/ALL" of two. The new text lies in the arena. */
static void tell_share(struct record *row, struct arena *a, const char *used, const char *all)
{
    char texts[2][READABLE_BYTES];
    const char *keys[] = {used, all};
    for (size_t i = 0; i < 2; i++) {
        const char *value = record_value(row, keys[i]);
        if (!readable_field(keys[i], strtoull(value, nullptr, 10), 0, texts[i])) {
            (void)snprintf(texts[i], sizeof texts[i], "%s", value);
        }
    }
    char *text = mem_must(arena_alloc(a, sizeof texts));
    (void)snprintf(text, sizeof texts, "%s/%s", texts[0], texts[1]);
    for (size_t k = 0; k < row->fields_count; k++) {
        if (strcmp(row->fields[k].key, used) == 0) {
            row->fields[k] = (struct pair){.key = used, .value = text};
        }
    }
}

/* No process is without memory: 0 means that its node has not reported it. */
static void tell_memory(struct record *row)
{
    for (size_t k = 0; k < row->fields_count; k++) {
        struct pair *p = &row->fields[k];
        if (strcmp(p->key, "memory_bytes") == 0 && strcmp(p->value, "0") == 0) {
            *p = (struct pair){.key = p->key, .value = "-"};
        }
    }
}

void cells_of_instances(struct records *r, struct arena *a)
{
    for (size_t i = 0; i < r->rows_count; i++) {
        tell_memory(&r->rows[i]);
        tell_share(&r->rows[i], a, "running", "concurrency");
    }
}

/* "21:07:55", of today or another day. */
static void time_of_day(const char *ms, char out[16])
{
    time_t seconds = (time_t)(strtoull(ms, nullptr, 10) / 1000);
    struct tm t;
    if (localtime_r(&seconds, &t) == nullptr || strftime(out, 16, "%H:%M:%S", &t) == 0) {
        out[0] = '\0';
    }
}

/* Says in the text of what repeats how often, and since when. The new texts lie in the arena. */
void cells_of_decisions(struct records *r, struct arena *a)
{
    for (size_t i = 0; i < r->rows_count; i++) {
        struct record *row = &r->rows[i];
        unsigned long long times = strtoull(record_value(row, "times"), nullptr, 10);
        for (size_t k = 0; k < row->fields_count && times > 1; k++) {
            struct pair *p = &row->fields[k];
            if (strcmp(p->key, "decision") != 0) {
                continue;
            }
            char since[16];
            time_of_day(record_value(row, "first_ms"), since);
            size_t size = strlen(p->value) + 64;
            char *text = mem_must(arena_alloc(a, size));
            (void)snprintf(text, size, "%s (%llu times since %s)", p->value, times, since);
            p->value = text;
        }
    }
}

enum decision_rank { RANK_CAUSE, RANK_DETAIL, RANK_PAST, RANKS };

static enum decision_rank decision_rank_of(const struct record *row)
{
    static const char *const details[] = {"share", "holders", "preemption", "no_url",
                                          "url_pending"};
    for (size_t i = 0; i < countof(details); i++) {
        if (record_is(row, "kind", details[i])) {
            return RANK_DETAIL;
        }
    }
    return record_value(row, "times")[0] != '\0' ? RANK_PAST : RANK_CAUSE;
}

/* The present cause comes first. JSON keeps the leader's order, on which scripts rely. */
void cells_order_decisions(struct records *r, struct arena *a)
{
    if (r->rows_count == 0) {
        return;
    }
    struct record *rows = mem_must(arena_zalloc(a, r->rows_count, sizeof *rows));
    size_t count = 0;
    for (enum decision_rank rank = RANK_CAUSE; rank < RANKS; rank++) {
        for (size_t i = 0; i < r->rows_count; i++) {
            if (decision_rank_of(&r->rows[i]) == rank) {
                rows[count++] = r->rows[i];
            }
        }
    }
    r->rows = rows;
}

/* What is reserved of what there is. A drain that is over shows; scripts have a field for it. */
void cells_of_nodes(struct records *r, struct arena *a)
{
    for (size_t i = 0; i < r->rows_count; i++) {
        struct record *node = &r->rows[i];
        bool drained = strcmp(record_value(node, "drained"), "true") == 0;
        for (size_t k = 0; k < node->fields_count && drained; k++) {
            struct pair *p = &node->fields[k];
            p->value = strcmp(p->key, "state") == 0 ? "drained" : p->value;
        }
        tell_share(node, a, "cpu_reserved_millis", "cpu_millis");
        tell_share(node, a, "memory_reserved_bytes", "memory_bytes");
    }
}
