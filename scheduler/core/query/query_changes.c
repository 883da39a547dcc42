/* Who changed functions, and when (state/function_changes.h). */
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/function_changes.h"

#include <stdlib.h>
#include <string.h>

struct found_change {
    const char *function;
    const struct function_change *change;
};

static int newest_first(const void *a, const void *b)
{
    const struct found_change *x = a, *y = b;
    if (x->change->time_ms != y->change->time_ms) {
        return x->change->time_ms > y->change->time_ms ? -1 : 1;
    }
    return x->function != y->function ? strcmp(x->function, y->function)
                                      : (x->change < y->change) - (x->change > y->change);
}

static void change_row(struct table *t, const struct found_change *f)
{
    static const char *const actions[CHANGE_KINDS] = {[CHANGE_DEPLOY] = "deploy",
                                                      [CHANGE_ROLLBACK] = "rollback",
                                                      [CHANGE_RESTART] = "restart",
                                                      [CHANGE_PROMOTE] = "promote",
                                                      [CHANGE_ABORT] = "abort"};
    row_begin(t);
    put_number(t, "time_ms", f->change->time_ms);
    put(t, "function", VALUE_TEXT, f->function);
    put(t, "action", VALUE_TEXT, actions[f->change->kind]);
    put_digest(t, "revision", &f->change->revision);
    put(t, "by", VALUE_TEXT, f->change->by);
}

struct status ask_changes(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *msg)
{
    TRY(query_selection_check(c, q, msg));
    const size_t limit = query_limit(q);
    struct found_change *all =
        arena_zalloc(&t->arena, 2 * limit + FUNCTION_CHANGES_MAX, sizeof *all);
    if (all == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    size_t count = 0;
    uint64_t floor_ms = 0; /* An older change cannot be among the newest. */
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        size_t k = f->changes != nullptr && query_selects(c, q, f->name) ? f->changes->count : 0;
        while (k-- > 0 && f->changes->items[k].time_ms >= floor_ms) {
            all[count++] = (struct found_change){f->name, &f->changes->items[k]};
        }
        if (count >= 2 * limit) {
            qsort(all, count, sizeof *all, newest_first);
            count = limit;
            floor_ms = all[limit - 1].change->time_ms;
        }
    }
    qsort(all, count, sizeof *all, newest_first);
    for (size_t k = 0; k < count && k < limit; k++) {
        change_row(t, &all[k]);
        put_internal(c, t, all[k].function);
    }
    return status_ok();
}

void put_revision_authors(struct table *t, const struct catalog_function *f,
                          const struct catalog_revision *r)
{
    struct function_change rollback = {.by = ""};
    for (size_t k = 0; f->changes != nullptr && k < f->changes->count; k++) {
        const struct function_change *item = &f->changes->items[k];
        if (item->kind == CHANGE_ROLLBACK && digest_compare(&item->revision, &r->id) == 0) {
            rollback = *item;
        }
    }
    put(t, "by", VALUE_TEXT, r->by);
    put_number(t, "rollback_ms", rollback.time_ms);
    put(t, "rollback_by", VALUE_TEXT, rollback.by);
}
