#include "cli/image/run_derive.h"

#include "cli/image/beneath.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/function/layer_kind.h"
#include "common/rootfs/accounts.h"
#include "common/store/digest.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <string.h>

/* Follows links inside the image. The unpacker creates no devices or pipes. */
static int path_open(int root, const char *path, int flags)
{
    char real[IMAGE_PATH_BYTES_MAX + 1];
    return beneath_resolve(root, path, true, real)
               ? openat(root, real, flags | O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
               : -1;
}

/* ---- The user ---- */

static struct status user_fill(int root, struct image_run *run, struct arena *a, struct errmsg *msg)
{
    struct errmsg why = {.text = ""};
    struct account *account = arena_zalloc(a, 1, sizeof *account);
    run->user = run->user != nullptr ? run->user : "";
    if (account == nullptr || accounts_find(root, run->user, account, &why).code == STATUS_NOMEM) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    run->uid = account->uid;
    run->gid = account->gid;
    run->groups = account->groups;
    run->groups_count = account->groups_count;
    run->home = account->home;
    run->user_error = arena_text(a, why.text, strnlen(why.text, IMAGE_RUN_TEXT_BYTES_MAX));
    return run->user_error != nullptr ? status_ok()
                                      : status_fail(msg, STATUS_NOMEM, "out of memory");
}

/* A cell's variables must be UTF-8. The root directory does not count as a home. */
static bool home_is_usable(int root, const char *home)
{
    AUTO_CLOSE int fd = path_open(root, home, O_DIRECTORY);
    json_t *text = json_string(home);
    const bool usable = fd >= 0 && text != nullptr;
    json_decref(text);
    return usable;
}

/* ---- Files and directories ---- */

static struct status directories_make(struct image_unpack *u, struct oci_config *c,
                                      struct errmsg *msg)
{
    const struct file_owner owner = {c->run.uid, c->run.gid, 0755};
    for (size_t i = 0; i <= c->run.volumes_count; i++) {
        const bool is_volume = i < c->run.volumes_count;
        const struct status s =
            image_unpack_directory(u, is_volume ? c->run.volumes[i].text : c->workdir, owner, msg);
        if (s.code == STATUS_INVALID) {
            c->ignored = is_volume ? "VOLUME" : "WORKDIR";
        } else {
            TRY(s);
        }
    }
    return status_ok();
}

/* A cell mounts its own /etc/hosts, which is faster if the file exists. */
static struct status hosts_make(struct image_unpack *u, struct errmsg *msg)
{
    AUTO_CLOSE int etc = path_open(u->root, "/etc", O_DIRECTORY);
    if (etc >= 0 && file_write_path(etc, "hosts", O_CREAT | O_EXCL, 0644, bytes_of("", 0))) {
        return owners_put(u->owners, etc, "hosts", (struct file_owner){.permissions = 0644}, msg);
    }
    return etc < 0 || errno == EEXIST ? status_ok() : file_error(msg, "write", "etc/hosts");
}

/* Whether the tree has anything but directories. Takes the descriptor, which may be -1. The
 * unpacker has bounded the depth. */
static bool has_files(int taken)
{
    AUTO_CLOSE int fd = taken;
    DIR *dir = fd < 0 ? nullptr : fdopendir(fd);
    if (dir == nullptr) {
        return false;
    }
    const int parent = fd_steal(&fd);
    bool found = false;
    for (const struct dirent *e; !found && (e = readdir(dir)) != nullptr;) {
        if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0) {
            const int child =
                openat(parent, e->d_name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
            found = child < 0 || has_files(child);
        }
    }
    (void)closedir(dir);
    return found;
}

/* ---- The digest of the settings ---- */

static struct status setting_add(struct buffer *out, const char *key, const char *value)
{
    return buffer_printf(out, "%s %zu %s\n", key, strlen(value), value);
}

static struct status settings_list(const struct oci_config *c, struct buffer *out)
{
    TRY(setting_add(out, "USER", c->run.user));
    TRY(setting_add(out, "WORKDIR", c->workdir));
    for (size_t i = 0; i < c->env_count; i++) {
        TRY(setting_add(out, "ENV", c->env[i]));
    }
    for (size_t i = 0; i < c->entrypoint_count; i++) {
        TRY(setting_add(out, i < c->run.entrypoint_words ? "ENTRYPOINT" : "CMD", c->entrypoint[i]));
    }
    for (size_t i = 0; i < c->run.shell_count; i++) {
        TRY(setting_add(out, "SHELL", c->run.shell[i].text));
    }
    TRY(c->run.has_onbuild ? setting_add(out, "ONBUILD", "") : status_ok());
    for (size_t i = 0; i < c->run.ports_count; i++) {
        TRY(setting_add(out, "EXPOSE", c->run.ports[i].text));
    }
    for (size_t i = 0; i < c->run.volumes_count; i++) {
        TRY(setting_add(out, "VOLUME", c->run.volumes[i].text));
    }
    return buffer_printf(out, "STOPSIGNAL %u\n", c->run.stop_signal);
}

static struct status settings_mark(struct image_unpack *u, const struct oci_config *c,
                                   struct errmsg *msg)
{
    static const char name[] = ".skep-image";
    struct buffer text = {};
    struct digest digest;
    char hex[DIGEST_STRING_BYTES];
    struct status s = settings_list(c, &text);
    s = status_is_ok(s) ? digest_of(&(struct bytes){text.data, text.size}, 1, &digest) : s;
    buffer_close(&text);
    if (!status_is_ok(s)) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    digest_format(&digest, hex);
    (void)beneath_remove(u->root, name);
    return file_write_path(u->root, name, O_CREAT | O_EXCL, 0644, bytes_of(hex, strlen(hex)))
               ? owners_put(u->owners, u->root, name, (struct file_owner){.permissions = 0644}, msg)
               : file_error(msg, "write", name);
}

struct status run_derive(struct image_unpack *u, struct oci_config *config, struct arena *a,
                         struct errmsg *msg)
{
    struct image_run *run = &config->run;
    TRY(user_fill(u->root, run, a, msg));
    TRY(directories_make(u, config, msg));
    TRY(hosts_make(u, msg));
    run->home = home_is_usable(u->root, run->home) ? run->home : "";
    run->has_app = has_files(path_open(u->root, LAYER_FILES_FOLDER, O_DIRECTORY));
    return config->json.size > 0 ? settings_mark(u, config, msg) : status_ok();
}
