#include "cli/deploy/volume_notes.h"

#include "cli/common/cli.h"
#include "cli/image/beneath.h"
#include "common/folders.h"
#include "common/function/layer_kind.h"
#include "common/hash.h"
#include "common/manifest/root.h"
#include "common/manifest/volumes.h"
#include "proto/image_run.h"
#include "proto/volumes.h"

#include <ctype.h>
#include <string.h>

enum { PATH_BYTES = IMAGE_RUN_TEXT_BYTES_MAX + 2, HASH_DIGITS = 6 };

struct unmounted {
    char paths[IMAGE_RUN_LIST_MAX][PATH_BYTES];
    size_t count;
};

/* An image may have a relative path, or a slash at the end. False: it names no directory. */
static bool path_normalize(const char *text, char out[PATH_BYTES])
{
    char clean[ROOT_PATH_BYTES_MAX + 1];
    if (!beneath_path_clean(text + strspn(text, "/"), clean, PATH_BYTES) || clean[0] == '\0') {
        return false;
    }
    (void)snprintf(out, PATH_BYTES, "/%.*s", IMAGE_RUN_TEXT_BYTES_MAX, clean);
    return true;
}

static bool is_temporary(const char *path)
{
    return path_is_within(path, "/tmp") || path_is_within(path, "/run") ||
           path_is_within(path, "/var/run") || path_is_within(path, "/var/tmp") ||
           path_is_within(path, "/dev") || path_is_within(path, "/sys");
}

/* In a directory that the sandbox needs, an application links to its volume. The variable with its
 * settings then has the path. */
static bool is_linked(const struct function_spec *spec, const char *path)
{
    char key[PATH_BYTES + 16];
    (void)snprintf(key, sizeof key, "\"%s\":\"/mnt/", path);
    for (size_t i = 0; i < spec->env_count; i++) {
        if (strstr(spec->env[i].value, key) != nullptr) {
            return true;
        }
    }
    return false;
}

/* A volume inside the directory counts too: its author has chosen what to keep. */
static bool is_mounted(const struct function_spec *spec, const char *path)
{
    for (size_t i = 0; i < spec->volumes_count; i++) {
        const char *mounted = spec->volumes[i].path;
        if (path_is_within(path, mounted) || path_is_within(mounted, path)) {
            return true;
        }
    }
    return false;
}

/* Mounts cannot be nested, so only the outermost directories count. */
static void path_add(struct unmounted *u, const char *path)
{
    size_t kept = 0;
    for (size_t i = 0; i < u->count; i++) {
        if (path_is_within(path, u->paths[i])) {
            return;
        }
    }
    for (size_t i = 0; i < u->count; i++) {
        if (!path_is_within(u->paths[i], path)) {
            memmove(u->paths[kept++], u->paths[i], PATH_BYTES);
        }
    }
    (void)snprintf(u->paths[kept], PATH_BYTES, "%s", path);
    u->count = kept + 1;
}

/* The namespace's functions share the names of volumes, so it has the function and the path. */
static void name_derive(const char *function, const char *path, struct name *out)
{
    const char *slash = strrchr(function, '/');
    char whole[NAME_BYTES_MAX + PATH_BYTES];
    (void)snprintf(whole, sizeof whole, "%s%s", slash != nullptr ? slash + 1 : function, path);
    for (char *at = whole; *at != '\0'; at++) {
        *at = isalnum((unsigned char)*at) != 0 ? (char)tolower((unsigned char)*at) : '-';
    }
    if (strlen(whole) <= NAME_BYTES_MAX) {
        (void)snprintf(out->text, sizeof out->text, "%.*s", NAME_BYTES_MAX, whole);
        return;
    }
    const uint64_t hash = hash_fnv1a(HASH_FNV1A, whole, strlen(whole));
    (void)snprintf(out->text, sizeof out->text, "%.*s-%06x", NAME_BYTES_MAX - 1 - HASH_DIGITS,
                   whole, (unsigned)(hash & 0xFFFFFF));
}

static void entries_print(FILE *to, const struct function_spec *spec, const struct unmounted *u,
                          bool of_python)
{
    const bool is_phi = spec->data_class != nullptr && strcmp(spec->data_class, "phi") == 0;
    for (size_t i = 0; i < u->count; i++) {
        struct name name;
        name_derive(spec->name, u->paths[i], &name);
        (void)fputs(i > 0 ? ", " : "", to);
        if (of_python) {
            (void)fprintf(to, "\"%s\": skep.Volume.from_name(\"%s\", create_if_missing=True)",
                          u->paths[i], name.text);
        } else if (is_phi) { /* It cannot write to a shared volume. */
            (void)fprintf(to, "%s: {directory: NAME, write: yes}", u->paths[i]);
        } else {
            (void)fprintf(to, "%s: {shared: %s}", u->paths[i], name.text);
        }
    }
}

static void cure_print(FILE *to, const struct function_spec *spec, const struct unmounted *u,
                       bool of_python)
{
    bool hides_code = false;
    (void)fprintf(to, "warning: %s: its image has VOLUME ", spec->name);
    for (size_t i = 0; i < u->count; i++) {
        (void)fprintf(to, "%s%s", i > 0 ? ", " : "", u->paths[i]);
        hides_code = hides_code || path_is_within(u->paths[i], spec_code_folder(spec));
    }
    (void)fprintf(to,
                  ", %s; to keep files there, %s (a new volume is empty, and hides the image's "
                  "files):\n",
                  spec_root_wants_writable(spec) ? "whose files are lost when an instance stops"
                                                 : "which is read-only",
                  spec->volumes_count > 0 ? "merge this into its volumes"
                  : of_python             ? "add this argument"
                                          : "add to skep.yaml");
    (void)fputs(of_python ? "  volumes={" : "  volumes: {", to);
    entries_print(to, spec, u, of_python);
    (void)fputs("}\n", to);
    if (hides_code && !of_python) {
        (void)fputs("  code: " CODE_APART_FOLDER "\n", to);
    }
}

static void obstacle_print(FILE *to, const struct function_spec *spec, const char *path)
{
    (void)fprintf(to, "warning: %s: its image has VOLUME ", spec->name);
    output_text(to, path);
    (void)fputs(", where no volume can be mounted, so no files are kept there; let the program "
                "write to a volume at another path, such as /data\n",
                to);
}

static bool can_mount(const char *path, bool of_python)
{
    struct errmsg ignored = {.text = ""};
    char linked[PATH_BYTES + sizeof "/mnt"];
    (void)snprintf(linked, sizeof linked, "%s%s", of_python ? "/mnt" : "", path);
    return strlen(path) <= VOLUME_PATH_BYTES_MAX &&
           status_is_ok(volumes_image_path_check(linked, &ignored));
}

void volume_notes_print(FILE *to, const struct function_spec *spec, const struct image_run *run,
                        bool of_python)
{
    const bool is_for_sandboxes = spec->sandbox_max > 0 && !spec->web;
    if (is_for_sandboxes) {
        return; /* A save keeps their files. */
    }
    struct unmounted u = {.count = 0};
    for (size_t i = 0; i < run->volumes_count && i < IMAGE_RUN_LIST_MAX; i++) {
        char path[PATH_BYTES];
        if (!path_normalize(run->volumes[i].text, path) || is_temporary(path) ||
            is_mounted(spec, path) || (of_python && is_linked(spec, path))) {
            continue;
        }
        if (can_mount(path, of_python)) {
            path_add(&u, path);
        } else {
            obstacle_print(to, spec, path);
        }
    }
    if (u.count > 0) {
        cure_print(to, spec, &u, of_python);
    }
}
