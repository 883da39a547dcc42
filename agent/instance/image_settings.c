#include "agent/instance/image_settings.h"

#include "agent/runners/image_workdir.h"
#include "agent/runners/runner_args.h"
#include "common/manifest/root.h"
#include "common/manifest/sizes.h"
#include "proto/builders.h"
#include "proto/image_run.h"

#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#define PATH_WITH_SBIN "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

static_assert((int)IMAGE_RUN_LIST_MAX <= (int)CELL_GROUPS_MAX && (int)IMAGE_ID_MAX < (int)CELL_IDS,
              "a cell takes an image's user");

static bool user_applies(const struct start *s, bool writable_root)
{
    return writable_root && s->image_run_count > 0 && s->image_run->user_error[0] == '\0';
}

void image_settings_user(const struct start *s, bool writable_root, struct cell_spec *spec)
{
    const struct image_run *run = s->image_run;
    if (user_applies(s, writable_root)) {
        spec->user = run->uid;
        spec->group = run->gid;
        spec->groups_count = run->groups_count <= CELL_GROUPS_MAX ? run->groups_count : 0;
        for (size_t i = 0; i < spec->groups_count; i++) {
            spec->groups[i] = run->groups[i].gid;
        }
    } else if (writable_root && !spec_root_needs_writable(s->spec) &&
               spec_root_wants_writable(s->spec)) {
        /* The image's user is not known, and its programs may refuse to run as root. */
        spec->user = spec->group = CELL_INSIDE_UID;
    }
}

static bool runs_as_built(const struct start *s)
{
    return s->image_run_count > 0 && spec_runs_image_as_built(s->spec);
}

static bool has_code(const struct start *s)
{
    return (s->spec->sizes_omitted & SIZE_CODE) == 0;
}

/* Whether the function's program can only be its image's. */
static bool runs_only_image(const struct start *s)
{
    const bool is_program =
        strcmp(s->spec->runtime, "command") == 0 || strcmp(s->spec->runtime, "server") == 0;
    return runs_as_built(s) || (s->image_run_count > 0 && is_program && !has_code(s));
}

/* A program may also write into an /app that is empty at first. */
bool image_settings_keep_app(const struct start *s, bool writable_root)
{
    if (!runs_only_image(s) || spec_code_is_apart(s->spec)) {
        return false;
    }
    const bool may_write =
        runs_as_built(s) || fnmatch(RUNNER_APP_FOLDER, s->image_workdir, FNM_LEADING_DIR) == 0;
    return s->image_run->has_app || (writable_root && may_write && !has_code(s));
}

/* Beside a writable root, /opt/code is read-only even for an exec hold (agent/cell/workdir.h). */
static bool works_beside_code(const struct start *s, bool writable_root)
{
    return spec_code_is_apart(s->spec) && writable_root && s->hold == HOLD_EXEC;
}

/* On a read-only root, the code's mount is the only writable working directory of an exec hold. */
static const char *program_workdir(const struct start *s, const struct instance_place *place)
{
    if (s->hold == HOLD_EXEC && !place->writable_root &&
        (spec_code_is_apart(s->spec) || !s->image_run->has_app)) {
        return spec_code_folder(s->spec);
    }
    const char *path = s->image_workdir != nullptr ? s->image_workdir : "";
    return path[0] == '/' && path[1] != '\0' ? path : RUNNER_APP_FOLDER;
}

/* ---- Variables ---- */

/* The prefix is NAME=. Returns "" if the image does not set the variable. */
static const char *image_variable(const struct start *s, const char *prefix)
{
    for (size_t i = 0; i < s->image_env_count; i++) {
        if (strncmp(s->image_env[i].text, prefix, strlen(prefix)) == 0) {
            return s->image_env[i].text + strlen(prefix);
        }
    }
    return "";
}

static bool manifest_sets_port(const struct function_spec *f)
{
    bool sets = false;
    for (size_t i = 0; i < f->env_count; i++) {
        sets = sets || strcmp(f->env[i].key, "PORT") == 0;
    }
    return sets;
}

static void variable_add(struct image_variables *v, const char *key, const char *value)
{
    if (value[0] != '\0') {
        v->pairs[v->count++] = (struct pair){.key = key, .value = value};
    }
}

void image_settings_variables(const struct start *s, const struct instance_place *place,
                              struct image_variables *out)
{
    *out = (struct image_variables){.count = 0};
    if (user_applies(s, place->writable_root)) {
        const char *home = image_variable(s, "HOME=");
        variable_add(out, "HOME", home[0] != '\0' ? home : s->image_run->home);
        variable_add(out, "PATH", PATH_WITH_SBIN);
    }
    if (!runs_only_image(s) && !works_beside_code(s, place->writable_root)) {
        return;
    }
    variable_add(out, IMAGE_WORKDIR_VARIABLE, runs_as_built(s) ? "" : program_workdir(s, place));
    if (strcmp(s->spec->runtime, "server") != 0 || s->hold == HOLD_EXEC) {
        return;
    }
    const uint16_t port = image_run_http_port(s->image_run);
    if (port != 0 && !manifest_sets_port(s->spec) && image_variable(s, "PORT=")[0] == '\0') {
        (void)snprintf(out->port, sizeof out->port, "%u", port);
        variable_add(out, "SKEP_EXPOSED_PORT", out->port);
    }
    if (s->image_run->stop_signal != 0 && runs_as_built(s)) {
        (void)snprintf(out->signal, sizeof out->signal, "%u", s->image_run->stop_signal);
        variable_add(out, "SKEP_STOP_SIGNAL", out->signal);
    }
}

/* ---- Directories ---- */

static void mounts_remove(const char *target, struct cell_mount *mounts, size_t *count)
{
    size_t kept = 0;
    for (size_t i = 0; i < *count; i++) {
        if (strcmp(mounts[i].target, target) != 0) {
            memmove(&mounts[kept++], &mounts[i], sizeof *mounts);
        }
    }
    for (; *count > kept; --*count) {
        memset(&mounts[*count - 1], 0, sizeof *mounts);
    }
}

/* A cell takes no path with ".", ".." or extra slashes. */
static struct status workdir_fill(char out[CELL_STRING_BYTES_MAX], const char *path,
                                  struct errmsg *msg)
{
    size_t used = 0;
    for (size_t size; *path != '\0'; path += size + (path[size] == '/')) {
        size = strcspn(path, "/");
        if (size == 2 && strncmp(path, "..", 2) == 0) {
            const char *slash = memrchr(out, '/', used);
            used = slash != nullptr ? (size_t)(slash - out) : 0;
        } else if (used + 1 + size >= CELL_STRING_BYTES_MAX) {
            return status_fail(msg, STATUS_INVALID, "the image's WORKDIR is too long");
        } else if (size > 1 || (size == 1 && path[0] != '.')) {
            out[used++] = '/';
            memcpy(out + used, path, size);
            used += size;
        }
    }
    out[0] = '/';
    out[used > 0 ? used : 1] = '\0';
    return status_ok();
}

struct status image_settings_apply(const struct start *s, const struct instance_place *place,
                                   struct cell_spec *spec, struct errmsg *msg)
{
    TRY(image_run_check(s->image_run, s->image_run_count, msg));
    const bool is_step = s->spec->builder == BUILDER_STEP; /* Each command names its user. */
    if (!is_step) {
        image_settings_user(s, place->writable_root, spec);
    }
    const bool keeps_app = is_step || (s->saved_workdir_count == 0 &&
                                       image_settings_keep_app(s, place->writable_root));
    const bool root_has_app = keeps_app || (s->image_run_count > 0 && s->image_run->saved_app &&
                                            !spec_code_is_apart(s->spec));
    const char *code = spec_code_folder(s->spec);
    TRY(keeps_app || works_beside_code(s, place->writable_root)
            ? workdir_fill(spec->workdir, "/", msg)
            : status_ok());
    if (root_has_app) {
        mounts_remove(code, spec->mounts, &spec->mounts_count);
    }
    if (root_has_app || s->saved_workdir_count > 0) {
        mounts_remove(code, spec->layers, &spec->layers_count);
    }
    return runs_as_built(s) ? workdir_fill(spec->workdir, s->image_workdir, msg) : status_ok();
}
