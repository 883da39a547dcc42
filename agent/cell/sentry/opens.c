/* Opens for reading with O_NONBLOCK, and all of openat2, whose flags the filter cannot see. Such an
 * open would fail on a lease of live_files.h, so the sentry wakes that file first. Of `grep -r`,
 * the filter sends only the opens of directories, and each of them wakes all files.
 *
 * The kernel then does the call as if it were native. The path is only a hint: a process that
 * changes it meanwhile gains nothing. */
#include "agent/cell/sentry/calls.h"

#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/syscall.h>

/* An open through /proc/self/fd/N may mean any file. */
static bool may_name(const char *name, size_t file)
{
    const bool is_descriptor = name[strspn(name, "0123456789")] == '\0';
    return is_descriptor || strcmp(name, made_name(file)) == 0;
}

struct answer call_open(struct sentry *s, const struct sentry_call *c)
{
    if (c->number == SYS_openat && (c->a[2] & O_DIRECTORY) != 0) {
        live_files_wake_for_search(&s->live, &s->made);
        return answer_go_on();
    }
    char path[PATH_MAX];
    const bool has_directory = c->number == SYS_openat || c->number == SYS_openat2;
    const uint64_t address = c->a[has_directory ? 1 : 0];
    if (guest_read_text(&c->guest, address, path, sizeof path) != 0) {
        return answer_go_on();
    }
    const char *name = basename(path);
    for (size_t i = 0; name[0] != '\0' && i < MADE_FILES; i++) {
        if (may_name(name, i)) {
            live_files_wake(&s->live, &s->made, i);
        }
    }
    return answer_go_on();
}
