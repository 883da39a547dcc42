#include "cli/deploy/source_stamp.h"

#include "cli/deploy/build_context.h"
#include "common/function/package_list.h"
#include "common/hash.h"
#include "common/manifest/load.h"
#include "common/mem.h"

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
    if (path == nullptr || stat(path, &st) != 0) {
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

/* The steps' paths and the files of their plan; NULL: any path. */
static json_t *reads_join(const struct deployment *d)
{
    json_t *reads = d->context_reads != nullptr ? build_context_first_reads(d) : nullptr;
    if (reads != nullptr) {
        (void)mem_must(json_array_extend(reads, d->context_reads) == 0 ? reads : nullptr);
    }
    return reads;
}

void source_scope_take(struct source_scope *out, struct deployment *d)
{
    out->chosen = (struct deployment){.folder = d->folder,
                                      .functions = d->functions,
                                      .functions_count = d->functions_count,
                                      .context_reads = reads_join(d),
                                      .arena = d->arena};
    d->arena = (struct arena){};
    if (!deployment_packs_modules(d)) {
        out->chosen.omitted = d->omitted;
        d->omitted = (struct buffer){};
    }
}

void source_scope_close(struct source_scope *scope)
{
    json_decref(scope->chosen.context_reads);
    buffer_close(&scope->chosen.omitted);
    arena_close(&scope->chosen.arena);
    *scope = (struct source_scope){};
}

static bool is_socket_or_modules(const void *, const char *path, mode_t mode)
{
    return S_ISSOCK(mode) || strcmp(basename(path), "node_modules") == 0;
}

static struct status scope_list(const char *folder, const struct source_scope *scope,
                                struct package_list *out, struct errmsg *msg)
{
    const struct deployment *d = &scope->chosen;
    struct package_omissions without = {.any_links = true};
    if (d->functions_count == 0) {
        without.excludes = is_socket_or_modules;
        return package_list_open(out, folder, &without, msg);
    }
    without.rules = bytes_of(d->omitted.data, d->omitted.size);
    return build_context_list_all(d, without, out, msg);
}

uint64_t source_stamp(const char *folder, const struct source_scope *scope,
                      const char *payload_file)
{
    char manifest[PATH_MAX];
    (void)snprintf(manifest, sizeof manifest, "%s/" MANIFEST_FILE, folder);
    uint64_t hash = file_hash(file_hash(HASH_FNV1A, manifest), payload_file);
    struct package_list list;
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(scope_list(folder, scope, &list, &msg))) {
        return hash_fnv1a(hash, msg.text, strlen(msg.text)); /* The run reports it, once. */
    }
    struct stat output = {}, errors = {};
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
