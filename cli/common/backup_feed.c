#include "cli/common/backup_feed.h"

#include "cli/common/cli.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/store/disk_space.h"
#include "common/terminal_filter.h"
#include "scheduler/backup/object_store.h"

#include <inttypes.h>
#include <string.h>

enum { MAKE_MS = 30 * 60 * 1000, TRIES_MAX = 3, FREE_BYTES_MIN = 1 << 30 };

struct backup_feed {
    char name[TARGET_NAME_BYTES];
    struct config_backup config;
    struct target *target; /* NULL: a scheduler sends the backup. */
    bool stale, without_images;
    struct client *client;
    /* The scheduler's current stream. */
    char request[TARGET_PATH_BYTES];
    uint64_t offset;
    bool ended;
    struct buffer ahead; /* received bytes, of which ahead_used belong to earlier objects */
    size_t ahead_used;
};

struct target *backup_feed_target(const struct backup_feed *f)
{
    return f->target;
}

void backup_feed_select(struct backup_feed *f, const char *name)
{
    (void)snprintf(f->name, sizeof f->name, "%s", name);
}

struct backup_feed *backup_feed_of_scheduler(struct cli *cli, struct client *c, const char *name)
{
    struct backup_feed *f = mem_must(mem_zalloc(1, sizeof *f));
    backup_feed_select(f, name);
    f->stale = cli->options.stale != 0;
    f->without_images = cli->options.no_images != 0;
    f->client = c;
    return f;
}

struct status backup_feed_of_target(struct backup_feed **out, struct config_backup *config,
                                    const struct name *cluster, struct errmsg *msg)
{
    static const atomic_bool never;
    struct backup_feed *f = mem_must(mem_zalloc(1, sizeof *f));
    f->config = *config;
    *config = (struct config_backup){.to = nullptr};
    const struct status s = target_open(&f->target, &f->config, cluster, &never, msg);
    if (!status_is_ok(s)) {
        backup_feed_free(f);
        return s;
    }
    *out = f;
    return s;
}

struct status backup_feed_beside(struct backup_feed **out, const char *path, const char *cluster,
                                 struct errmsg *msg)
{
    char real[PATH_MAX], text[PATH_MAX + TARGET_NAME_BYTES];
    struct name name;
    TRY(name_parse("the backup's cluster", cluster, strlen(cluster), &name, msg));
    const char *slash = realpath(path, real) != nullptr ? strrchr(real, '/') : nullptr;
    const int size = slash != nullptr ? (int)(slash - real) + 1 : 0;
    (void)snprintf(text, sizeof text, "%.*s%s" OBJECT_DIRECTORY_SUFFIX, size, real, name.text);
    if (slash == nullptr || access(text, F_OK) != 0) {
        return status_fail(msg, STATUS_CORRUPT,
                           "%s needs the directory %s" OBJECT_DIRECTORY_SUFFIX
                           " beside it, which has its code and images: copy that directory from "
                           "the backup target, or use skep backup download",
                           path, name.text);
    }
    (void)snprintf(text, sizeof text, "%s%.*s", CONFIG_BACKUP_FOLDER, size, real);
    struct config_backup config = {.to = mem_must(mem_strdup(text))};
    return backup_feed_of_target(out, &config, &name, msg);
}

void backup_feed_free(struct backup_feed *f)
{
    if (f != nullptr) {
        target_close(f->target);
        config_backup_close(&f->config);
        client_close(f->client);
        buffer_close(&f->ahead);
        mem_free(f);
    }
}

struct status backup_temporary(int *fd, struct errmsg *msg)
{
    char path[PATH_MAX];
    const char *directory = getenv("TMPDIR");
    directory = directory != nullptr && directory[0] != '\0' ? directory : "/tmp";
    (void)snprintf(path, sizeof path, "%s/skepbackup.XXXXXX", directory);
    AUTO_CLOSE int made = mkostemp(path, O_CLOEXEC);
    if (made < 0 || unlink(path) != 0) {
        return file_error(msg, "create a temporary file in", directory);
    }
    *fd = fd_steal(&made);
    return status_ok();
}

/* ---- From a scheduler ---- */

static struct status piece_take(struct backup_feed *f, const struct message *answer,
                                struct backup_sink sink, struct errmsg *msg)
{
    const char *text, *leader;
    const struct status s = client_answer_status(answer, &text, &leader);
    if (!status_is_ok(s)) {
        return status_fail(
            msg, f->offset > 0 && s.code == STATUS_CONFLICT ? STATUS_UNKNOWN : s.code, "%s", text);
    }
    const struct backup_data *d = &answer->backup_data;
    if (answer->type != MESSAGE_BACKUP_DATA || d->offset != f->offset || d->data.size == 0) {
        return status_fail(msg, STATUS_INTERNAL, "unexpected response type");
    }
    f->offset += d->data.size;
    f->ended = d->end;
    if (isatty(STDERR_FILENO) != 0) {
        terminal_filter_bypass(stderr, "\r");
        (void)fprintf(stderr, "backup %" PRIu64 " KiB%s", f->offset >> 10, d->end ? "\n" : "");
    }
    if (text[0] != '\0') {
        (void)fputs("skep: warning: ", stderr);
        output_text(stderr, text);
        (void)fputc('\n', stderr);
    }
    return sink.write(sink.data, d->data, msg);
}

/* UNKNOWN: the stream was lost, and can be started again. */
static struct status piece_pull(struct backup_feed *f, struct backup_sink sink, struct errmsg *msg)
{
    struct arena a = {};
    struct message answer;
    const struct message ask = {.type = MESSAGE_BACKUP_GET,
                                .backup_get = {.stale = f->stale,
                                               .offset = f->offset,
                                               .name = f->request,
                                               .without_images = f->without_images}};
    struct status s = client_ask(f->client, &ask, MAKE_MS, &a, &answer, msg);
    s = status_is_ok(s) ? piece_take(f, &answer, sink, msg) : s;
    arena_close(&a);
    return s;
}

static void stream_reset(struct backup_feed *f)
{
    f->offset = f->ahead.size = f->ahead_used = 0;
    f->ended = false;
}

static struct status file_pull(struct backup_feed *f, int fd, struct errmsg *msg)
{
    if (ftruncate(fd, 0) != 0 || lseek(fd, 0, SEEK_SET) != 0) {
        return file_error(msg, "write", "the backup");
    }
    (void)snprintf(f->request, sizeof f->request, "%s", f->name);
    stream_reset(f);
    while (!f->ended) {
        TRY(piece_pull(f, backup_sink_fd(&fd), msg));
    }
    return status_ok();
}

/* Appends bytes of the stream until out has that size, or the stream ends. */
static struct status object_pull(struct backup_feed *f, struct buffer *out, size_t size,
                                 struct errmsg *msg)
{
    while (out->size < size && (f->ahead_used < f->ahead.size || !f->ended)) {
        if (f->ahead_used == f->ahead.size) {
            f->ahead.size = f->ahead_used = 0;
            TRY(piece_pull(f, backup_sink_buffer(&f->ahead), msg));
        }
        const size_t left = f->ahead.size - f->ahead_used;
        const size_t taken = left < size - out->size ? left : size - out->size;
        TRY(backup_sink_buffer(out).write(out, bytes_of(f->ahead.data + f->ahead_used, taken),
                                          msg));
        f->ahead_used += taken;
    }
    return status_ok();
}

static struct status loss_explain(struct status s, struct errmsg *msg)
{
    return s.code != STATUS_UNKNOWN
               ? s
               : status_fail(msg, STATUS_UNAVAILABLE,
                             "the connection was lost while the backup was read; try again");
}

/* ---- From either ---- */

static struct status download_write(void *data, struct bytes bytes, struct errmsg *msg)
{
    int *fd = data;
    struct disk_room room;
    return disk_is_short(*fd, FREE_BYTES_MIN, &room)
               ? status_fail(msg, STATUS_IO, "the disk for temporary files is nearly full")
               : backup_sink_fd(fd).write(fd, bytes, msg);
}

struct status backup_feed_file(struct backup_feed *f, int fd, struct errmsg *msg)
{
    if (f->target != nullptr) {
        return target_get(f->target, f->name, (struct backup_sink){&fd, download_write}, msg);
    }
    struct status s = status_of(STATUS_UNKNOWN);
    for (unsigned tries = 0; tries < TRIES_MAX && s.code == STATUS_UNKNOWN; tries++) {
        s = file_pull(f, fd, msg);
    }
    return loss_explain(s, msg);
}

struct status backup_feed_object(struct backup_feed *f, const struct backup_objects *table,
                                 size_t i, struct buffer *out, struct errmsg *msg)
{
    if (f->target != nullptr) {
        return object_store_get(f->target, &table->items[i], out, msg);
    }
    const size_t start = out->size;
    struct status s = status_of(STATUS_UNKNOWN);
    for (unsigned tries = 0; tries < TRIES_MAX && s.code == STATUS_UNKNOWN; tries++) {
        /* A stream ends before a damaged object. */
        if (i == 0 || tries > 0 || (f->ended && f->ahead_used == f->ahead.size)) {
            (void)snprintf(f->request, sizeof f->request, "%s" OBJECT_REQUEST_INFIX "%zu", f->name,
                           i);
            stream_reset(f);
        }
        out->size = start;
        s = object_pull(f, out, start + table->items[i].bytes, msg);
        f->ended = f->ended || !status_is_ok(s);
    }
    return loss_explain(s, msg);
}
