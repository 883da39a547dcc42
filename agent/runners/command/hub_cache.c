#include "agent/runners/command/hub_cache.h"

#include "agent/runners/channel.h"
#include "common/file.h"
#include "common/function/layer_kind.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <fts.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { REF_BYTES = 128 }; /* A ref holds the ID of a commit. */

/* The client rewrites a ref in place when its branch has moved, so a ref cannot be a link. */
static bool ref_copy(const char *source, const char *target)
{
    char commit[REF_BYTES];
    return file_read_text(AT_FDCWD, source, 0, commit, sizeof commit) &&
           file_write_path(AT_FDCWD, target, O_CREAT | O_TRUNC, 0644,
                           bytes_of(commit, strlen(commit)));
}

/* The root of a saved sandbox may have the entry already. Sets errno on failure. */
static bool entry_add(const char *cache, const char *source, const FTSENT *entry)
{
    const char *relative = entry->fts_path + strlen(source);
    char target[PATH_MAX];
    if (snprintf(target, sizeof target, "%s%s", cache, relative) >= (int)sizeof target) {
        errno = ENAMETOOLONG;
        return false;
    }
    if (entry->fts_info == FTS_D) {
        return mkdir(target, 0755) == 0 || errno == EEXIST;
    }
    if (fnmatch("/*/refs", relative, FNM_PATHNAME | FNM_LEADING_DIR) == 0) {
        const bool is_packaged = strcmp(source, LAYER_MODELS_FOLDER) == 0;
        return (!is_packaged && access(target, F_OK) == 0) || ref_copy(entry->fts_path, target);
    }
    return symlink(entry->fts_path, target) == 0 || errno == EEXIST;
}

/* The client opens a lock and a partial download for writing, so neither can be a link. */
static bool is_left_out(const FTSENT *entry)
{
    return strcmp(entry->fts_name, ".locks") == 0 ||
           fnmatch("*.incomplete", entry->fts_name, 0) == 0;
}

/* Returns false after a failure, which it has logged. */
static bool cache_fill(const char *cache, char *source)
{
    char *const roots[] = {source, nullptr};
    FTS *tree = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR, nullptr);
    int error = tree == nullptr ? errno : 0;
    for (FTSENT *entry; error == 0 && (entry = fts_read(tree)) != nullptr;) {
        if (is_left_out(entry)) {
            (void)fts_set(tree, entry, FTS_SKIP);
        } else if (entry->fts_info != FTS_DP && !entry_add(cache, source, entry)) {
            error = errno;
        }
    }
    if (tree != nullptr) {
        (void)fts_close(tree);
    }
    if (error != 0) {
        channel_log("skep-runner: link the models of %s into %s: %s", source, cache,
                    strerror(error));
    }
    return error == 0;
}

/* A repository's directory has a name such as models--OWNER--NAME. */
static bool has_repository(const char *cache)
{
    DIR *directory = opendir(cache);
    if (directory == nullptr) {
        return false;
    }
    bool found = false;
    for (const struct dirent *entry; !found && (entry = readdir(directory)) != nullptr;) {
        found = strstr(entry->d_name, "s--") != nullptr;
    }
    (void)closedir(directory);
    return found;
}

/* Finds the cache that the client would use without packaged models, if it has a repository. */
static bool image_cache_find(char out[PATH_MAX])
{
    static const struct {
        const char *variable, *below;
    } places[] = {
        {HUB_CACHE_IMAGE_VARIABLE, ""},
        {"HUGGINGFACE_HUB_CACHE", ""},
        {"HF_HOME", "/hub"},
        {"XDG_CACHE_HOME", "/huggingface/hub"},
        {"HOME", "/.cache/huggingface/hub"},
    };
    char path[PATH_MAX] = "";
    for (size_t i = 0; i < countof(places) && path[0] == '\0'; i++) {
        const char *value = getenv(places[i].variable);
        if (value != nullptr && value[0] != '\0') {
            (void)snprintf(path, sizeof path, "%s%s", value, places[i].below);
        }
    }
    if (realpath(path, out) == nullptr || strcmp(out, LAYER_MODELS_FOLDER) == 0) {
        return false;
    }
    return has_repository(out);
}

void hub_cache_exec(const char *cache, char *const *runner)
{
    char packaged[] = LAYER_MODELS_FOLDER;
    char of_image[PATH_MAX];
    const bool image_has_models = image_cache_find(of_image);
    const char *named = getenv("HF_HUB_CACHE");
    const bool is_named = named != nullptr && strcmp(named, cache) == 0;
    if (is_named && !cache_fill(cache, packaged)) {
        return;
    }
    /* If this fails, the function still has its packaged models. */
    if (image_has_models && (is_named || cache_fill(cache, packaged)) &&
        cache_fill(cache, of_image)) {
        (void)setenv("HF_HUB_CACHE", cache, 1);
    }
    (void)unsetenv(HUB_CACHE_IMAGE_VARIABLE);
    (void)execvp(runner[0], runner);
    channel_log("skep-runner: run %s: %s", runner[0], strerror(errno));
}
