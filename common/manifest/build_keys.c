#include "common/manifest/build_keys.h"

#include "common/folders.h"
#include "common/function/layer_kind.h"
#include "common/manifest/key_rows.h"
#include "common/manifest/packages.h"
#include "common/manifest/volumes.h"
#include "proto/volumes.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { PATH_BYTES_MAX = 1023, CACHES_MAX = 4, ENTRIES_MAX = 64 };

static bool is_set(const char *text)
{
    return text != nullptr && text[0] != '\0';
}

const struct base_release *base_release_find(const char *image)
{
    static const struct base_release releases[] = {
        {BASE_IMAGE_DEFAULT, "bookworm", "3.11"},
        {BASE_IMAGE_PREFIX "bookworm", "bookworm", "3.11"},
        {BASE_IMAGE_PREFIX "trixie", "trixie", "3.13"},
    };
    for (size_t i = 0; i < countof(releases); i++) {
        if (strcmp(releases[i].image, image) == 0) {
            return &releases[i];
        }
    }
    return nullptr;
}

bool spec_is_built(const struct function_spec *spec)
{
    return is_set(spec->build_from);
}

bool spec_has_dockerfile(const struct function_spec *spec)
{
    return spec_is_built(spec) && spec->build_from[0] == '.';
}

bool spec_has_context(const struct function_spec *spec)
{
    return is_set(spec->build_context);
}

/* ---- Single values ---- */

static struct status line_check(const char *text, struct errmsg *msg)
{
    return strpbrk(text, "\r\n") == nullptr ? status_ok()
                                            : status_fail(msg, STATUS_INVALID, "must be one line");
}

static bool leads_up(const char *path)
{
    for (const char *at = path; (at = strstr(at, "..")) != nullptr; at += 2) {
        if ((at == path || at[-1] == '/') && (at[2] == '/' || at[2] == '\0')) {
            return true;
        }
    }
    return false;
}

static struct status source_check(const char *text, struct errmsg *msg)
{
    return text[0] == '/' || text[0] == '~' || text[0] == '\0' || leads_up(text)
               ? status_fail(msg, STATUS_INVALID, "must be a path inside the function's directory")
               : line_check(text, msg);
}

/* A remote deploy hands back only files with this ending. */
static struct status lock_check(const char *text, struct errmsg *msg)
{
    const char *ending = strrchr(text, '.');
    if (ending == nullptr || strcmp(ending, ".lock") != 0) {
        return status_fail(msg, STATUS_INVALID, "must end in .lock");
    }
    return source_check(text, msg);
}

static struct status cache_check(const char *text, struct errmsg *msg)
{
    return text[0] != '/' || text[strspn(text, "/.")] == '\0' || leads_up(text)
               ? status_fail(msg, STATUS_INVALID, "must be an absolute path, such as /root/.cache")
               : line_check(text, msg);
}

static struct status mode_check(const char *text, struct errmsg *msg)
{
    const size_t digits = strspn(text, "01234567");
    return text[digits] == '\0' && (digits == 3 || digits == 4)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "must be an octal mode, such as 755");
}

static struct status user_check(const char *text, struct errmsg *msg)
{
    return strpbrk(text, " \t\r\n\"'\\") == nullptr && text[0] != ':' && text[0] != '-'
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "must be USER or USER:GROUP, by name or number");
}

static struct status variable_check(const char *key, const char *value, struct errmsg *msg)
{
    TRY(manifest_env_check(key, value, msg));
    return line_check(value, msg);
}

static struct status volume_check(const char *path, const char *name, struct errmsg *msg)
{
    if (strlen(path) > VOLUME_PATH_BYTES_MAX) {
        return status_fail(msg, STATUS_INVALID, "the path has more than %d bytes",
                           VOLUME_PATH_BYTES_MAX);
    }
    TRY(volumes_path_check(path, msg));
    if (path_is_within(path, LAYER_FILES_FOLDER) || path_is_within(path, CODE_APART_FOLDER)) {
        return status_fail(msg, STATUS_INVALID,
                           "a step needs " LAYER_FILES_FOLDER " and " CODE_APART_FOLDER
                           " for code; choose another path, such as /data");
    }
    return volumes_name_check(name, msg);
}

struct status build_keys_from_check(const char *text, struct errmsg *msg)
{
    if (strncmp(text, BASE_IMAGE_PREFIX, strlen(BASE_IMAGE_PREFIX)) == 0 &&
        base_release_find(text) == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "Skep's base images are skep:debian, skep:bookworm and skep:trixie");
    }
    if (text[0] == '.' && (text[1] != '/' || text[strlen(text) - 1] == '/' || leads_up(text))) {
        return status_fail(msg, STATUS_INVALID,
                           "must be a file inside the function's directory, such as ./Dockerfile");
    }
    return line_check(text, msg);
}

struct status build_keys_context_check(const char *text, struct errmsg *msg)
{
    if (text[0] == '/' || text[0] == '~' || leads_up(text)) {
        return status_fail(msg, STATUS_INVALID,
                           "must be inside the function's directory, such as ./api; for a larger "
                           "context, move skep.yaml up");
    }
    if (strpbrk(text, "*?[\\") != nullptr) {
        return status_fail(msg, STATUS_INVALID, "must not have any of * ? [ \\");
    }
    return line_check(text, msg);
}

/* clang-format off */
static const struct manifest_key step_volume_keys[] = {
    {.path = "shared", .kind = MANIFEST_TEXT, .flags = KEY_REQUIRED},
    {.path = "write", .kind = MANIFEST_SWITCH},
    {0},
};

#define RECORD struct step_spec
const struct manifest_key build_keys_of_step[] = {
    {TEXT("run", run), .bytes_max = MANIFEST_STEP_BYTES_MAX, .flags = KEY_SENSITIVE,
     .help = "Commands for `/bin/sh -e`."},
    {LIST("secrets", RECORDS, secrets, 0, MANIFEST_SECRETS_MAX), .entry = manifest_step_secret_keys,
     .flags = KEY_SHORTHAND, .expected = "a list of secret names, such as [token]",
     .help = "With `run`: secrets, as files in `/run/secrets`."},
    {LIST("cache", TEXTS, cache, 0, CACHES_MAX), .bytes_max = PATH_BYTES_MAX, .check = cache_check,
     .expected = "a list of directories, such as [/root/.cache]",
     .help = "With `run`: directories that later builds reuse, and that stay out of the image."},
    {LIST("volumes", PAIRS, volumes, 0, VOLUMES_MAX - 1), .bytes_max = NAME_BYTES_MAX,
     .check_pair = volume_check, .entry = step_volume_keys,
     .help = "With `run`: shared volumes by their paths, each as `NAME`, or read-only as "
             "`{shared: NAME, write: no}`."},
    {LIST("read_only", TEXTS, read_only, 0, VOLUMES_MAX - 1), .flags = KEY_DERIVED,
     .bytes_max = VOLUME_PATH_BYTES_MAX},
    {SWITCH("gpu", gpu), .help = "With `run`: uses `resources.gpu`, or else any one GPU."},
    {SWITCH("code", code),
     .help = "With `run`: runs in `/app` with the function's code, and again after each edit."},
    {SWITCH("before_packages", before_packages),
     .help = "With `run`: runs before the package layers are built, and without them."},
    {SWITCH("force", force), .help = "With `run`: runs at each deploy."},
    {TEXT("lock", lock), .bytes_max = PATH_BYTES_MAX, .check = lock_check,
     .help = "With `run` and `resolve`: a lock file, whose text `run` gets as `$1`."},
    {TEXT("resolve", resolve), .bytes_max = MANIFEST_STEP_BYTES_MAX,
     .flags = KEY_SENSITIVE,
     .help = "Commands that print the text of `lock`, if that file is missing or out of date."},
    {TEXT("copy", copy), .bytes_max = PATH_BYTES_MAX, .check = source_check,
     .help = "File, directory or pattern to copy into the image."},
    {TEXT("to", to), .bytes_max = PATH_BYTES_MAX, .check = line_check,
     .help = "Required with `copy`: the path in the image. A final `/` means a directory."},
    {LIST("exclude", TEXTS, exclude, 0, ENTRIES_MAX), .bytes_max = PATH_BYTES_MAX,
     .check = source_check, .expected = "a list of patterns, such as [\"*.md\"]",
     .help = "With `copy`: patterns to leave out."},
    {TEXT("mode", mode), .check = mode_check, .help = "With `copy`: the octal mode of the files."},
    {LIST("debian", TEXTS, debian, 0, PACKAGES_MAX), .bytes_max = PACKAGES_TEXT_BYTES_MAX,
     .check = packages_entry_check, .expected = "a list of packages",
     .help = "Debian packages to install at this point, without a lock file."},
    {TEXT("dockerfile", dockerfile), .bytes_max = MANIFEST_STEP_BYTES_MAX, .flags = KEY_SENSITIVE,
     .help = "Dockerfile instructions, without `FROM`."},
    {LIST("env", PAIRS, env, 0, ENTRIES_MAX), .bytes_max = MANIFEST_ENV_VALUE_BYTES_MAX,
     .flags = KEY_SENSITIVE, .check_pair = variable_check,
     .help = "Variables of the image. With `run`: of that step alone."},
    {TEXT("workdir", workdir), .bytes_max = PATH_BYTES_MAX, .check = line_check,
     .help = "Working directory of the image. With `run`: of that step alone."},
    {TEXT("user", user), .bytes_max = 127, .check = user_check,
     .help = "`USER[:GROUP]` of the image. With `run`: of that step alone. With `copy`: the "
             "owner."},
    {LIST("entrypoint", TEXTS, entrypoint, 0, MANIFEST_COMMAND_ARGS_MAX),
     .bytes_max = PATH_BYTES_MAX, .help = "Replaces the image's `ENTRYPOINT` and `CMD`."},
    {FIELD("has_entrypoint", MANIFEST_SWITCH, has_entrypoint), .flags = KEY_DERIVED},
    {0},
};
#undef RECORD
/* clang-format on */

/* ---- Rules between keys ---- */

/* kinds: the steps that may have the key. A step without such a main key configures the image. */
struct key_use {
    const char *key;
    bool given, configures;
    const char *kinds;
};

/* c->key holds the step's path. */
static struct status step_rules(const struct manifest_checker *c, const struct step_spec *s)
{
    const struct key_use uses[] = {
        {"run", is_set(s->run), false, "run"},
        {"copy", is_set(s->copy), false, "copy"},
        {"debian", s->debian_count > 0, false, "debian"},
        {"dockerfile", is_set(s->dockerfile), false, "dockerfile"},
        {"secrets", s->secrets_count > 0, false, "run"},
        {"cache", s->cache_count > 0, false, "run"},
        {"volumes", s->volumes_count > 0, false, "run"},
        {"gpu", s->gpu, false, "run"},
        {"code", s->code, false, "run"},
        {"before_packages", s->before_packages, false, "run"},
        {"force", s->force, false, "run"},
        {"lock", is_set(s->lock), false, "run"},
        {"resolve", is_set(s->resolve), false, "run"},
        {"to", is_set(s->to), false, "copy"},
        {"exclude", s->exclude_count > 0, false, "copy"},
        {"mode", is_set(s->mode), false, "copy"},
        {"env", s->env_count > 0, true, "run"},
        {"workdir", is_set(s->workdir), true, "run"},
        {"user", is_set(s->user), true, "run copy"},
        {"entrypoint", s->has_entrypoint, true, ""},
    };
    const size_t used = strlen(c->key);
    const char *kind = nullptr;
    bool any = false;
    for (const struct key_use *u = uses; u < uses + countof(uses); u++) {
        any = any || u->given;
        kind = kind == nullptr && u->given && strcmp(u->key, u->kinds) == 0 ? u->key : kind;
        if (u->given && (kind != nullptr ? strstr(u->kinds, kind) == nullptr : !u->configures)) {
            (void)snprintf(c->key + used, MANIFEST_KEY_BYTES - used, ".%s", u->key);
            return kind != nullptr
                       ? status_fail(c->msg, STATUS_INVALID, "cannot be in one step with %s", kind)
                       : status_fail(c->msg, STATUS_INVALID, "needs %s in its step", u->kinds);
        }
    }
    if (is_set(s->copy) && !is_set(s->to)) {
        return status_fail(c->msg, STATUS_INVALID, "copy needs the key to, a path in the image");
    }
    if (is_set(s->lock) != is_set(s->resolve)) {
        return status_fail(c->msg, STATUS_INVALID, "needs both lock and resolve, or neither");
    }
    return any ? status_ok() : status_fail(c->msg, STATUS_INVALID, "is empty");
}

struct status build_keys_rules(const struct manifest_checker *c, const struct function_spec *spec)
{
    if ((spec->build_args_count > 0 || is_set(spec->build_target)) && !spec_has_dockerfile(spec)) {
        (void)snprintf(c->key, MANIFEST_KEY_BYTES, "build.%s",
                       spec->build_args_count > 0 ? "args" : "target");
        return status_fail(c->msg, STATUS_INVALID, "needs image: ./Dockerfile");
    }
    if (spec_has_context(spec) && !spec_has_dockerfile(spec)) {
        (void)snprintf(c->key, MANIFEST_KEY_BYTES, "build.context");
        return status_fail(c->msg, STATUS_INVALID, "needs image: ./Dockerfile");
    }
    bool has_packages = false;
    for (size_t i = 0; i < spec->build_steps_count; i++) {
        const struct step_spec *s = &spec->build_steps[i];
        (void)snprintf(c->key, MANIFEST_KEY_BYTES, "build.steps[%zu]", i);
        TRY(step_rules(c, s));
        if (s->before_packages && has_packages) {
            return status_fail(c->msg, STATUS_INVALID,
                               "has before_packages, so all earlier commands need that key too");
        }
        has_packages = has_packages || (is_set(s->run) && !s->before_packages);
    }
    return status_ok();
}
