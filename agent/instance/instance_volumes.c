/* The volumes of an instance: held from its start until its process is gone, and described to its
 * cell. */
#include "agent/instance/instance.h"

#include "common/file.h"
#include "proto/volume_command.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static void on_volumes(void *data, struct status s, const char *message)
{
    struct agent_instance *i = data;
    i->volumes_waiting = false;
    instance_part_came(i, s, message);
}

struct status instance_volumes_get(struct agent_instance *i, const struct start *s,
                                   struct errmsg *msg)
{
    struct volume_store *store = i->table->config.volumes;
    if (!spec_has_volumes(s->spec)) {
        return status_ok();
    }
    if (store == nullptr) {
        return status_fail(msg, STATUS_UNSUPPORTED, "no volumes on this node");
    }
    TRY(volume_store_get(store, s, !i->own, &i->meta.volumes, msg));
    i->volumes_held = true;
    i->namespace_ms = s->namespace_ms;
    for (size_t k = 0; k < s->spec->volumes_count; k++) {
        const struct volume_use *use = &s->spec->volumes[k];
        struct instance_mount *m = &i->mounts[k];
        if (!volume_is_cache(use)) {
            m->id = volume_store_directory_mount(store, volume_directory(use));
            (void)snprintf(m->directory.text, sizeof m->directory.text, "%s",
                           volume_directory(use));
        }
    }
    i->volumes_wait = (struct volume_wait){.done = on_volumes, .data = i, .ids = i->meta.volumes};
    i->volumes_waiting = volume_store_await(store, &i->volumes_wait);
    return status_ok();
}

static void describe(const struct agent_instance *i, const struct volume_use *use, size_t *held,
                     struct cell_mount *out)
{
    const struct volume_store *store = i->table->config.volumes;
    const bool directory = use->bytes == 0;
    out->volume = CELL_VOLUME | (directory ? CELL_VOLUME_DIRECTORY : 0) |
                  (use->write || !directory ? CELL_VOLUME_WRITE : 0) |
                  (use->exec ? CELL_VOLUME_EXEC : 0);
    (void)snprintf(out->target, sizeof out->target, "%s", use->path);
    if (volume_is_shared(use)) {
        const bool all = strcmp(use->shared, SHARED_ALL) == 0;
        struct name space;
        qname_namespace(i->meta.function.text, &space);
        out->volume |= CELL_VOLUME_NAMESPACE | (all ? 0 : CELL_VOLUME_SHARED);
        (void)snprintf(out->source, sizeof out->source, "%s/%s.%" PRIu64 "%s%s",
                       volume_store_directory(store, SHARED_DIRECTORY), space.text, i->namespace_ms,
                       all ? "" : "/", all ? "" : use->shared);
    } else if (directory) {
        (void)snprintf(out->source, sizeof out->source, "%s",
                       volume_store_directory(store, use->directory));
    } else {
        volume_store_path(store, i->meta.volumes.all[(*held)++], out->source, sizeof out->source);
    }
    if (volume_has_subdirectory(use)) {
        const size_t size = strlen(out->source);
        out->volume |= CELL_VOLUME_SUBDIRECTORY;
        (void)snprintf(out->source + size, sizeof out->source - size, "/%s", use->subdirectory);
    }
}

/* The scratch disk holds programs if /tmp does: both are the instance's temporary space. */
struct status instance_volumes_place(struct agent_instance *i, const struct function_spec *spec,
                                     struct instance_place *place)
{
    const struct volume_use scratch = {
        .path = SCRATCH_PATH, .bytes = spec->disk_bytes, .exec = spec->tmp_exec};
    const size_t count = spec->volumes_count + (spec->disk_bytes > 0);
    struct cell_mount *mounts =
        count == 0 ? nullptr : arena_zalloc(&i->arena, count, sizeof *mounts);
    if (count > 0 && mounts == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t k = 0, held = 0; k < count; k++) {
        struct volume_use use = k < spec->volumes_count ? spec->volumes[k] : scratch;
        use.bytes = k == spec->volumes_count || volume_is_cache(&use) ? use.bytes : 0;
        const uint64_t file_bytes = use.write ? CELL_FILE_BYTES_MAX : use.bytes;
        describe(i, &use, &held, &mounts[k]);
        mounts[k].volume |= volume_command_creates(spec) ? 0 : CELL_VOLUME_EXISTING;
        mounts[k].mount_id = k < spec->volumes_count ? i->mounts[k].id : 0;
        if (file_bytes > place->file_bytes_max) {
            place->file_bytes_max = file_bytes;
        }
    }
    place->volumes = mounts;
    place->volumes_count = count;
    return status_ok();
}

struct status instance_volumes_record(const struct agent_instance *i, struct errmsg *msg)
{
    char path[INSTANCE_PATH_BYTES_MAX + 8];
    size_t count = VOLUMES_MAX;
    while (count > 0 && i->mounts[count - 1].id == 0) {
        count--;
    }
    (void)snprintf(path, sizeof path, "%s/mounts", i->folder);
    return count == 0 || file_write_path(AT_FDCWD, path, O_CREAT | O_TRUNC | O_NOFOLLOW, 0600,
                                         bytes_of(i->mounts, count * sizeof i->mounts[0]))
               ? status_ok()
               : file_error(msg, "write", path);
}

/* Without the file, the instance is not replaced for its mounts. Any content is harmless. */
static void mounts_load(struct agent_instance *i)
{
    char path[INSTANCE_PATH_BYTES_MAX + 8];
    (void)snprintf(path, sizeof path, "%s/mounts", i->folder);
    (void)!file_read_path(AT_FDCWD, path, O_NOFOLLOW, i->mounts, sizeof i->mounts);
    for (struct instance_mount *m = i->mounts; m < i->mounts + VOLUMES_MAX; m++) {
        m->directory.text[sizeof m->directory.text - 1] = '\0';
    }
}

struct status instance_volumes_hold(struct agent_instance *i)
{
    struct volume_store *store = i->table->config.volumes;
    mounts_load(i);
    if (i->meta.volumes.count == 0) {
        return status_ok();
    }
    TRY(store == nullptr ? status_of(STATUS_NOT_FOUND)
                         : volume_store_hold(store, &i->meta.volumes));
    i->volumes_held = true;
    return status_ok();
}

void instance_volumes_forget(struct agent_instance *i)
{
    if (i->volumes_waiting) {
        volume_store_forget(i->table->config.volumes, &i->volumes_wait);
        i->volumes_waiting = false;
    }
}

void instance_volumes_put(struct agent_instance *i)
{
    if (i->volumes_held) {
        volume_store_put(i->table->config.volumes, &i->meta.volumes);
        i->volumes_held = false;
    }
}

static void lease_path(const struct agent_instance *i, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/" CELL_LEASE_FILE, i->folder);
}

/* The file is overwritten in place, so that its reader never finds it empty. */
struct status instance_table_lease(struct instance_table *t, struct id128 id, uint64_t until_us)
{
    const struct agent_instance *i = instance_find(t, id);
    char path[PATH_MAX];
    if (i == nullptr || i->process_gone) {
        return status_ok();
    }
    lease_path(i, path);
    return status_of(file_write_path(AT_FDCWD, path, O_CREAT | O_NOFOLLOW, 0600,
                                     bytes_of(&until_us, sizeof until_us))
                         ? STATUS_OK
                         : STATUS_IO);
}

uint64_t instance_lease_adopt(const struct agent_instance *i, bool runs_durable)
{
    char path[PATH_MAX];
    uint64_t until_us = 0;
    lease_path(i, path);
    if (runs_durable) {
        (void)!file_read_path(AT_FDCWD, path, O_NOFOLLOW, &until_us, sizeof until_us);
    } else {
        (void)unlink(path);
    }
    return until_us;
}
