#include "agent/save/save_source.h"

#include "agent/instance/instance.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "proto/saves.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/statvfs.h>

static_assert((int)SAVE_STACK_MAX < (int)LAYER_VIEW_LAYERS_MAX, "a view has a stack and its upper");

enum { PATH_BYTES = 64, DIRECTORY = O_RDONLY | O_DIRECTORY | O_CLOEXEC };

const char *save_source_function(const struct instance_table *t, struct id128 instance)
{
    const struct agent_instance *i = instance_find(t, instance);
    return i != nullptr && i->meta.hold != HOLD_NONE && i->phase == PHASE_RUNNING &&
                   !i->end_asked && !i->kill_sent
               ? i->meta.function.text
               : nullptr;
}

bool save_source_has_started(const struct instance_table *t, struct id128 instance)
{
    return instance_table_runner_pid(t, instance) != 0;
}

/* *out is -1 if the supervisor has no such descriptor. */
static struct status kept_open(const struct save_source *s, int number, int *out,
                               struct errmsg *msg)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof path, "/proc/%d/fd/%d", (int)s->supervisor, number);
    *out = open(path, DIRECTORY);
    return *out >= 0 || errno == ENOENT ? status_ok() : file_error(msg, "open", path);
}

/* Without root, process 1 has mounted the working directory. */
static int inner_app_open(const struct agent_instance *i)
{
    char path[PATH_BYTES];
    struct statvfs fs;
    (void)snprintf(path, sizeof path, "/proc/%d/root%s", i->runner_pid,
                   i->meta.code_apart ? CODE_APART_FOLDER : LAYER_FILES_FOLDER);
    AUTO_CLOSE int fd = open(path, DIRECTORY | O_NOFOLLOW);
    return fd >= 0 && fstatvfs(fd, &fs) == 0 && (fs.f_flag & ST_RDONLY) == 0 ? fd_steal(&fd) : -1;
}

/* gVisor stores the instance's own IDs. */
static struct status ids_read(const struct agent_instance *i, struct save_source *s,
                              struct errmsg *msg)
{
    char path[PATH_BYTES], text[128] = "";
    struct stat upper;
    s->ids.first = 0;
    if (!host_ids_recall(s->layers.fds[0], &s->ids)) {
        return file_error(msg, "read", "the users of the root");
    }
    (void)snprintf(path, sizeof path, "/proc/%d/uid_map", i->runner_pid);
    return s->ids.shared != 0 ||
                   (fstat(s->layers.fds[0], &upper) == 0 && upper.st_uid < CELL_IDS) ||
                   (file_read_path(AT_FDCWD, path, 0, text, sizeof text - 1) > 0 &&
                    sscanf(text, " 0 %u", &s->ids.first) == 1)
               ? status_ok()
               : file_error(msg, "read", path);
}

static struct status root_open(const struct agent_instance *i, const struct save_order *order,
                               struct save_source *s, struct errmsg *msg)
{
    const struct digest *stack = (const void *)order->stack.data;
    const size_t count = order->stack.size / DIGEST_BYTES;
    if (i->meta.restored) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the sandbox was restored from a memory snapshot");
    }
    if (count > SAVE_STACK_MAX || order->kept > count ||
        (count > 0 ? digest_compare(&stack[count - 1], &i->meta.image) != 0
                   : !digest_is_zero(&i->meta.image))) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the function's history no longer has the sandbox's image");
    }
    s->layers.count = 1;
    TRY(kept_open(s, CELL_UPPER_FD, &s->layers.fds[0], msg));
    for (size_t k = count; k-- > 0;) {
        char path[IMAGE_STORE_PATH_BYTES];
        image_store_root(i->table->config.images, &stack[k], path);
        if ((s->layers.fds[s->layers.count++] = open(path, DIRECTORY)) < 0) {
            return file_error(msg, "open", path);
        }
    }
    return ids_read(i, s, msg);
}

struct status save_source_open(const struct instance_table *t, const struct save_order *order,
                               struct save_source *out, struct errmsg *msg)
{
    const struct agent_instance *i = instance_find(t, order->instance);
    struct cell_pid supervisor;
    TRY(cell_pid_read(i->folder, &supervisor, msg));
    *out = (struct save_source){
        .supervisor = supervisor.pid, .root = -1, .app = -1, .ids = {.first = UINT32_MAX}};
    if (geteuid() == 0) {
        TRY(kept_open(out, CELL_MERGED_FD, &out->root, msg));
        TRY(order->with_app ? kept_open(out, CELL_WORKDIR_FD, &out->app, msg) : status_ok());
        TRY(out->root >= 0 ? root_open(i, order, out, msg) : status_ok());
    } else if (order->with_app) {
        out->app = inner_app_open(i);
    }
    if (!cell_pid_is_alive(&supervisor)) {
        return status_fail(msg, STATUS_NOT_FOUND, "the sandbox has ended");
    }
    return out->root >= 0 || out->app >= 0
               ? status_ok()
               : status_fail(msg, STATUS_UNSUPPORTED,
                             "the sandbox has neither a writable root nor a writable /app; deploy "
                             "its function with an image and root: writable");
}

void save_source_close(struct save_source *s)
{
    if (s->supervisor != 0) {
        layer_view_close(&s->layers);
        cleanup_close(&s->root);
        cleanup_close(&s->app);
    }
    s->supervisor = 0;
}
