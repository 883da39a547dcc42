/* skep-checkpoint PID STATE_FD MEMORY_FD [MIB [ROOT] [VOLUME...]]
 *
 * Writes what process PID (process 1 of a cell) and its children are to two empty files that the
 * caller has opened, and lets them go on. One line on standard output says why not. MIB: how much
 * the second may hold. VOLUME: the mount point of a volume in the cell; of a cache, with "cache:"
 * before it; of a layer or an image, with "immutable:". "watched:" directly before the mount point
 * needs a cell that notes its lookups. ROOT: "writable:USER GROUP GROUPS...",
 * for a cell with a writable root. */
#include "agent/snapshot/checkpoint/credentials.h"
#include "agent/snapshot/checkpoint/descriptors.h"
#include "agent/snapshot/checkpoint/process.h"
#include "agent/snapshot/checkpoint/system_v.h"
#include "common/file.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>

enum { MIB_DEFAULT = 32 << 10 };
enum { EXIT_WRITTEN = 0, EXIT_REFUSED = 1, EXIT_USAGE = 2, EXIT_FAILED = 3 };

static struct status write_state(const struct tree *t, int fd, struct errmsg *msg)
{
    struct buffer state = {};
    struct status s = status_ok();
    for (size_t i = 0; i < t->count && status_is_ok(s); i++) {
        s = snapshot_draft_encode(&t->items[i].draft, &state, msg);
    }
    if (status_is_ok(s)) {
        s = status_prefix(msg, snapshot_state_check(bytes_of(state.data, state.size), msg),
                          "the checkpoint's own state");
    }
    if (status_is_ok(s) && !file_write(fd, bytes_of(state.data, state.size))) {
        s = status_fail(msg, status_from_errno(errno), "write the state");
    }
    buffer_close(&state);
    return s;
}

/* What takes system calls in the process's name. */
static struct status ask_process(struct tree_process *p, struct errmsg *msg)
{
    uint64_t call_at = 0;
    TRY(maps_find_call(&p->maps, &p->frozen, &call_at, msg));
    TRY(frozen_borrow(&p->frozen, call_at, msg));
    TRY(process_write(&p->frozen, &p->draft, msg));
    return frozen_return(&p->frozen, msg);
}

static struct status look_at(struct tree_process *p, struct errmsg *msg)
{
    TRY(process_refuse(&p->frozen, msg));
    TRY(maps_open(&p->maps, p->pid, msg));
    return ask_process(p, msg);
}

static struct status write_all(struct tree *t, struct descriptors *d, struct memory *memory,
                               char *const *volumes, struct errmsg *msg)
{
    const size_t prefix = strlen(SNAPSHOT_WRITABLE_PREFIX);
    const bool writable =
        volumes != nullptr && strncmp(*volumes, SNAPSHOT_WRITABLE_PREFIX, prefix) == 0;
    struct host_ids ids = {};
    TRY(writable ? root_files_ids(t->items[0].pid, &ids, msg) : status_ok());
    TRY(writable ? credentials_check(t, *volumes + prefix, ids, msg) : status_ok());
    TRY(system_v_refuse(t->items[0].pid, msg));
    for (size_t i = 0; i < t->count; i++) {
        struct tree_process *p = &t->items[i];
        TRY(tree_has_ended(p) ? status_ok() : tree_blame(p, look_at(p, msg), msg));
    }
    TRY(descriptors_open(d, t, memory, msg));
    d->volumes = writable ? volumes + 1 : volumes;
    TRY(writable ? root_files_write(d, ids, msg) : status_ok());
    TRY(descriptors_share(d, msg));
    TRY(volumes_map(d, msg));
    TRY(used_files_expect(d, ids, msg));
    for (size_t i = 0; i < t->count; i++) {
        struct tree_process *p = &t->items[i];
        TRY(tree_has_ended(p)
                ? status_ok()
                : tree_blame(p, maps_write(&p->maps, &p->frozen, &p->draft, memory, msg), msg));
    }
    TRY(descriptors_write(d, msg));
    TRY(memory_finish(memory, msg));
    for (size_t i = 0; i < t->count; i++) {
        t->items[i].draft.header.memory_bytes = memory->used;
        t->items[i].draft.header.processes = (uint32_t)t->count;
    }
    return status_ok();
}

static struct status checkpoint(pid_t pid, int state_fd, int memory_fd, uint64_t bytes_max,
                                char *const *volumes, struct errmsg *msg)
{
    TRY(maps_refuse_address_space(getauxval(AT_RANDOM), msg));
    struct tree tree;
    struct memory memory = {};
    struct descriptors descriptors = {.diag_fd = -1};
    struct status s = tree_open(&tree, pid, msg);
    if (status_is_ok(s)) {
        s = memory_open(&memory, memory_fd, bytes_max, msg);
    }
    if (status_is_ok(s)) {
        s = write_all(&tree, &descriptors, &memory, volumes, msg);
    }
    tree_release(&tree);
    if (status_is_ok(s)) {
        s = write_state(&tree, state_fd, msg);
    }
    descriptors_close(&descriptors);
    memory_close(&memory);
    tree_close(&tree);
    return s;
}

static bool number(const char *text, long *value)
{
    char *end = nullptr;
    errno = 0;
    *value = strtol(text, &end, 10);
    return errno == 0 && end != text && *end == '\0' && *value >= 0 && *value <= INT32_MAX;
}

int main(int argc, char **argv)
{
    long pid = 0;
    long state_fd = 0;
    long memory_fd = 0;
    long mib = MIB_DEFAULT;
    if (argc < 4 || (argc >= 5 && !number(argv[4], &mib)) || !number(argv[1], &pid) ||
        !number(argv[2], &state_fd) || !number(argv[3], &memory_fd) || pid == 0) {
        (void)fprintf(stderr,
                      "usage: skep-checkpoint PID STATE_FD MEMORY_FD [MIB [ROOT] [VOLUME...]]\n");
        return EXIT_USAGE;
    }
    struct errmsg msg = {""};
    struct status s = checkpoint((pid_t)pid, (int)state_fd, (int)memory_fd, (uint64_t)mib << 20,
                                 argc > 5 ? argv + 5 : nullptr, &msg);
    if (status_is_ok(s)) {
        return EXIT_WRITTEN;
    }
    (void)printf("%s\n", msg.text[0] != '\0' ? msg.text : status_text(s.code));
    return s.code == STATUS_UNSUPPORTED ? EXIT_REFUSED : EXIT_FAILED;
}
