#include "agent/instance/cpu_demand.h"

#include "common/file.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PROCESSES_MAX = 16,
    TEXT_BYTES = 256,
    BUSY_PART = 4, /* A cell that wants a CPU for less than this part of the time sleeps. */
};

struct cpu_demand_processes {
    int pids[PROCESSES_MAX];
    size_t count;
};

/* Reads a file of the main thread. The text is empty if that fails. */
static void text_read(const char *proc, int pid, const char *name, char text[TEXT_BYTES])
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%d/task/%d/%s", proc, pid, pid, name);
    (void)file_read_text(AT_FDCWD, path, 0, text, TEXT_BYTES);
}

static void process_add(struct cpu_demand_processes *p, long pid)
{
    for (size_t k = 0; k < p->count; k++) {
        if (p->pids[k] == pid) {
            return;
        }
    }
    if (pid > 0 && pid <= INT_MAX && p->count < PROCESSES_MAX) {
        p->pids[p->count++] = (int)pid;
    }
}

static void children_add(struct cpu_demand_processes *p, const char *proc, int pid)
{
    char text[TEXT_BYTES], *end;
    text_read(proc, pid, "children", text);
    for (const char *at = text;; at = end) {
        const long child = strtol(at, &end, 10);
        if (end == at || *end != ' ') {
            return;
        }
        process_add(p, child);
    }
}

/* schedstat counts a wait for a CPU only when it ends. So on an overloaded machine, only the state
 * tells a process that is starved from one that sleeps. */
static bool demand_add(struct cpu_demand *d, const char *proc, int pid)
{
    char text[TEXT_BYTES];
    uint64_t ran_ns, waited_ns;
    text_read(proc, pid, "schedstat", text);
    if (sscanf(text, "%" SCNu64 " %" SCNu64, &ran_ns, &waited_ns) != 2) {
        return false;
    }
    d->wanted_us += (ran_ns + waited_ns) / 1000;
    text_read(proc, pid, "stat", text);
    const char *name_end = strrchr(text, ')');
    d->runnable = d->runnable || (name_end != nullptr && strncmp(name_end, ") R", 3) == 0);
    return true;
}

bool cpu_demand_read(const char *proc, int supervisor, int runner, struct cpu_demand *out)
{
    struct cpu_demand_processes p = {.pids = {runner}, .count = 1};
    process_add(&p, supervisor);
    *out = (struct cpu_demand){};
    for (size_t k = 0; k < p.count; k++) {
        if (!demand_add(out, proc, p.pids[k]) && p.pids[k] == runner) {
            return false;
        }
        children_add(&p, proc, p.pids[k]);
    }
    return true;
}

/* The sum falls when a process ends, which is no sleep. */
bool cpu_demand_is_asleep(struct cpu_demand before, struct cpu_demand now, uint64_t past_us)
{
    return !now.runnable && now.wanted_us >= before.wanted_us &&
           now.wanted_us - before.wanted_us < past_us / BUSY_PART;
}
