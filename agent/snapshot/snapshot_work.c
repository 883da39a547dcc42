#include "agent/snapshot/snapshot_work.h"

#include "agent/snapshot/format/state.h"
#include "agent/snapshot/format/touched.h"
#include "agent/snapshot/store/node.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

/* A sealed file in memory with that content. */
static struct status state_file(struct bytes state, int *out, struct errmsg *msg)
{
    AUTO_CLOSE int fd = memfd_create("skep-state", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (fd < 0 || !file_write(fd, state) ||
        fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE | F_SEAL_SEAL) != 0) {
        return status_fail(msg, status_from_errno(errno), "create a memory file: %s",
                           strerror(errno));
    }
    *out = fd_steal(&fd);
    return status_ok();
}

/* Until state_unmap. */
static struct status state_map(struct snapshot_work *w, struct bytes *out)
{
    struct stat st;
    if (fstat(w->files.state_fd, &st) != 0 || st.st_size <= 0) {
        return status_fail(&w->msg, STATUS_IO, "the state's file: %s", strerror(errno));
    }
    void *state = mmap(nullptr, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, w->files.state_fd, 0);
    if (state == MAP_FAILED) {
        return status_fail(&w->msg, STATUS_NOMEM, "map the state: %s", strerror(errno));
    }
    *out = bytes_of(state, (size_t)st.st_size);
    return status_ok();
}

static void state_unmap(struct bytes state)
{
    (void)munmap((void *)(uintptr_t)state.data, state.size);
}

static struct status work_put(struct snapshot_work *w)
{
    struct bytes state;
    struct snapshot_key node = w->key;
    TRY(snapshot_node_look(w->runners, w->root, &node, &w->msg));
    if (snapshot_key_outdated(&w->key, &node, "", &w->msg)) {
        return status_of(STATUS_CONFLICT);
    }
    TRY(state_map(w, &state));
    const struct snapshot_made made = {
        .key = &w->key,
        .facts = &w->facts,
        .state = state,
        .memory_fd = w->files.memory_fd,
    };
    struct status s = snapshot_store_put(w->store, &made, w->cancel, &w->name, &w->msg);
    state_unmap(state);
    return s;
}

/* A state that says so much more. */
static struct status ranges_set(struct bytes state, const struct snapshot_range *ranges,
                                size_t count, int *out, struct errmsg *msg)
{
    struct buffer more = {};
    struct status s = snapshot_state_set_ranges(state, ranges, count, &more, msg);
    if (status_is_ok(s)) {
        s = state_file(bytes_of(more.data, more.size), out, msg);
    }
    buffer_close(&more);
    return s;
}

/* Reads which pages were written to, makes a state of that, and notes it on the disk too. */
static struct status work_touched(struct snapshot_work *w)
{
    AUTO_CLOSE int pagemap = w->pagemap;
    struct bytes state;
    struct buffer rows = {};
    int changed = -1;
    TRY(state_map(w, &state));
    struct status s = snapshot_touched_read(pagemap, state, &rows);
    size_t count = rows.size / sizeof(struct snapshot_range);
    const struct snapshot_range *ranges = (const void *)rows.data;
    if (status_is_ok(s)) {
        s = ranges_set(state, ranges, count, &changed, &w->msg);
    }
    if (status_is_ok(s)) {
        cleanup_close(&w->files.state_fd);
        w->files.state_fd = changed;
        /* Without it on the disk they are read again after a restart. */
        (void)(w->store != nullptr && !digest_is_zero(&w->name) &&
               !status_is_ok(
                   snapshot_store_set_ranges(w->store, &w->name, ranges, count, &w->msg)));
    }
    buffer_close(&rows);
    state_unmap(state);
    return s;
}

static struct status work_get(struct snapshot_work *w)
{
    struct snapshot_content content = SNAPSHOT_CONTENT_NONE;
    TRY(snapshot_store_get(w->store, &w->name, w->cancel, &content, &w->msg));
    struct bytes state = bytes_of(content.state.data, content.state.size);
    /* It may have been made on another node. */
    struct status s = snapshot_key_restores(&w->key, state, &w->msg);
    if (status_is_ok(s) && snapshot_key_is_gvisors(&w->key)) {
        s = state_file(state, &w->files.state_fd, &w->msg);
        w->touched = true;
    } else if (status_is_ok(s)) {
        s = content.ranges_count == 0 ? state_file(state, &w->files.state_fd, &w->msg)
                                      : ranges_set(state, content.ranges, content.ranges_count,
                                                   &w->files.state_fd, &w->msg);
        w->touched = content.ranges_count > 0 || snapshot_state_summary(state).ranges > 0;
    }
    if (status_is_ok(s)) {
        w->files.memory_fd = fd_steal(&content.memory_fd);
    }
    snapshot_content_close(&content);
    return s;
}

void snapshot_work_run(struct snapshot_work *w)
{
    switch (w->kind) {
    case WORK_PUT:
        w->status = work_put(w);
        break;
    case WORK_GET:
        w->status = work_get(w);
        break;
    case WORK_QUARANTINE:
        w->status = snapshot_store_quarantine(w->store, &w->name, w->reason, &w->msg);
        break;
    case WORK_DELETE:
        w->status = snapshot_store_delete(w->store, &w->name, &w->msg);
        break;
    case WORK_TOUCHED:
        w->status = work_touched(w);
        break;
    case WORK_VERIFY:
        w->status = snapshot_store_verify(w->store, &w->name, w->cancel, &w->msg);
        break;
    }
}
