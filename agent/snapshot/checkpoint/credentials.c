#include "agent/snapshot/checkpoint/credentials.h"

#include "agent/snapshot/checkpoint/proc.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Reads the next number of a line. */
static bool number_next(const char **at, uint64_t *value)
{
    const char *start = *at != nullptr ? *at + strspn(*at, " \t") : "";
    if (!isdigit((unsigned char)*start)) {
        return false;
    }
    *value = strtoull(start, nullptr, 10);
    *at = start + strspn(start, "0123456789");
    return true;
}

/* The real, effective, saved and filesystem IDs. */
static bool ids_are(const char *line, uint64_t expected)
{
    int count = 0;
    for (uint64_t id = 0; number_next(&line, &id) && id == expected;) {
        count++;
    }
    return count == 4;
}

/* Whether `whole` has each group of `part`. The IDs say how each list stands for the host's. */
static bool is_subset(const char *part, struct host_ids part_ids, const char *whole,
                      struct host_ids whole_ids)
{
    for (uint64_t id = 0, other = 0; number_next(&part, &id);) {
        bool found = false;
        for (const char *at = whole; !found && number_next(&at, &other);) {
            found = host_ids_group(part_ids, (uint32_t)id) ==
                    host_ids_group(whole_ids, (uint32_t)other);
        }
        if (!found) {
            return false;
        }
    }
    return true;
}

static uint64_t set_of(const char *status, const char *key)
{
    const char *at = proc_find(status, key);
    return at != nullptr ? strtoull(at, nullptr, 16) : UINT64_MAX;
}

const char *credentials_changed(const char *status, const char *identity, struct host_ids ids)
{
    const struct host_ids host = {};
    uint64_t user = 0, group = 0;
    if (!number_next(&identity, &user) ||
        !ids_are(proc_find(status, "Uid"), host_ids_user(ids, (uint32_t)user))) {
        return "user";
    }
    const char *groups = proc_find(status, "Groups");
    if (!number_next(&identity, &group) ||
        !ids_are(proc_find(status, "Gid"), host_ids_group(ids, (uint32_t)group)) ||
        !is_subset(groups, host, identity, ids) || !is_subset(identity, ids, groups, host)) {
        return "groups";
    }
    /* User 0 starts with the bounding set, which lacks the capability to change that set. */
    const uint64_t held = user == 0 ? set_of(status, "CapBnd") : 0;
    const bool same = set_of(status, "CapPrm") == held && set_of(status, "CapEff") == held &&
                      set_of(status, "CapInh") == 0;
    return same ? nullptr : "capabilities";
}

static struct status threads_check(const struct tree_process *p, const char *identity,
                                   struct host_ids ids, struct buffer *text, struct errmsg *msg)
{
    for (size_t i = 0; i < p->frozen.count; i++) {
        char name[64];
        (void)snprintf(name, sizeof name, "task/%d/status", (int)p->frozen.threads[i].tid);
        TRY(proc_read(p->pid, name, text, msg));
        const char *what = credentials_changed((const char *)text->data, identity, ids);
        if (what != nullptr) {
            return status_fail(msg, STATUS_UNSUPPORTED,
                               "a thread that has changed its %s; set USER in the image, or make "
                               "the change in after_restore",
                               what);
        }
    }
    return status_ok();
}

struct status credentials_check(const struct tree *t, const char *identity, struct host_ids ids,
                                struct errmsg *msg)
{
    struct buffer text = {};
    struct status s = status_ok();
    for (const struct tree_process *p = t->items; p < t->items + t->count && status_is_ok(s); p++) {
        s = tree_blame(p, threads_check(p, identity, ids, &text, msg), msg);
    }
    buffer_close(&text);
    return s;
}
