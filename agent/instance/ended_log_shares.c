#include "agent/instance/ended_log_shares.h"

#include "agent/instance/ended_log.h"
#include "common/mem.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PATH_BYTES = PATH_MAX + NAME_MAX + 2 };

struct ranked_log {
    const char *name;
    struct name function, space;
    uint64_t ended_ms, bytes;
    uint64_t ahead_bytes; /* of the logs in its function, then its namespace, that stay longer */
    bool evicted;
};

static int newest_first(const struct ranked_log *x, const struct ranked_log *y)
{
    return x->ended_ms != y->ended_ms ? (x->ended_ms > y->ended_ms ? -1 : 1)
                                      : strcmp(y->name, x->name);
}

static int by_function(const void *a, const void *b)
{
    const struct ranked_log *x = a, *y = b;
    const int order = strcmp(x->function.text, y->function.text);
    return order != 0 ? order : newest_first(x, y);
}

static int by_rank(const void *a, const void *b)
{
    const struct ranked_log *x = a, *y = b;
    return x->ahead_bytes != y->ahead_bytes ? (x->ahead_bytes < y->ahead_bytes ? -1 : 1)
                                            : newest_first(x, y);
}

static int by_namespace(const void *a, const void *b)
{
    const struct ranked_log *x = a, *y = b;
    const int order = strcmp(x->space.text, y->space.text);
    return order != 0 ? order : by_rank(x, y);
}

static void victims_choose(struct ranked_log *logs, size_t count)
{
    qsort(logs, count, sizeof logs[0], by_function);
    for (size_t k = 1, newer = 0; k < count; k++) {
        const bool same = strcmp(logs[k].function.text, logs[k - 1].function.text) == 0;
        newer = same ? newer + 1 : 0;
        logs[k].evicted = newer >= ENDED_LOGS_FUNCTION_MAX;
        logs[k].bytes = logs[k].evicted ? 0 : logs[k].bytes;
        logs[k].ahead_bytes = same ? logs[k - 1].ahead_bytes + logs[k - 1].bytes : 0;
    }
    qsort(logs, count, sizeof logs[0], by_namespace);
    for (size_t k = 1; k < count; k++) {
        const bool same = strcmp(logs[k].space.text, logs[k - 1].space.text) == 0;
        logs[k].ahead_bytes = same ? logs[k - 1].ahead_bytes + logs[k - 1].bytes : 0;
    }
    qsort(logs, count, sizeof logs[0], by_rank);
    uint64_t total_bytes = 0;
    for (struct ranked_log *l = logs; l < logs + count; l++) {
        const bool over_share = l->ahead_bytes + l->bytes > ENDED_LOGS_NAMESPACE_BYTES_MAX;
        total_bytes += over_share ? 0 : l->bytes;
        l->evicted = l->evicted || over_share || total_bytes > ENDED_LOGS_TOTAL_BYTES_MAX;
    }
}

static const char *path_of(const char *folder, const struct ranked_log *l, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/%s", folder, l->name);
    return out;
}

void ended_log_shares_enforce(const char *folder, struct dirent *const *names, size_t count)
{
    char path[PATH_BYTES];
    struct ranked_log *logs = count > 0 ? mem_zalloc(count, sizeof *logs) : nullptr;
    if (logs == nullptr) {
        return;
    }
    for (size_t k = 0; k < count; k++) {
        struct ranked_log *l = &logs[k];
        l->name = names[k]->d_name;
        const uint64_t bytes = ended_log_bytes(path_of(folder, l, path));
        l->bytes = bytes > ENDED_LOG_BYTES_MIN ? bytes : ENDED_LOG_BYTES_MIN;
        l->ended_ms = ended_log_time_ms(path);
        l->function = ended_log_function(path);
        qname_namespace(l->function.text, &l->space);
    }
    victims_choose(logs, count);
    qsort(logs, count, sizeof logs[0], by_function);
    for (size_t k = 0; k < count; k++) {
        if (logs[k].evicted) {
            (void)ended_log_remove(path_of(folder, &logs[k], path));
        } else if (k + 1 < count && logs[k + 1].evicted &&
                   strcmp(logs[k].function.text, logs[k + 1].function.text) == 0) {
            ended_log_mark_gap(path_of(folder, &logs[k], path));
        }
    }
    mem_free(logs);
}
