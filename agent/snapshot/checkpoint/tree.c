#include "agent/snapshot/checkpoint/tree.h"

#include "agent/snapshot/checkpoint/proc.h"
#include "common/mem.h"

#include <errno.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <linux/kcmp.h>

enum { ROUNDS_MAX = 64 }; /* looks at the lists of children until nobody is new */

/* Fields of /proc/PID/stat, counted from 1 (proc_pid_stat(5)). */
enum { STAT_STATE = 3, STAT_THREADS = 20, STAT_EXIT_SIGNAL = 38, STAT_EXIT_CODE = 52 };

struct status tree_blame(const struct tree_process *p, struct status s, struct errmsg *msg)
{
    uint32_t number = p->draft.header.pid;
    return status_is_ok(s) || number <= 1
               ? s
               : status_prefix(msg, s, "process %u (%s)", number, p->name);
}

/* ---- Who there is ---- */

static struct tree_process *find(const struct tree *t, pid_t pid)
{
    for (size_t i = 0; i < t->count; i++) {
        if (t->items[i].pid == pid) {
            return &t->items[i];
        }
    }
    return nullptr;
}

/* 'Z' has ended, '\0': there is none any more. */
static char state_of(pid_t pid, uint64_t *threads)
{
    struct buffer text = {};
    struct errmsg ignored;
    char state = '\0';
    if (status_is_ok(proc_read(pid, "stat", &text, &ignored))) {
        const char *at = proc_stat_field((const char *)text.data, STAT_STATE);
        state = at != nullptr ? *at : '\0';
        at = proc_stat_field((const char *)text.data, STAT_THREADS);
        *threads = at != nullptr ? strtoull(at, nullptr, 10) : 0;
    }
    buffer_close(&text);
    return state;
}

static struct status freeze(struct tree_process *p, bool *is_there, struct errmsg *msg)
{
    uint64_t threads = 0;
    char state = state_of(p->pid, &threads);
    *is_there = state != '\0' && state != 'X';
    if (!*is_there || (state == 'Z' && threads <= 1)) {
        return status_ok();
    }
    if (state == 'Z') {
        return status_fail(msg, STATUS_UNSUPPORTED, "a process whose main thread has exited");
    }
    struct status s = frozen_open(&p->frozen, p->pid, msg);
    if (!status_is_ok(s)) {
        frozen_close(&p->frozen);
        state = state_of(p->pid, &threads);
        *is_there = state != '\0' && state != 'X' && state != 'Z';
    }
    /* One that ended under our hands is looked at once more. */
    return *is_there ? s : status_ok();
}

static struct status add(struct tree *t, pid_t pid, struct errmsg *msg)
{
    bool is_there = false;
    if (t->count == SNAPSHOT_PROCESSES_MAX) {
        return status_fail(msg, STATUS_UNSUPPORTED, "more than %d processes",
                           SNAPSHOT_PROCESSES_MAX);
    }
    struct tree_process *grown = mem_grow(t->items, t->count, &t->capacity, sizeof *grown);
    if (grown == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "processes");
    }
    t->items = grown;
    struct tree_process *p = &t->items[t->count];
    *p = (struct tree_process){.pid = pid};
    struct status s = freeze(p, &is_there, msg);
    if (!status_is_ok(s) || !is_there) {
        return t->count == 0 ? s : status_prefix(msg, s, "a child process");
    }
    t->count++;
    return status_ok();
}

static struct status add_children(struct tree *t, size_t parent, bool *more, struct errmsg *msg)
{
    struct buffer text = {};
    struct status s = status_ok();
    for (size_t i = 0; i < t->items[parent].frozen.count && status_is_ok(s); i++) {
        const struct frozen *f = &t->items[parent].frozen;
        char name[64];
        (void)snprintf(name, sizeof name, "task/%d/children", (int)f->threads[i].tid);
        s = proc_read(f->pid, name, &text, msg);
        char *at = status_is_ok(s) ? (char *)text.data : nullptr;
        while (at != nullptr && status_is_ok(s)) {
            char *end = nullptr;
            pid_t child = (pid_t)strtol(at, &end, 10);
            at = end != at ? end : nullptr;
            if (at != nullptr && find(t, child) == nullptr) {
                *more = true;
                s = add(t, child, msg);
            }
        }
    }
    buffer_close(&text);
    return s;
}

/* A process that stands has no more children, but for those of one that ends: they go to a process
 * further up. So those that were found last are asked first, and process 1 last: whoever moves
 * meanwhile is found on the way, and a round in which nobody was new has seen all. */
static struct status freeze_all(struct tree *t, pid_t pid, struct errmsg *msg)
{
    bool more = true;
    TRY(add(t, pid, msg));
    if (t->count == 0 || tree_has_ended(&t->items[0])) {
        return status_fail(msg, STATUS_NOT_FOUND, "no process %d", (int)pid);
    }
    for (int i = 0; i < ROUNDS_MAX && more; i++) {
        more = false;
        for (size_t k = t->count; k > 0; k--) {
            TRY(add_children(t, k - 1, &more, msg));
        }
    }
    return more ? status_fail(msg, STATUS_UNSUPPORTED,
                              "processes are created faster than they can be stopped")
                : status_ok();
}

/* ---- How they belong together ---- */

static struct status read_family(struct tree *t, struct tree_process *p, struct errmsg *msg)
{
    struct snapshot_header *h = &p->draft.header;
    struct buffer text = {};
    struct status s = proc_read(p->pid, "status", &text, msg);
    if (status_is_ok(s)) {
        const char *status = (const char *)text.data;
        const char *name = proc_find(status, "Name");
        const char *parent = proc_find(status, "PPid");
        (void)snprintf(p->name, sizeof p->name, "%.*s",
                       name != nullptr ? (int)strcspn(name, "\n") : 0, name != nullptr ? name : "");
        h->pid = proc_inner(status, "NSpid");
        h->group = proc_inner(status, "NSpgid");
        h->session = proc_inner(status, "NSsid");
        const struct tree_process *above =
            parent != nullptr ? find(t, (pid_t)strtol(parent, nullptr, 10)) : nullptr;
        h->parent = above != nullptr ? above->draft.header.pid : 0;
        s = proc_read(p->pid, "stat", &text, msg);
    }
    if (status_is_ok(s)) {
        const char *signal = proc_stat_field((const char *)text.data, STAT_EXIT_SIGNAL);
        const char *code = proc_stat_field((const char *)text.data, STAT_EXIT_CODE);
        h->exit_signal = signal != nullptr ? (uint32_t)strtoul(signal, nullptr, 10) : 0;
        h->flags = tree_has_ended(p) ? SNAPSHOT_ENDED : 0;
        h->exit_status = tree_has_ended(p) && code != nullptr
                             ? (uint32_t)strtoul(code, nullptr, 10) & UINT16_MAX
                             : 0;
    }
    buffer_close(&text);
    return s;
}

static int by_number(const void *a, const void *b)
{
    uint32_t x = ((const struct tree_process *)a)->draft.header.pid;
    uint32_t y = ((const struct tree_process *)b)->draft.header.pid;
    return x < y ? -1 : x > y;
}

static const struct tree_process *find_number(const struct tree *t, uint32_t number)
{
    for (size_t i = 0; i < t->count; i++) {
        if (t->items[i].draft.header.pid == number) {
            return &t->items[i];
        }
    }
    return nullptr;
}

static struct status refuse_family(const struct tree *t, const struct tree_process *p,
                                   struct errmsg *msg)
{
    const struct snapshot_header *h = &p->draft.header;
    const struct tree_process *parent = find_number(t, h->parent);
    const struct tree_process *leader = find_number(t, h->group);
    uint32_t around = parent != nullptr ? parent->draft.header.session : 0;
    uint32_t highest = tree_has_ended(p) ? h->pid : p->frozen.threads[p->frozen.count - 1].inner;
    const char *what = nullptr;
    if (highest > SNAPSHOT_TID_MAX) {
        return status_fail(msg, STATUS_UNSUPPORTED, "a thread with ID %u, above %d", highest,
                           SNAPSHOT_TID_MAX);
    }
    if (h->parent >= h->pid || (!tree_has_ended(p) && p->frozen.threads[0].tid != p->pid)) {
        what = "a process with a lower PID than its parent or its main thread";
    } else if (h->session != h->pid && h->session != around) {
        what = "a process in a session that its parent is not in";
    } else if (tree_has_ended(p) && h->exit_signal != SIGCHLD) {
        what = "a process whose exit signal is not SIGCHLD";
    } else if (h->group != 0 && (leader == nullptr || leader->draft.header.group != h->group)) {
        what = "a process in a group whose leader is gone";
    }
    return what == nullptr ? status_ok() : status_fail(msg, STATUS_UNSUPPORTED, "%s", what);
}

/* clone(2) can make processes that are as close as threads. */
static struct status refuse_closeness(const struct tree *t, const struct tree_process *p,
                                      struct errmsg *msg)
{
    static const struct {
        int kind;
        const char *name;
    } parts[] = {{KCMP_VM, "memory"}, {KCMP_FILES, "descriptors"}, {KCMP_FS, "working directory"}};
    for (const struct tree_process *o = t->items; o < p && !tree_has_ended(p); o++) {
        for (size_t i = 0; i < countof(parts) && !tree_has_ended(o); i++) {
            if (syscall(SYS_kcmp, o->pid, p->pid, parts[i].kind, 0UL, 0UL) == 0) {
                return status_fail(msg, STATUS_UNSUPPORTED, "the same %s as process %u",
                                   parts[i].name, o->draft.header.pid);
            }
        }
    }
    return status_ok();
}

struct status tree_open(struct tree *t, pid_t pid, struct errmsg *msg)
{
    size_t threads = 0;
    *t = (struct tree){};
    TRY(freeze_all(t, pid, msg));
    /* Parents were found before their children. */
    for (size_t i = 0; i < t->count; i++) {
        TRY(read_family(t, &t->items[i], msg));
        threads += t->items[i].frozen.count;
    }
    if (t->items[0].draft.header.pid != 1) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "process %d, which is not process 1 of a pid namespace", (int)pid);
    }
    if (threads > SNAPSHOT_THREADS_MAX) {
        return status_fail(msg, STATUS_UNSUPPORTED, "more than %d threads", SNAPSHOT_THREADS_MAX);
    }
    qsort(t->items, t->count, sizeof *t->items, by_number);
    for (size_t i = 0; i < t->count; i++) {
        const struct tree_process *p = &t->items[i];
        TRY(tree_blame(p, refuse_family(t, p, msg), msg));
        TRY(tree_blame(p, refuse_closeness(t, p, msg), msg));
    }
    return status_ok();
}

void tree_release(struct tree *t)
{
    for (size_t i = 0; i < t->count; i++) {
        frozen_close(&t->items[i].frozen);
    }
}

void tree_close(struct tree *t)
{
    tree_release(t);
    for (size_t i = 0; i < t->count; i++) {
        maps_close(&t->items[i].maps);
        snapshot_draft_close(&t->items[i].draft);
    }
    mem_free(t->items);
    *t = (struct tree){};
}
