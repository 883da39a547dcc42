/* What the steps of a restore share. catalog_restore.c merges the data, and restore_access.c the
 * certificates and access.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_RESTORE_RESTORE_MERGE_H
#define SCHEDULER_STATE_RESTORE_RESTORE_MERGE_H

#include "common/mem.h"
#include "scheduler/state/catalog_restore.h"

#include <string.h>

struct merge {
    const struct command *cmd;
    enum restore_kind kind;
    const char *actor;
    bool with_access;   /* the backup's users, bindings and API tokens replace the cluster's */
    bool reissued;      /* the actor's other certificates are revoked */
    unsigned namesakes; /* how many users the restore suspends */
    unsigned intruders; /* how many members it revokes, because a revoked user admitted them */
    /* Each side as lists, and as a catalog for lookups. */
    struct state own, backup, out;
    const struct catalog *cluster;
    struct catalog saved, next;
    struct arena arena;
};

/* These macros work on the lists of a struct merge *m. */
#define LIST_KEEP(list) (m->out.list = m->own.list, m->out.list##_count = m->own.list##_count)
/* Empties a list, and makes it large enough for the rows of both sides. */
#define LIST_BEGIN(list)                                                                           \
    (m->out.list##_count = 0,                                                                      \
     m->out.list = mem_must(arena_zalloc(&m->arena, m->own.list##_count + m->backup.list##_count,  \
                                         sizeof *m->out.list)))
#define LIST_ADD(list, row) (m->out.list[m->out.list##_count++] = (row))
/* Adds the rows of a side for which the condition on `row` holds. */
#define LIST_ADD_IF(list, side, condition)                                                         \
    for (size_t at = 0; at < m->side.list##_count; at++) {                                         \
        const __typeof__(*m->out.list) *row = &m->side.list[at];                                   \
        if (condition) {                                                                           \
            LIST_ADD(list, *row);                                                                  \
        }                                                                                          \
    }

/* Returns a copy of one array followed by another. */
static inline void *joined(struct merge *m, size_t size, const void *first, size_t first_count,
                           const void *second, size_t second_count)
{
    char *all = mem_must(arena_zalloc(&m->arena, first_count + second_count, size));
    if (first_count > 0) {
        memcpy(all, first, first_count * size);
    }
    if (second_count > 0) {
        memcpy(all + first_count * size, second, second_count * size);
    }
    return all;
}

/* Chooses the certificates, revocations, roles and access rules of m->out. */
void restore_access_edit(struct merge *m);
/* Applies each side's revocations to the other side's rights in m->next, and writes the warning
 * for the actor. CONFLICT, LIMIT. */
struct status restore_access_add(struct merge *m, struct errmsg *msg);

#endif
