#include "agent/cell/cell_secrets.h"

#include "agent/cell/common/secret_links.h"
#include "agent/cell/step_mounts.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/runner/runner_variables.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <stdio.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/inotify.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define NEW_FILE ".new" /* No secret's name begins with a dot. */

static_assert((int)SECRET_BYTES_MAX <= (int)LOGMASK_VALUE_BYTES_MAX, "the log hides every value");
static_assert(2 * (int)MANIFEST_SECRETS_MAX < (int)LOGMASK_VALUES_MAX,
              "the log hides first values, the newest, and some between");

struct status cell_secrets_folder(struct cell_secrets *s, int folder_fd, struct errmsg *msg)
{
    struct stat st;
    s->has_folder = true;
    s->folder_fd = folder_fd;
    if (fstat(folder_fd, &st) != 0) {
        return status_fail(msg, STATUS_IO, "fstat: %s", strerror(errno));
    }
    s->uid = st.st_uid;
    s->gid = st.st_gid;
    s->mode = st.st_mode & 0444;
    return status_ok();
}

struct status cell_secrets_keep_user(const struct cell_secrets *s, struct errmsg *msg)
{
    if (geteuid() == 0 && (setresgid((gid_t)-1, (gid_t)-1, s->gid) != 0 ||
                           setresuid((uid_t)-1, (uid_t)-1, s->uid) != 0)) {
        return status_fail(msg, STATUS_IO, "the cell's user: %s", strerror(errno));
    }
    return status_ok();
}

/* ---- Files ---- */

static bool file_has(int folder_fd, const struct secret_entry *e)
{
    static uint8_t now[SECRET_BYTES_MAX + 1];
    ssize_t size = file_read_path(folder_fd, e->name.text, O_NOFOLLOW, now, sizeof now);
    if (size < 0) {
        return false;
    }
    bool same = bytes_equal(bytes_of(now, (size_t)size), e->value);
    mem_wipe(now, (size_t)size);
    return same;
}

/* Whoever opens the name gets the old value or the new one, whole. */
static struct status file_put(int folder_fd, const struct secret_entry *e, mode_t mode,
                              struct errmsg *msg)
{
    AUTO_DRAFT struct file_draft d = {};
    (void)unlinkat(folder_fd, NEW_FILE, 0);
    if (file_draft_open(&d, folder_fd, e->name.text, NEW_FILE, 0400) && fchmod(d.fd, mode) == 0 &&
        file_draft_commit(&d, e->value, FILE_UNSYNCED)) {
        return status_ok();
    }
    return status_fail(msg, STATUS_IO, "write " CELL_SECRETS_FOLDER "/%s: %s", e->name.text,
                       strerror(errno));
}

static struct status variables_file_put(const struct cell_secrets *s, struct errmsg *msg)
{
    const struct secret_entry e = {.name = {RUNNER_VARIABLES_NAME},
                                   .value = bytes_of(s->variables.data, s->variables.size)};
    return !s->has_variables || s->of_step ||
                   faccessat(s->folder_fd, e.name.text, F_OK, AT_EACCESS) == 0
               ? status_ok()
               : file_put(s->folder_fd, &e, s->mode, msg);
}

/* links_fd: -1, or the socket of secret_links.h, whose placeholders replace the files. */
static struct status files_put(const struct cell_secrets *s, const struct secret_set *set,
                               int links_fd, struct errmsg *msg)
{
    if (links_fd >= 0) {
        return secret_links_make(s->folder_fd, set, links_fd, msg);
    }
    for (size_t i = 0; i < set->count; i++) {
        const struct secret_entry *e = &set->entries[i];
        if (e->variable[0] != '\0' || s->of_step) {
            continue;
        }
        if (!s->has_folder) {
            return status_fail(msg, STATUS_INVALID, "the cell has no " CELL_SECRETS_FOLDER);
        }
        TRY(file_has(s->folder_fd, e) ? status_ok() : file_put(s->folder_fd, e, s->mode, msg));
    }
    return variables_file_put(s, msg);
}

/* The way back to root wakes capabilities that are to sleep (confine.h), and may let others dump
 * the process: both are undone (setfsuid(2), capabilities(7)). */
static struct status files_put_as_cell(const struct cell_secrets *s, const struct secret_set *set,
                                       int links_fd, struct errmsg *msg)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct before[2];
    if (getuid() != 0 || !s->has_folder) {
        return files_put(s, set, links_fd, msg);
    }
    if (syscall(SYS_capget, &header, before) != 0) {
        return status_fail(msg, STATUS_IO, "capget: %s", strerror(errno));
    }
    (void)setfsgid(s->gid);
    (void)setfsuid(s->uid);
    struct status status = files_put(s, set, links_fd, msg);
    (void)setfsuid(0);
    (void)setfsgid(getegid());
    (void)syscall(SYS_capset, &header, before);
    (void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
    return status;
}

/* The first values that have a set of variables decide. A standby gets them in an update. */
static struct status set_put(struct cell_secrets *s, const struct secret_set *set,
                             struct errmsg *msg)
{
    TRY(secret_set_hide(set, &s->mask));
    for (size_t i = 0; i < set->count && !s->has_variables; i++) {
        s->has_variables = set->entries[i].is_set;
        TRY(s->has_variables ? secret_set_variables(set, &s->variables, msg) : status_ok());
    }
    return files_put_as_cell(s, set, -1, msg);
}

static struct status files_watch(const struct cell_secrets *s, int watch_fd, struct errmsg *msg)
{
    char path[32];
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", s->folder_fd);
    return inotify_add_watch(watch_fd, path, IN_OPEN | IN_ACCESS) >= 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "watch " CELL_SECRETS_FOLDER ": %s", strerror(errno));
}

/* ---- Variables ---- */

/* In place of one of that name, which an image or a default has set. */
static struct status variable_put(struct cell_spec *spec, const char *name,
                                  const struct secret_entry *e)
{
    size_t key = strlen(name) + 1, at = 0;
    char **env = mem_realloc(spec->env, (spec->env_count + 1) * sizeof *env);
    spec->env = env != nullptr ? env : spec->env;
    char *text = env != nullptr ? mem_zalloc(1, key + e->value.size + 1) : nullptr;
    if (text == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    (void)snprintf(text, key + 1, "%s=", name);
    memcpy(text + key, e->value.data, e->value.size);
    while (at < spec->env_count && strncmp(env[at], text, key) != 0) {
        at++;
    }
    if (at < spec->env_count) {
        mem_free(env[at]);
    } else {
        spec->env_count++;
    }
    env[at] = text;
    return status_ok();
}

static bool variable_has(const struct cell_secrets *s, const struct secret_entry *e)
{
    for (size_t i = 0; i < s->first.count; i++) {
        if (strcmp(s->first.entries[i].variable, e->variable) == 0) {
            return bytes_equal(s->first.entries[i].value, e->value);
        }
    }
    return false;
}

/* ---- Both ---- */

/* Gives the value to each mount of a build step that names the secret. */
static struct status step_put(struct cell_spec *spec, const struct secret_entry *e,
                              struct bytes variables, struct errmsg *msg)
{
    for (size_t i = 0; i < spec->step_mounts_count; i++) {
        const struct cell_mount *m = &spec->step_mounts[i];
        if (m->step.kind != CELL_STEP_SECRET || strcmp(m->source, e->name.text) != 0) {
            continue;
        }
        const bool is_merged = strcmp(m->target, RUNNER_VARIABLES_FILE) == 0;
        if (m->target[0] != '/') {
            TRY(variable_put(spec, m->target, e));
        } else if (!step_mounts_write(i, is_merged ? variables : e->value)) {
            return file_error(msg, "write", m->target);
        }
    }
    return status_ok();
}

struct status cell_secrets_begin(struct cell_secrets *s, int fd, int watch_fd,
                                 struct cell_spec *spec, struct errmsg *msg)
{
    s->of_step = spec->build_step != 0;
    TRY(secret_set_read(fd, &s->first_text, &s->first, msg));
    if (spec->secrets_watched != 0 && isfdtype(watch_fd, S_IFSOCK) == 1) {
        return files_put_as_cell(s, &s->first, watch_fd, msg);
    }
    TRY(set_put(s, &s->first, msg));
    for (size_t i = 0; i < s->first.count; i++) {
        const struct secret_entry *e = &s->first.entries[i];
        TRY(e->variable[0] == '\0' ? status_ok() : variable_put(spec, e->variable, e));
        TRY(step_put(spec, e, bytes_of(s->variables.data, s->variables.size), msg));
    }
    return spec->secrets_watched != 0 ? files_watch(s, watch_fd, msg) : status_ok();
}

static struct status update(struct cell_secrets *s, const struct secret_set *set,
                            struct errmsg *msg)
{
    TRY(set_put(s, set, msg));
    for (size_t i = 0; i < set->count; i++) {
        const struct secret_entry *e = &set->entries[i];
        if (e->variable[0] != '\0' && !variable_has(s, e)) {
            return status_fail(msg, STATUS_CONFLICT, "the environment variable %s has changed",
                               e->variable);
        }
    }
    struct buffer now = {};
    const struct status parsed = secret_set_variables(set, &now, msg);
    const bool same =
        bytes_equal(bytes_of(now.data, now.size), bytes_of(s->variables.data, s->variables.size));
    secret_set_wipe(&now);
    TRY(parsed);
    return same ? status_ok()
                : status_fail(msg, STATUS_CONFLICT, "the variables of a secret have changed");
}

struct cell_event cell_secrets_update(void *data, int fd)
{
    struct buffer text = {};
    struct secret_set set = {.index = 0};
    struct errmsg msg = {""};
    struct status status = secret_set_read(fd, &text, &set, &msg);
    if (status_is_ok(status)) {
        status = update(data, &set, &msg);
    }
    secret_set_wipe(&text);
    struct cell_event event = {
        .kind = CELL_EVENT_SECRETS, .detail = (int32_t)status.code, .secrets_index = set.index};
    (void)snprintf(event.message, sizeof event.message, "%.255s",
                   msg.text[0] != '\0' ? msg.text : status_text(status.code));
    return event;
}

void cell_secrets_close(struct cell_secrets *s)
{
    if (s->has_folder) {
        (void)close(s->folder_fd);
    }
    secret_set_wipe(&s->first_text);
    secret_set_wipe(&s->variables);
    logmask_close(&s->mask);
    *s = (struct cell_secrets){.has_folder = false};
}
