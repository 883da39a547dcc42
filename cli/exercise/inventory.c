#include "cli/exercise/inventory.h"

#include "cli/common/cli.h"
#include "common/hash.h"
#include "common/mem.h"

#include <inttypes.h>
#include <string.h>

enum {
    ASK_MS = 60000,
    ITEM_BYTES_MAX = 512,
    /* Invocations have cluster time and a backup has the leader's, which may differ by this. */
    CLOCKS_APART_MS = 60000,
};

static const struct {
    const char *query, *name, *version;
} kinds[INVENTORY_KINDS] = {
    [INVENTORY_FUNCTIONS] = {"functions", "name", "revision"},
    [INVENTORY_SECRETS] = {"secrets", "name", "version"},
    [INVENTORY_SCHEDULES] = {"schedules", "function", "schedule"},
    [INVENTORY_IMAGES] = {"images", "name", "digest"},
    [INVENTORY_INVOCATIONS] = {"invocations", "invocation", "function"},
};

struct inventory_item {
    UT_hash_handle hh;
};

struct walk {
    enum inventory_kind kind;
    inventory_each each;
    void *data;
    char last[ID_STRING_BYTES]; /* of invocations */
};

static void row_take(void *data, const struct record *row)
{
    struct walk *w = data;
    char item[ITEM_BYTES_MAX];
    (void)snprintf(item, sizeof item, "%d %s %s", (int)w->kind,
                   record_value(row, kinds[w->kind].name),
                   record_value(row, kinds[w->kind].version));
    (void)snprintf(w->last, sizeof w->last, "%s", record_value(row, "invocation"));
    w->each(w->data, item, row);
}

struct status inventory_walk(struct leader_link *link, inventory_each each, void *data,
                             struct errmsg *msg)
{
    for (enum inventory_kind k = 0; k < INVENTORY_KINDS; k++) {
        struct walk w = {.kind = k, .each = each, .data = data};
        char after[ID_STRING_BYTES];
        do {
            memcpy(after, w.last, sizeof after);
            const struct query q = {.what = kinds[k].query, .name = "", .after = after};
            struct status s = leader_link_rows(link, q, ASK_MS, row_take, &w, msg);
            if (!status_is_ok(s)) {
                return status_prefix(msg, s, "list %s", kinds[k].query);
            }
        } while (k == INVENTORY_INVOCATIONS && strcmp(after, w.last) != 0);
    }
    return status_ok();
}

static unsigned kind_of(const char *item)
{
    return (unsigned)(item[0] - '0');
}

void inventory_add(struct inventory *restored, const char *item)
{
    if (kind_of(item) < INVENTORY_KINDS) {
        struct inventory_item *i = mem_must(arena_zalloc(&restored->arena, 1, sizeof *i));
        const char *key = mem_must(arena_text(&restored->arena, item, strlen(item)));
        HASH_ADD_KEYPTR(hh, restored->items, key, (unsigned)strlen(key), i);
        restored->counts[kind_of(item)]++;
    }
}

void inventory_close(struct inventory *restored)
{
    HASH_CLEAR(hh, restored->items);
    arena_close(&restored->arena);
}

struct comparison {
    const struct inventory *restored;
    uint64_t backup_ms, lost;
    uint64_t live[INVENTORY_KINDS], absent[INVENTORY_KINDS];
};

static void live_take(void *data, const char *item, const struct record *row)
{
    struct comparison *c = data;
    const struct inventory_item *found;
    HASH_FIND(hh, c->restored->items, item, (unsigned)strlen(item), found);
    c->live[kind_of(item)]++;
    c->absent[kind_of(item)] += found == NULL;
    c->lost += found == NULL && kind_of(item) == INVENTORY_INVOCATIONS &&
               record_number(row, "created_ms") + CLOCKS_APART_MS < c->backup_ms;
}

struct status inventory_compare(const struct inventory *restored, const struct backup_file *backup,
                                struct leader_link *live, struct trial *t, struct errmsg *msg)
{
    /* Finished invocations expire, so their number in the backup says nothing about a loss. */
    const uint64_t expected[INVENTORY_KINDS] = {[INVENTORY_FUNCTIONS] = backup->summary.functions,
                                                [INVENTORY_SECRETS] = backup->summary.secrets,
                                                [INVENTORY_SCHEDULES] = backup->summary.schedules};
    struct comparison c = {.restored = restored, .backup_ms = backup->header.time_ms};
    TRY(inventory_walk(live, live_take, &c, msg));
    for (enum inventory_kind k = 0; k < INVENTORY_KINDS; k++) {
        c.lost += expected[k] > restored->counts[k] ? expected[k] - restored->counts[k] : 0;
        trial_note(t,
                   "Restored %s: %" PRIu64 ". The live cluster shows you %" PRIu64
                   ", of which the restore lacks %" PRIu64 ".",
                   kinds[k].query, restored->counts[k], c.live[k], c.absent[k]);
    }
    trial_measured(t, CRITERION_LOST, c.lost);
    return status_ok();
}
