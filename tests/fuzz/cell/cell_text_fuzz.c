/* The small texts: cell.pid, a stat line, a mount table, a flat keyed file, a path of a cell; and
 * what the sentry reads of a thread, the code before a system call among it. */
#include "agent/cell/common/cell_client.h"
#include "agent/cell/common/cell_usage.h"
#include "agent/cell/common/cgroup.h"
#include "agent/cell/filter/arch.h"
#include "agent/cell/sentry/calls.h"
#include "agent/cell/sentry/made.h"
#include "agent/cell/sentry/restart_x86_64.h"
#include "common/check.h"
#include "common/mem.h"
#include "common/process_stat.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void thread_read(const char *text)
{
    struct guest_facts facts = {};
    uint64_t stack = 0;
    CHECK(guest_facts_parse(text, &facts) != 0 || facts.process >= 0);
    CHECK(guest_stack_parse(text, &stack) == 0 || stack == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct cgroup_mounts mounts;
    struct errmsg msg = {""};
    struct cell_pid pid = {};
    uint64_t value = 0;
    if (status_is_ok(cell_pid_decode(bytes_of(data, size), &pid, &msg))) {
        CHECK(pid.pid > 0);
    }
    char *text = mem_must(mem_alloc(size + 1));
    if (size > 0) {
        memcpy(text, data, size);
    }
    text[size] = '\0';
    bool parsed = status_is_ok(process_start_time_parse(text, &value));
    bool found = cell_usage_find(text, "oom_kill", &value);
    (void)parsed;
    (void)found;
    cgroup_mounts_parse(text, &mounts);
    cgroup_mounts_add_v2(&mounts, text);
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        CHECK(memchr(mounts.of[i].path, '\0', sizeof mounts.of[i].path) != nullptr);
    }
    thread_read(text);
#if ARCH_RESTARTS_CALLS
    CHECK(restart_number(data, size) < 0 || size > 6);
#endif
    mem_free(text);
    return 0;
}
