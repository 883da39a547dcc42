/* Children. Nobody here may choose a number for a new process (clone3(2), set_tid), but numbers are
 * given in order. So all processes of the tree take turns: whoever has to make the thread or child
 * with the next number does so, and those that nobody has are used up (restore_skip_numbers).
 *
 *     process 1 has its memory and descriptors
 *         -> makes its threads, and forks its children, each in its turn
 *         -> a child becomes what it was, and does the same with its own
 *     all have arrived -> groups are led again -> all are in their groups
 *     all threads of all processes are restored -> all go on */
#include "agent/snapshot/restore/restore.h"
#include "agent/snapshot/restore/sys.h"

#include <asm/errno.h>
#include <asm/mman.h>
#include <asm/signal.h>
#include <linux/futex.h>
#include <linux/mman.h>
#include <linux/prctl.h>
#include <linux/sched.h>
#include <linux/wait.h>

enum { WAIT_SECONDS = 1, WAITS_MAX = 60 };
/* What wait(2) tells: a signal's number, or a code above it. */
enum { STATUS_SIGNAL = 0x7f, STATUS_CODE_SHIFT = 8 };

/* ---- Waiting for each other ---- */

void restore_give_up(struct restore_tree *t)
{
    __atomic_store_n(&t->failed, 1, __ATOMIC_RELEASE);
    (void)sys3(__NR_futex, address_of(&t->last), FUTEX_WAKE, INT32_MAX);
    (void)sys3(__NR_futex, address_of(&t->arrivals), FUTEX_WAKE, INT32_MAX);
    (void)sys3(__NR_futex, address_of(&t->complete), FUTEX_WAKE, INT32_MAX);
}

/* Until the counter has reached `wanted`. */
static void await(struct restore_tree *t, uint32_t *counter, uint32_t wanted)
{
    for (int waits = 0;;) {
        uint32_t now = __atomic_load_n(counter, __ATOMIC_ACQUIRE);
        if (now >= wanted) {
            return;
        }
        if (__atomic_load_n(&t->failed, __ATOMIC_ACQUIRE) != 0 || waits == WAITS_MAX) {
            restore_fail(RESTORE_EXIT_THREADS, "another process was not restored", (long)wanted);
        }
        const uint64_t patience[2] = {WAIT_SECONDS, 0};
        long result = sys4(__NR_futex, address_of(counter), FUTEX_WAIT, now, address_of(patience));
        waits += result == -ETIMEDOUT ? 1 : 0;
    }
}

static void advance(uint32_t *counter, uint32_t to)
{
    __atomic_store_n(counter, to, __ATOMIC_RELEASE);
    (void)sys3(__NR_futex, address_of(counter), FUTEX_WAKE, INT32_MAX);
}

/* Counts this process, and wakes those who wait if the counter has reached `wanted`. */
static void arrive(uint32_t *counter, uint32_t wanted)
{
    if (__atomic_add_fetch(counter, 1, __ATOMIC_ACQ_REL) == wanted) {
        (void)sys3(__NR_futex, address_of(counter), FUTEX_WAKE, INT32_MAX);
    }
}

/* Returns when all processes have come here for the n-th time. */
static void meet(const struct restore *r, uint32_t n)
{
    const uint32_t wanted = r->first->processes * n;
    arrive(&r->tree->arrivals, wanted);
    await(r->tree, &r->tree->arrivals, wanted);
}

void restore_await_processes(const struct restore *r)
{
    arrive(&r->tree->complete, r->first->processes);
    await(r->tree, &r->tree->complete, r->first->processes);
}

/* ---- Groups ---- */

void restore_lead(const struct restore *r)
{
    const struct snapshot_header *h = r->header;
    if (h->group == h->pid && h->session != h->pid) {
        (void)restore_must(sys2(__NR_setpgid, 0, 0), RESTORE_EXIT_PROCESS, "lead a group");
    }
}

/* Who was born before his parent changed groups is in the old one: so groups come last. */
static void find_groups(const struct restore *r)
{
    const struct snapshot_header *h = r->header;
    meet(r, 1);
    restore_lead(r);
    meet(r, 2);
    if (h->group != h->pid && h->group != 0) {
        (void)restore_must(sys2(__NR_setpgid, 0, h->group), RESTORE_EXIT_PROCESS, "join a group");
    }
    meet(r, 3);
}

/* ---- Processes that have ended ---- */

static void set_plain_action(uint32_t signal, uint64_t handler)
{
    const struct snapshot_action action = {.handler = handler};
    (void)restore_must(sys4(__NR_rt_sigaction, signal, address_of(&action), 0, sizeof(uint64_t)),
                       RESTORE_EXIT_PROCESS, "rt_sigaction");
}

/* Ends again as it did. */
__attribute__((noreturn)) static void end_again(const struct restore *r)
{
    uint32_t status = r->header->exit_status;
    uint32_t signal = status & STATUS_SIGNAL;
    const uint64_t none = 0;
    restore_drop_capability(); /* It has its parent's signal handlers, and unblocks signals. */
    find_groups(r);
    arrive(&r->tree->arrivals, r->first->processes * 4);
    arrive(&r->tree->complete, r->first->processes);
    if (signal != 0) {
        if (signal != SIGKILL) {
            set_plain_action(signal, 0);
        }
        (void)sys4(__NR_rt_sigprocmask, SIG_SETMASK, address_of(&none), 0, sizeof none);
        (void)sys2(__NR_kill, r->header->pid, signal);
    }
    for (;;) {
        (void)sys1(__NR_exit_group, status >> STATUS_CODE_SHIFT);
    }
}

/* This process was told of its children's end then, and is not told again. */
static void await_ended(const struct restore *r)
{
    for (const struct snapshot_header *h = r->first; h < r->end; h = restore_next_part(h)) {
        if (h->parent == r->header->pid && (h->flags & SNAPSHOT_ENDED) != 0) {
            (void)restore_must(
                sys6(__NR_waitid, P_PID, h->pid, 0, WEXITED | WNOWAIT | __WALL, 0, 0),
                RESTORE_EXIT_PROCESS, "wait for a process");
        }
    }
    set_plain_action(SIGCHLD, 1); /* Ignored: what is pending goes. */
    restore_action(r, SIGCHLD);
}

/* ---- Turns ---- */

/* A thread or process to be made. */
struct restore_task {
    uint32_t number;                       /* 0: there is none */
    const struct snapshot_header *process; /* its own, or that it is a thread of */
    uint32_t thread;                       /* 0: the process itself */
};

/* The one with the next higher number than this, whoever makes it. */
static struct restore_task next_task(const struct restore *r, uint32_t above)
{
    struct restore_task found = {};
    for (const struct snapshot_header *h = r->first; h < r->end; h = restore_next_part(h)) {
        const struct restore part = {.header = h};
        const struct snapshot_thread *t = restore_rows(&part, SNAPSHOT_THREADS);
        uint32_t count = restore_count(&part, SNAPSHOT_THREADS);
        if (count == 0 && h->pid > above && (found.number == 0 || h->pid < found.number)) {
            found = (struct restore_task){.number = h->pid, .process = h};
        }
        for (uint32_t i = 0; i < count; i++) {
            if (t[i].tid > above) {
                if (found.number == 0 || t[i].tid < found.number) {
                    found = (struct restore_task){.number = t[i].tid, .process = h, .thread = i};
                }
                break; /* They are in order. */
            }
        }
    }
    return found;
}

/* fork(2); does not return in the child. */
static long start_child(struct restore *r, const struct snapshot_header *child)
{
    long pid = sys6(__NR_clone, child->exit_signal, 0, 0, 0, 0, 0);
    if (pid != 0) {
        return pid;
    }
    const struct snapshot_special *specials = restore_rows(r, SNAPSHOT_SPECIALS);
    r->vdso = restore_count(r, SNAPSHOT_SPECIALS) > 0 ? specials[0].start : 0;
    r->header = child;
    if (child->session == child->pid) {
        (void)restore_must(sys1(__NR_setsid, 0), RESTORE_EXIT_PROCESS, "setsid");
    }
    if ((child->flags & SNAPSHOT_ENDED) != 0) {
        end_again(r);
    }
    restore_process(r);
}

static void take_turn(struct restore *r, uint32_t before, const struct restore_task *task)
{
    await(r->tree, &r->tree->last, before);
    restore_skip_numbers(before + 1, task->number);
    long number = restore_must(task->thread != 0 ? restore_start_thread(r, task->thread)
                                                 : start_child(r, task->process),
                               RESTORE_EXIT_THREADS, "create a thread or process");
    if (number != (long)task->number) {
        restore_fail(RESTORE_EXIT_THREADS, "a thread got a different ID", number);
    }
    advance(&r->tree->last, task->number);
}

/* Only process 1 has none yet; its children have it from their parents. */
static void open_tree(struct restore *r)
{
    (void)restore_must(sys6(__NR_mmap, RESTORE_TREE_AT, r->page_bytes, PROT_READ | PROT_WRITE,
                            MAP_SHARED | MAP_ANONYMOUS | MAP_FIXED, UINT64_MAX, 0),
                       RESTORE_EXIT_MEMORY, "map what processes share");
    r->tree = (void *)(uintptr_t)RESTORE_TREE_AT;
    r->tree->last = r->header->pid;
}

static void set_ties(const struct snapshot_header *h)
{
    if (h->death_signal != 0) {
        (void)restore_must(sys2(__NR_prctl, PR_SET_PDEATHSIG, h->death_signal),
                           RESTORE_EXIT_PROCESS, "PR_SET_PDEATHSIG");
    }
    if (h->is_reaper != 0) {
        (void)restore_must(sys2(__NR_prctl, PR_SET_CHILD_SUBREAPER, 1), RESTORE_EXIT_PROCESS,
                           "PR_SET_CHILD_SUBREAPER");
    }
}

void restore_tree(struct restore *r)
{
    const struct snapshot_header *h = r->header;
    uint32_t before = r->first->pid;
    if (r->tree == nullptr) {
        open_tree(r);
    } else {
        set_ties(h);
    }
    set_plain_action(SIGCHLD, 0); /* One that ignores it would not keep those that have ended. */
    for (struct restore_task t = next_task(r, before); t.number != 0; t = next_task(r, before)) {
        if (t.thread != 0 ? t.process == h : t.process->parent == h->pid) {
            take_turn(r, before, &t);
        }
        before = t.number;
    }
    find_groups(r);
    if (h == r->first) {
        restore_seals(r);
    }
    await_ended(r);
    meet(r, 4);
}
