#include "cli/deploy/source_stamp.h"

#include "common/function/package_list.h"
#include "common/hash.h"
#include "common/manifest/load.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

static uint64_t entry_hash(uint64_t hash, const struct package_entry *e)
{
    const uint64_t state[] = {(uint64_t)e->modified.tv_sec, (uint64_t)e->modified.tv_nsec, e->size,
                              e->inode, e->mode};
    return hash_fnv1a(hash, state, sizeof state);
}

static uint64_t file_hash(uint64_t hash, const char *path)
{
    struct stat st;
    if (path == NULL || stat(path, &st) != 0) {
        return hash;
    }
    return entry_hash(hash, &(struct package_entry){.modified = st.st_mtim,
                                                    .size = (uint64_t)st.st_size,
                                                    .inode = st.st_ino,
                                                    .mode = st.st_mode});
}

static bool is_same_file(const struct package_entry *e, const struct stat *st)
{
    return st->st_dev == e->device && st->st_ino == e->inode;
}

uint64_t source_stamp(const char *folder, const char *payload_file)
{
    char manifest[PATH_MAX];
    (void)snprintf(manifest, sizeof manifest, "%s/" MANIFEST_FILE, folder);
    uint64_t hash = file_hash(file_hash(HASH_FNV1A, manifest), payload_file);
    struct package_list list;
    struct errmsg msg = {.text = ""};
    const struct package_omissions any = {.any_links = true};
    if (!status_is_ok(package_list_open(&list, folder, &any, &msg))) {
        return hash_fnv1a(hash, msg.text, strlen(msg.text)); /* The run reports it, once. */
    }
    struct stat output = {0}, errors = {0};
    (void)fstat(STDOUT_FILENO, &output);
    (void)fstat(STDERR_FILENO, &errors);
    for (size_t i = 0; i < list.count; i++) {
        const struct package_entry *e = &list.entries[i];
        hash = hash_fnv1a(hash, e->path, strlen(e->path) + 1);
        /* A directory's time also changes with the files in it that are left out. */
        if (!S_ISDIR(e->mode) && !is_same_file(e, &output) && !is_same_file(e, &errors)) {
            hash = entry_hash(hash, e);
        }
    }
    package_list_close(&list);
    return hash;
}
