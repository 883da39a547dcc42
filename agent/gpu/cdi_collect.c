/* The files of the CDI folders, and what they say together of some devices. */
#include "agent/gpu/cdi.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/hash.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static bool name_ends(const char *name, const char *end)
{
    size_t size = strlen(name), end_size = strlen(end);
    return size > end_size && strcmp(name + size - end_size, end) == 0;
}

static int is_cdi(const struct dirent *e)
{
    return name_ends(e->d_name, ".json") || name_ends(e->d_name, ".yaml") ||
           name_ends(e->d_name, ".yml");
}

static struct status text_read(const char *path, struct buffer *out, struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    if (fd < 0 || !file_read_all(fd, CDI_BYTES_MAX + 1, out)) {
        return file_error(msg, fd < 0 ? "open" : "read", path);
    }
    return out->size <= CDI_BYTES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "%s: more than %d bytes", path, CDI_BYTES_MAX);
}

static struct status file_load(const char *path, struct cdi_files *files, struct errmsg *msg)
{
    struct buffer text = {};
    struct cdi_spec spec;
    struct status s = text_read(path, &text, msg);
    if (status_is_ok(s)) {
        s = cdi_parse(path, bytes_of(text.data, text.size), !name_ends(path, ".json"), &spec, msg);
    }
    buffer_close(&text);
    TRY(s);
    if (strcmp(spec.kind, CDI_KIND_GPU) != 0 || spec.devices_count == 0) {
        cdi_spec_close(&spec);
        return status_ok();
    }
    if (files->count == CDI_FILES_MAX) {
        cdi_spec_close(&spec);
        return status_fail(msg, STATUS_LIMIT, "%s: more than %d files", path, CDI_FILES_MAX);
    }
    files->specs[files->count++] = spec;
    return status_ok();
}

static void folder_load(const char *folder, struct cdi_files *files, struct errmsg *broken)
{
    struct dirent **names;
    int count = scandir(folder, &names, is_cdi, alphasort);
    for (int k = 0; k < count; k++) {
        char path[CDI_TEXT_BYTES_MAX + NAME_MAX + 2];
        struct errmsg msg = {};
        (void)snprintf(path, sizeof path, "%.*s/%s", CDI_TEXT_BYTES_MAX, folder, names[k]->d_name);
        if (!status_is_ok(file_load(path, files, &msg)) && broken->text[0] == '\0') {
            *broken = msg;
        }
        free(names[k]);
    }
    if (count >= 0) {
        free(names);
    }
}

void cdi_files_init(struct cdi_files *files, const char *const *folders, size_t folders_count,
                    struct errmsg *broken)
{
    files->count = 0;
    broken->text[0] = '\0';
    for (size_t i = 0; i < folders_count; i++) {
        folder_load(folders[i], files, broken);
    }
}

void cdi_files_close(struct cdi_files *files)
{
    while (files->count > 0) {
        cdi_spec_close(&files->specs[--files->count]);
    }
}

static uint64_t file_stamp(int folder, const char *name, uint64_t seed)
{
    struct stat st;
    if (fstatat(folder, name, &st, 0) != 0) {
        return 0;
    }
    const int64_t facts[] = {(int64_t)st.st_ino, st.st_size,        st.st_mtim.tv_sec,
                             st.st_mtim.tv_nsec, st.st_ctim.tv_sec, st.st_ctim.tv_nsec};
    return hash_fnv1a(hash_fnv1a(seed, name, strlen(name)), facts, sizeof facts);
}

uint64_t cdi_stamp(const char *const *folders, size_t folders_count)
{
    uint64_t stamp = 0;
    for (size_t i = 0; i < folders_count; i++) {
        DIR *dir = opendir(folders[i]);
        if (dir == nullptr) {
            continue;
        }
        for (const struct dirent *e = readdir(dir); e != nullptr; e = readdir(dir)) {
            stamp ^= is_cdi(e) ? file_stamp(dirfd(dir), e->d_name, HASH_FNV1A + i) : 0;
        }
        (void)closedir(dir);
    }
    return stamp;
}

/* ---- Putting edits together ---- */

static struct status paths_add(struct arena *a, struct cdi_path *to, size_t *count, size_t max,
                               const struct cdi_path *from, size_t from_count, struct errmsg *msg)
{
    for (size_t i = 0; i < from_count; i++) {
        bool there = false;
        for (size_t k = 0; k < *count && !there; k++) {
            there = strcmp(to[k].inside, from[i].inside) == 0;
        }
        if (there) {
            continue;
        }
        if (*count == max) {
            return status_fail(msg, STATUS_LIMIT, "more than %zu device nodes, mounts or links",
                               max);
        }
        to[*count].inside = arena_text(a, from[i].inside, strlen(from[i].inside));
        to[*count].outside = arena_text(a, from[i].outside, strlen(from[i].outside));
        if (to[*count].inside == nullptr || to[*count].outside == nullptr) {
            return status_of(STATUS_NOMEM);
        }
        (*count)++;
    }
    return status_ok();
}

/* The first value of a variable counts. */
static struct status env_add(struct arena *a, struct cdi_edits *to, const char *text,
                             struct errmsg *msg)
{
    size_t key = (size_t)(strchr(text, '=') - text) + 1;
    for (size_t k = 0; k < to->env_count; k++) {
        if (strncmp(to->env[k], text, key) == 0) {
            return status_ok();
        }
    }
    if (to->env_count == CDI_ENV_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d environment variables", CDI_ENV_MAX);
    }
    to->env[to->env_count] = arena_text(a, text, strlen(text));
    return to->env[to->env_count++] != nullptr ? status_ok() : status_of(STATUS_NOMEM);
}

struct status cdi_edits_add(struct arena *a, struct cdi_edits *to, const struct cdi_edits *from,
                            struct errmsg *msg)
{
    TRY(paths_add(a, to->nodes, &to->nodes_count, CDI_NODES_MAX, from->nodes, from->nodes_count,
                  msg));
    TRY(paths_add(a, to->mounts, &to->mounts_count, CDI_MOUNTS_MAX, from->mounts,
                  from->mounts_count, msg));
    TRY(paths_add(a, to->links, &to->links_count, CDI_LINKS_MAX, from->links, from->links_count,
                  msg));
    for (size_t i = 0; i < from->env_count; i++) {
        TRY(env_add(a, to, from->env[i], msg));
    }
    to->cuda_compat = to->cuda_compat || from->cuda_compat;
    to->hooks += from->hooks;
    return status_ok();
}

struct status cdi_edits_open(struct cdi_edits *edits, struct arena *a)
{
    const struct cdi_edits e = {.nodes = arena_zalloc(a, CDI_NODES_MAX, sizeof(struct cdi_path)),
                                .mounts = arena_zalloc(a, CDI_MOUNTS_MAX, sizeof(struct cdi_path)),
                                .links = arena_zalloc(a, CDI_LINKS_MAX, sizeof(struct cdi_path)),
                                .env = arena_zalloc(a, CDI_ENV_MAX, sizeof(char *))};
    if (e.nodes == nullptr || e.mounts == nullptr || e.links == nullptr || e.env == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *edits = e;
    return status_ok();
}
