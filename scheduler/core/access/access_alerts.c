#include "scheduler/core/access/access_alerts.h"

#include "common/dates.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/access_private.h"
#include "scheduler/state/access_reviews.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* In peer.told, beside the permissions. */
#define TOLD_OPENINGS MAY(COUNT_)

enum { OPENINGS_TOLD_MAX = 8 };

struct overdue {
    struct access_scope space;
    uint64_t count;
    UT_hash_handle hh;
};

static void overdue_add(void *data, const struct review_item *item)
{
    struct overdue **all = data, *o;
    if (!item->overdue) {
        return;
    }
    const struct access_scope space = access_scope_namespace(item->scope);
    HASH_FIND_STR(*all, space.text, o);
    if (o == nullptr) {
        o = mem_must(mem_zalloc(1, sizeof *o));
        o->space = space;
        HASH_ADD_STR(*all, space.text, o);
    }
    o->count++;
}

static void reviews_raise(struct core *c, struct core_time now)
{
    struct overdue *all = nullptr, *o, *next;
    access_reviews_each(&c->catalog, core_wall_ms(c, now), overdue_add, &all);
    HASH_ITER(hh, all, o, next) {
        const struct alert_found found = {.kind = ALERT_REVIEW_OVERDUE,
                                          .object = o->space.text,
                                          .count = o->count,
                                          .command = "skep access review --in",
                                          .options = ""};
        alert_raise(c, now, &found, "%" PRIu64 " %s not confirmed within " REVIEW_SETTING, o->count,
                    o->count == 1 ? "binding or API token was" : "bindings or API tokens were");
        HASH_DEL(all, o);
        mem_free(o);
    }
}

void access_alerts_raise(struct core *c, struct core_time now)
{
    for (const struct access_namespace *n = c->catalog.access.namespaces; n != nullptr;
         n = n->hh.next) {
        if (access_opened_recently(n, core_wall_ms(c, now))) {
            const struct alert_found found = {.kind = ALERT_PRIVATE_OPENED,
                                              .object = n->name,
                                              .command = "skep audit list --in",
                                              .options = " --since 168h"};
            alert_raise(c, now, &found, "an outsider opened the private namespace: %s", n->opened);
        }
    }
    reviews_raise(c, now);
}

static bool owns(const struct access_user *u, const struct access_namespace *n, uint64_t now_ms)
{
    struct access_scope space = {.text = ""};
    memcpy(space.text, n->name, sizeof n->name);
    return (access_rights_within(u, &space, now_ms) & MAY(ACCESS_GRANT)) != 0;
}

void access_alerts_tell(struct core *c, struct peer *p, const struct access_user *u,
                        uint64_t now_ms)
{
    if (u == nullptr || !p->notices || (p->told & TOLD_OPENINGS) != 0) {
        return;
    }
    p->told |= TOLD_OPENINGS;
    unsigned told = 0;
    for (const struct access_namespace *n = c->catalog.access.namespaces;
         n != nullptr && told < OPENINGS_TOLD_MAX; n = n->hh.next) {
        if (access_opened_recently(n, now_ms) && owns(u, n, now_ms)) {
            char date[DATE_STRING_BYTES], text[ERRMSG_BYTES_MAX];
            date_format(n->opened_ms, date);
            (void)snprintf(text, sizeof text,
                           "private namespace %s was opened at %s: %s; see skep audit list --in %s "
                           "--since 168h",
                           n->name, date, n->opened, n->name);
            c->env.send(c->env.data, p->handle,
                        &(struct message){.type = MESSAGE_NOTICE, .notice = {.text = text}});
            told++;
        }
    }
}
