#include "cli/deploy/deploy_warnings.h"

#include "cli/common/cli.h"
#include "common/manifest/keys.h"
#include "common/manifest/packages.h"
#include "proto/volumes.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <string.h>
#include <unistd.h>

#define VENV ".venv"

/* ---- The manifest ---- */

/* Other platforms install the requirements unasked; here the import would fail at the start. */
static void warn_of_requirements(FILE *to, const struct function_spec *m,
                                 const struct package_list *files)
{
    if (strcmp(m->runtime, "python") != 0 || m->image[0] != '\0' || packages_are_named(m) ||
        faccessat(files->root, "requirements.txt", F_OK, 0) != 0) {
        return;
    }
    for (size_t i = 0; i < files->count; i++) {
        const char *path = files->entries[i].path;
        if (fnmatch("*.dist-info", path, FNM_PATHNAME) == 0 ||
            fnmatch("*.egg-info", path, FNM_PATHNAME) == 0) {
            return;
        }
    }
    (void)fprintf(to, "requirements.txt is not installed; add packages: {python: requirements.txt} "
                      "to skep.yaml (see docs/guides/packages.md)\n");
}

static void warn_of_env(FILE *to, const struct function_spec *m, const struct package_list *files)
{
    for (size_t i = 0; i < m->env_count; i++) {
        const char *key = m->env[i].key, *value = m->env[i].value;
        if (strstr(value, VENV "/") != nullptr && package_list_omits(files, VENV)) {
            (void)fprintf(to,
                          "env.%s names " VENV ", which is left out; !" VENV "/ in " IGNORE_FILE
                          " includes it\n",
                          key);
        }
        if (value[0] != '\0' && variable_sounds_secret(key)) {
            (void)fprintf(to,
                          "env.%s looks like a secret, and env is neither rotated nor masked in "
                          "logs; skep secret set NAME, then secrets: [{name: NAME, env: %s}]\n",
                          key, key);
        }
    }
}

static void warn_of_rate(FILE *to, const struct function_spec *m)
{
    if (m->web && spec_rate_nano(m) != 0) {
        (void)fprintf(to, "limits.rate applies only to spawns and schedules, and limits no web "
                          "request; limit those in the app or in a proxy\n");
    }
}

/* runsc keeps every kind of lock in its own kernel, and has no option to refuse or forward them. */
static void warn_of_locks(FILE *to, const struct function_spec *m)
{
    size_t count = 0;
    if (m->isolation == nullptr || strcmp(m->isolation, "gvisor") != 0) {
        return;
    }
    for (size_t i = 0; i < m->volumes_count; i++) {
        const struct volume_use *v = &m->volumes[i];
        if (v->write || volume_is_cache(v)) {
            (void)fprintf(to, "%s%s", count++ > 0 ? ", " : "under gVisor, file locks in ", v->path);
        }
    }
    if (count > 0) {
        (void)fputs(" do not exclude other instances, so a shared SQLite database can lose data; "
                    "write to a unique name and rename it (see docs/guides/volumes.md)\n",
                    to);
    }
}

/* ---- The files ---- */

/* True only the first time. Each path in `told` ends with a NUL. */
static bool told_add(struct buffer *told, const char *path)
{
    for (size_t at = 0; at < told->size; at += strlen((const char *)told->data + at) + 1) {
        if (strcmp((const char *)told->data + at, path) == 0) {
            return false;
        }
    }
    status_ignore(buffer_append(told, path, strlen(path) + 1));
    return true;
}

void deploy_warnings_of_credentials(FILE *to, const struct package_list *files, struct buffer *told)
{
    const char *first = nullptr;
    size_t count = 0;
    for (size_t i = 0; i < files->credentials_count; i++) {
        const char *path = files->credentials[i];
        if (told_add(told, path) && ++count <= DEPLOY_WARNINGS_FILES_MAX) {
            first = count == 1 ? path : first;
            (void)fprintf(to, "%s%s", count > 1 ? ", " : "", path);
        }
    }
    if (count > DEPLOY_WARNINGS_FILES_MAX) {
        (void)fprintf(to, " and %zu more", count - DEPLOY_WARNINGS_FILES_MAX);
    }
    if (count > 0) {
        (void)fprintf(to,
                      " may hold credentials, and %s left out; use skep secret set, or add the "
                      "line !%s to " IGNORE_FILE " to upload that file\n",
                      count == 1 ? "is" : "are", first);
    }
}

static void warn_of_links(FILE *to, const struct package_list *files)
{
    size_t count = 0;
    for (size_t i = 0; i < files->count; i++) {
        const struct package_entry *e = &files->entries[i];
        if (e->target != nullptr && package_list_omits(files, e->path) &&
            ++count <= DEPLOY_WARNINGS_FILES_MAX) {
            (void)fprintf(to, "%s is a symbolic link to %s, which is left out\n", e->path,
                          e->target);
        }
    }
    if (count > DEPLOY_WARNINGS_FILES_MAX) {
        (void)fprintf(to, "%zu more symbolic links lead to files that are left out\n",
                      count - DEPLOY_WARNINGS_FILES_MAX);
    }
}

void deploy_warnings_print(FILE *to, const struct function_spec *spec,
                           const struct package_list *files, struct buffer *told)
{
    deploy_warnings_of_credentials(to, files, told);
    warn_of_links(to, files);
    if (spec != nullptr) {
        deploy_warnings_of_function(to, spec, files);
    }
}

void deploy_warnings_of_function(FILE *to, const struct function_spec *spec,
                                 const struct package_list *files)
{
    warn_of_requirements(to, spec, files);
    warn_of_env(to, spec, files);
    warn_of_rate(to, spec);
    warn_of_locks(to, spec);
}
