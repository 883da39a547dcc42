#include "agent/snapshot/store/node.h"

#include "agent/snapshot/format/host.h"
#include "agent/snapshot/format/layout.h"
#include "agent/snapshot/format/runsc_image.h"
#include "agent/snapshot/format/state.h"
#include "agent/snapshot/store/programs.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/seal/seal.h"
#include "common/store/chunks.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SHORT_HEX = 12, PATH_BYTES = 4096, MODULES_MAX = 128, MODULE_PATH_BYTES = 64 + NAME_MAX };

static void digest_short(const struct digest *digest, char out[SHORT_HEX + 1])
{
    char hex[DIGEST_STRING_BYTES];
    digest_format(digest, hex);
    (void)snprintf(out, SHORT_HEX + 1, "%.*s", SHORT_HEX, hex);
}

static struct status file_append(const char *folder, const char *name, struct buffer *all,
                                 struct errmsg *msg)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC);
    return fd >= 0 && file_read_all(fd, SIZE_MAX, all) ? status_ok()
                                                       : file_error(msg, "read", path);
}

/* The content of the files, as the first digits of its digest. names ends with NULL. */
static struct status files_sum(const char *folder, const char *const *names,
                               char out[SHORT_HEX + 1], struct errmsg *msg)
{
    struct buffer all = {};
    struct status s = status_ok();
    for (; *names != nullptr && status_is_ok(s); names++) {
        s = file_append(folder, *names, &all, msg);
    }
    struct digest digest;
    struct bytes content = bytes_of(all.data, all.size);
    s = status_is_ok(s) ? digest_of(&content, 1, &digest) : s;
    buffer_close(&all);
    if (status_is_ok(s)) {
        digest_short(&digest, out);
    }
    return s;
}

static int is_module(const struct dirent *entry)
{
    const char *end = strrchr(entry->d_name, '.');
    return end != nullptr && strcmp(end, ".py") == 0;
}

/* Paths below the runners' directory. */
struct modules {
    char paths[MODULES_MAX][MODULE_PATH_BYTES];
    int count;
};

static struct status modules_add(struct modules *modules, const char *runners,
                                 const char *directory, struct errmsg *msg)
{
    char path[PATH_BYTES];
    struct dirent **entries;
    (void)snprintf(path, sizeof path, "%s/%s", runners, directory);
    const int count = scandir(path, &entries, is_module, alphasort);
    if (count < 0) {
        return file_error(msg, "read", path);
    }
    const bool fits = count <= MODULES_MAX - modules->count;
    for (int i = 0; i < count; i++) {
        if (fits) {
            (void)snprintf(modules->paths[modules->count++], MODULE_PATH_BYTES, "%s/%s", directory,
                           entries[i]->d_name);
        }
        free(entries[i]);
    }
    free(entries);
    if (!fits) {
        return status_fail(msg, STATUS_LIMIT, "%s: more than %d modules", directory, MODULES_MAX);
    }
    return status_ok();
}

/* As files_sum, for the files that the Python runner reads at its start. */
static struct status python_sum(const char *runners, char out[SHORT_HEX + 1], struct errmsg *msg)
{
    struct modules modules = {.count = 0};
    const char *names[MODULES_MAX + 3] = {"skep_runner.py", "clients/skep/__init__.py"};
    TRY(modules_add(&modules, runners, "clients/skep/_runner", msg));
    TRY(modules_add(&modules, runners, "clients/skep/_caller", msg));
    for (int i = 0; i < modules.count; i++) {
        names[i + 2] = modules.paths[i];
    }
    return files_sum(runners, names, out, msg);
}

struct status snapshot_node_look(const char *runners, const char *root, struct snapshot_key *key,
                                 struct errmsg *msg)
{
    static const char *const restorer_files[] = {"skep-restore", "skep-server-runner",
                                                 "skep_node_random.cjs", nullptr};
    char python[SHORT_HEX + 1];
    char restorer[SHORT_HEX + 1];
    char programs[SHORT_HEX + 1];
    struct digest sum;
    TRY(python_sum(runners, python, msg));
    TRY(files_sum(runners, restorer_files, restorer, msg));
    TRY(programs_sum(root, PROGRAMS_FILES_MAX, &sum, msg));
    digest_short(&sum, programs);
    (void)snprintf(key->runner, sizeof key->runner, "skep %s, %s, %s", SKEP_VERSION, python,
                   restorer);
    (void)snprintf(key->image, sizeof key->image, "the node's own programs, %s", programs);
    return status_ok();
}

struct status snapshot_node_machine(struct snapshot_key *out, struct errmsg *msg)
{
    struct snapshot_host host;
    struct snapshot_key key = {.sandbox = "cell"};
    TRY(snapshot_host_facts(&host, msg));
    (void)snprintf(key.format, sizeof key.format, "%d", SNAPSHOT_VERSION);
    (void)snprintf(key.kernel, sizeof key.kernel, "%s", host.kernel);
    (void)snprintf(key.cpu, sizeof key.cpu, "%s", host.cpu);
    (void)snprintf(key.vdso, sizeof key.vdso, "%s", host.vdso);
    (void)snprintf(key.page_size, sizeof key.page_size, "%s", host.page);
    *out = key;
    return status_ok();
}

struct status snapshot_node_key(const char *runners, const char *root, struct snapshot_key *out,
                                struct errmsg *msg)
{
    struct snapshot_key key;
    TRY(snapshot_node_machine(&key, msg));
    TRY(snapshot_node_look(runners, root, &key, msg));
    *out = key;
    return status_ok();
}

void snapshot_key_of(const struct snapshot_key *node, const struct digest *revision,
                     const struct digest *image, struct snapshot_key *out)
{
    *out = *node;
    digest_format(revision, out->code);
    if (!digest_is_zero(image)) {
        digest_format(image, out->image);
    }
}

void snapshot_key_gvisor(struct snapshot_key *key, const char *sandbox)
{
    (void)snprintf(key->sandbox, sizeof key->sandbox, "%s", sandbox);
}

bool snapshot_key_is_gvisors(const struct snapshot_key *key)
{
    return strncmp(key->sandbox, "gVisor", strlen("gVisor")) == 0;
}

bool snapshot_key_outdated(const struct snapshot_key *made, const struct snapshot_key *node,
                           const char *gvisor, struct errmsg *msg)
{
    struct digest image;
    struct snapshot_key now = *node;
    memcpy(now.code, made->code, sizeof now.code);
    memcpy(now.settings, made->settings, sizeof now.settings);
    memcpy(now.gpu_driver, made->gpu_driver, sizeof now.gpu_driver);
    if (status_is_ok(digest_parse(made->image, &image, nullptr))) { /* else made without one */
        memcpy(now.image, made->image, sizeof now.image);
    }
    if (snapshot_key_is_gvisors(made)) {
        snapshot_key_gvisor(&now, gvisor[0] != '\0' ? gvisor : made->sandbox);
    }
    return snapshot_key_differs(made, &now, msg);
}

struct status snapshot_key_restores(const struct snapshot_key *key, struct bytes state,
                                    struct errmsg *msg)
{
    if (!snapshot_key_is_gvisors(key)) {
        return snapshot_state_check(state, msg);
    }
    return runsc_image_is(state)
               ? status_ok()
               : status_fail(msg, STATUS_CORRUPT, "the state is not that of an image of runsc");
}

/* ---- The secret ---- */

static struct status secret_make(const char *path, struct snapshot_secret *out, struct errmsg *msg)
{
    char temporary[PATH_BYTES];
    AUTO_SEAL_KEY struct seal_key key = {};
    (void)snprintf(temporary, sizeof temporary, "%s.new", path);
    (void)unlink(temporary);
    TRY(status_prefix(msg, seal_key_make(&key), "random bytes for a key"));
    AUTO_DRAFT struct file_draft d = {};
    if (!file_draft_open(&d, AT_FDCWD, path, temporary, 0600) ||
        !file_draft_commit(&d, bytes_of(key.v, sizeof key.v), FILE_SYNCED)) {
        return file_error(msg, "write", path);
    }
    memcpy(out->bytes, key.v, sizeof out->bytes);
    return status_ok();
}

struct status snapshot_secret_load(const char *path, struct snapshot_secret *out,
                                   struct errmsg *msg)
{
    struct stat st;
    (void)snprintf(out->id, sizeof out->id, NODE_SECRET);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0 && errno == ENOENT) {
        return secret_make(path, out, msg);
    }
    if (fd < 0 || fstat(fd, &st) != 0) {
        return status_fail(msg, status_from_errno(errno), "open %s: %s", path, strerror(errno));
    }
    if (st.st_uid != geteuid() || (st.st_mode & (S_IRWXG | S_IRWXO)) != 0) {
        return status_fail(msg, STATUS_DENIED, "%s: is readable or writable by other users", path);
    }
    if (st.st_size != (off_t)sizeof out->bytes ||
        read(fd, out->bytes, sizeof out->bytes) != (ssize_t)sizeof out->bytes) {
        return status_fail(msg, STATUS_CORRUPT, "%s: not %zu bytes", path, sizeof out->bytes);
    }
    return status_ok();
}
