/* The records of caches, and the volumes that a former agent left. A record is one line:
 * ENCRYPTED BYTES NAMESPACE_MS NAME. A volume without a valid record is nobody's cache. */
#include "agent/volume/volume_internal.h"

#include "agent/artifact/loop_device.h"
#include "common/cleanup.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/units.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { RECORD_BYTES = 160, FILE_PATH_BYTES = VOLUME_PATH_BYTES + ID_STRING_BYTES + 16 };

static void file_of(const char *folder, struct id128 id, const char *name,
                    char out[FILE_PATH_BYTES])
{
    char text[ID_STRING_BYTES];
    id_format(id, VOLUME_PREFIX, text);
    (void)snprintf(out, FILE_PATH_BYTES, "%s/%s/%s", folder, text, name);
}

static void plain_fs_of(const char *folder, struct id128 id, struct volume_fs *out)
{
    char text[ID_STRING_BYTES];
    id_format(id, VOLUME_PREFIX, text);
    *out = (struct volume_fs){.bytes = 0};
    (void)snprintf(out->home, sizeof out->home, "%s/%s", folder, text);
    (void)snprintf(out->mount, sizeof out->mount, "%s/%s/mnt", folder, text);
}

void volume_fs_of(const struct volume_store *t, const struct volume *v, struct volume_fs *out)
{
    plain_fs_of(t->folder, v->id, out);
    out->bytes = v->bytes;
    out->encrypted = v->encrypted;
    out->sparse = v->sparse;
    out->scratch = !volume_is_named(v);
    out->journal = !v->encrypted && volume_is_named(v);
    if (v->encrypted) {
        (void)snprintf(out->mount, sizeof out->mount, "%s%s", t->config.vault->directory,
                       strrchr(out->home, '/'));
    }
}

struct status volume_store_mounts(const struct volume_store *t, struct buffer *out)
{
    for (const struct volume *v = t->all; v != nullptr; v = v->next) {
        if (v->users > 0 && v->mounted && !v->damaged) {
            struct volume_fs fs;
            struct volume_mount mount = {.id = v->id};
            volume_fs_of(t, v, &fs);
            memcpy(mount.path, fs.mount, sizeof mount.path);
            TRY(buffer_append(out, &mount, sizeof mount));
        }
    }
    return status_ok();
}

void volume_record_write(const struct volume_store *t, const struct volume *v)
{
    char path[FILE_PATH_BYTES];
    file_of(t->folder, v->id, "record", path);
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0 || dprintf(fd, "%d %" PRIu64 " %" PRIu64 " %s\n", v->encrypted, v->made_bytes,
                          v->namespace_ms, v->name.text) < 0) {
        LOG_WARN("a cache will not survive a restart", LOG_STR("cache", v->name.text),
                 LOG_STR("why", strerror(errno)));
    }
}

void volume_record_touch(const struct volume_store *t, const struct volume *v)
{
    char path[FILE_PATH_BYTES];
    file_of(t->folder, v->id, "record", path);
    (void)utimensat(AT_FDCWD, path, nullptr, 0);
}

void volume_record_remove(const struct volume_store *t, const struct volume *v)
{
    char path[FILE_PATH_BYTES];
    file_of(t->folder, v->id, "record", path);
    (void)unlink(path);
}

static bool number_read(char **rest, uint64_t *out)
{
    const char *word = strsep(rest, " ");
    return *rest != nullptr &&
           status_is_ok(unit_parse(UNIT_COUNT, word, strlen(word), out, nullptr));
}

static bool record_read(const char *folder, struct volume *v)
{
    char path[FILE_PATH_BYTES], line[RECORD_BYTES], *rest = line;
    struct stat st;
    struct volume read = {.id = v->id};
    uint64_t encrypted = 0;
    file_of(folder, v->id, "record", path);
    AUTO_FILE FILE *f = fopen(path, "re");
    if (f == nullptr || fstat(fileno(f), &st) != 0 || fgets(line, sizeof line, f) == nullptr ||
        strchr(line, '\n') == nullptr || !number_read(&rest, &encrypted) ||
        !number_read(&rest, &read.bytes) || !number_read(&rest, &read.namespace_ms) ||
        read.bytes < VOLUME_BYTES_MIN || read.bytes > VOLUME_BYTES_MAX ||
        !status_is_ok(qname_parse("cache", rest, strcspn(rest, "\n"), &read.name, nullptr))) {
        return false;
    }
    qname_namespace(read.name.text, &read.space);
    read.encrypted = encrypted != 0;
    read.sparse = cache_is_sparse(read.name.text);
    read.used_ms = (uint64_t)st.st_mtim.tv_sec * 1000 + (uint64_t)st.st_mtim.tv_nsec / 1000000;
    *v = read;
    return true;
}

static void volume_look(const struct volume_store *t, struct volume *v)
{
    struct volume_fs fs;
    char path[FILE_PATH_BYTES];
    struct stat st;
    file_of(t->folder, v->id, VOLUME_DISK, path);
    const uint64_t file_bytes = stat(path, &st) == 0 && st.st_size > 0 ? (uint64_t)st.st_size : 1;
    if (!record_read(t->folder, v)) {
        v->bytes = file_bytes;
        file_of(t->folder, v->id, "mnt", path);
        v->encrypted = access(path, F_OK) != 0;
    }
    volume_fs_of(t, v, &fs);
    v->made_bytes = v->bytes;
    /* The former agent died while the cache grew. Its next user completes the growth. */
    v->bytes = file_bytes > v->bytes ? file_bytes : v->bytes;
    v->mounted = !volume_fs_is_sized() || path_is_mounted(fs.mount);
    if (v->encrypted && !v->mounted) { /* The machine has rebooted, and the key is gone. */
        v->name.text[0] = '\0';
    }
}

struct status volumes_find(struct volume_store *t)
{
    DIR *dir = opendir(t->folder);
    struct status s = status_ok();
    const struct dirent *e;
    while (dir != nullptr && status_is_ok(s) && (e = readdir(dir)) != nullptr) {
        struct id128 id;
        if (!status_is_ok(id_parse(e->d_name, VOLUME_PREFIX, &id, nullptr))) {
            continue;
        }
        struct volume *v = mem_zalloc(1, sizeof *v);
        s = status_of(v == nullptr ? STATUS_NOMEM : STATUS_OK);
        if (v != nullptr) {
            v->id = id;
            volume_look(t, v);
            DL_APPEND(t->all, v);
        }
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    return s;
}

struct status volumes_discard(const char *data, struct errmsg *msg)
{
    char folder[VOLUME_PATH_BYTES];
    (void)snprintf(folder, sizeof folder, "%s/volumes", data);
    DIR *dir = opendir(folder);
    struct status s = status_ok();
    const struct dirent *e;
    while (dir != nullptr && status_is_ok(s) && (e = readdir(dir)) != nullptr) {
        struct volume v = {.bytes = 0};
        struct volume_fs fs;
        if (status_is_ok(id_parse(e->d_name, VOLUME_PREFIX, &v.id, nullptr))) {
            plain_fs_of(folder, v.id, &fs);
            const bool stays = record_read(folder, &v) && !v.encrypted;
            s = status_prefix(msg, stays ? volume_fs_unmount(&fs, msg) : volume_fs_remove(&fs, msg),
                              "%s", fs.home);
        }
    }
    if (dir != nullptr) {
        (void)closedir(dir);
    }
    return s;
}
