#include "agent/instance/ended_log_shares.h"

#include "agent/instance/ended_log.h"
#include "common/mem.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct ranked_log {
    const char *name;
    struct name space;
    size_t rank; /* how many newer logs its namespace has */
};

/* IDs sort by time, so both orders have the newest log first among equals. */
static int by_namespace(const void *a, const void *b)
{
    const struct ranked_log *x = a, *y = b;
    int order = strcmp(x->space.text, y->space.text);
    return order != 0 ? order : strcmp(y->name, x->name);
}

static int by_rank(const void *a, const void *b)
{
    const struct ranked_log *x = a, *y = b;
    return x->rank != y->rank ? (x->rank < y->rank ? -1 : 1) : strcmp(y->name, x->name);
}

/* Every namespace's newest log stays first, then every namespace's second newest, and so on. */
void ended_log_shares_enforce(const char *folder, struct dirent *const *names, size_t count)
{
    char path[PATH_MAX + NAME_MAX + 2];
    struct ranked_log *logs =
        count > ENDED_LOGS_NAMESPACE_MAX ? mem_zalloc(count, sizeof *logs) : NULL;
    if (logs == NULL) {
        return;
    }
    for (size_t k = 0; k < count; k++) {
        logs[k].name = names[k]->d_name;
        (void)snprintf(path, sizeof path, "%s/%s", folder, logs[k].name);
        const struct name function = ended_log_function(path);
        qname_namespace(function.text, &logs[k].space);
    }
    qsort(logs, count, sizeof logs[0], by_namespace);
    for (size_t k = 1; k < count; k++) {
        bool same = strcmp(logs[k].space.text, logs[k - 1].space.text) == 0;
        logs[k].rank = same ? logs[k - 1].rank + 1 : 0;
    }
    qsort(logs, count, sizeof logs[0], by_rank);
    for (size_t k = 0; k < count; k++) {
        if (k >= ENDED_LOGS_TOTAL_MAX || logs[k].rank >= ENDED_LOGS_NAMESPACE_MAX) {
            (void)snprintf(path, sizeof path, "%s/%s", folder, logs[k].name);
            (void)ended_log_remove(path);
        }
    }
    mem_free(logs);
}
