#include "common/manifest/packages.h"

#include "common/function/image_ref.h"
#include "common/manifest/build_keys.h"
#include "common/units.h"

#include <string.h>

const char *packages_file(const struct text *list, size_t count)
{
    const size_t mark = strlen(PACKAGES_FILE_MARK);
    return count == 1 && strncmp(list[0].text, PACKAGES_FILE_MARK, mark) == 0 ? list[0].text + mark
                                                                              : nullptr;
}

bool packages_are_named(const struct function_spec *s)
{
    return s->packages_python_count > 0 || s->packages_conda_count > 0 ||
           s->packages_npm_count > 0 || s->packages_models_count > 0 || packages_make_image(s);
}

bool packages_make_image(const struct function_spec *s)
{
    return s->packages_debian_count > 0 || s->image_source_count > 0 || spec_is_built(s);
}

bool registry_reference_is(const char *text)
{
    return strncmp(text, REGISTRY_SCHEME, strlen(REGISTRY_SCHEME)) == 0;
}

#define ALPHANUMERICS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

/* The error does not quote the text, which may hold a password. */
struct status registry_reference_check(const char *text, struct errmsg *msg)
{
    static const char pin[] = "@sha256:";
    const char *name = registry_reference_is(text) ? text + strlen(REGISTRY_SCHEME) : "";
    const char *end = name + strspn(name, ALPHANUMERICS "._-:/");
    struct digest digest;
    const bool pinned = strncmp(end, pin, strlen(pin)) == 0 &&
                        status_is_ok(digest_parse(end + strlen(pin), &digest, nullptr));
    return strspn(name, ALPHANUMERICS) > 0 && (*end == '\0' || pinned) &&
                   strlen(text) <= PACKAGES_TEXT_BYTES_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "is not " REGISTRY_SCHEME "[HOST/]NAME[:TAG][@sha256:DIGEST]; for a "
                             "private registry, run skopeo login");
}

struct status packages_script_check(const char *text, struct errmsg *msg)
{
    const char *name = text + (text[0] == '@');
    return strspn(name, ALPHANUMERICS) > 0 && name[strspn(name, ALPHANUMERICS "._-/")] == '\0'
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "is not the name of an npm package");
}

/* An entry becomes an argument of a tool, or a line of its input. */
struct status packages_entry_check(const char *text, struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    const char *file = packages_file(&(struct text){.text = text}, 1);
    const char *name = file != nullptr ? file : text;
    text_quote(name, strlen(name), quoted);
    if (file != nullptr && (file[0] == '/' || file[0] == '\0')) {
        return status_fail(msg, STATUS_INVALID,
                           "\"%s\" is not a path relative to the function's directory", quoted);
    }
    if (name[0] == '\0' || name[0] == '-' || name[0] == ' ' || strpbrk(name, "\t\r\n") != nullptr) {
        return status_fail(msg, STATUS_INVALID, "\"%s\" is not a %s", quoted,
                           file != nullptr ? "file name" : "package; put options into a file");
    }
    return status_ok();
}

const char *packages_model_folder(const char *entry, size_t *size)
{
    if (strncmp(entry, "./", 2) != 0) {
        return nullptr;
    }
    const char *path = entry + 2;
    *size = strlen(path);
    *size -= *size > 0 && path[*size - 1] == '/';
    return path;
}

/* Skips up to parts_max names with slashes between them. NULL: one of them is not a name. */
static const char *names_skip(const char *at, size_t parts_max)
{
    for (size_t parts = 1; strspn(at, ALPHANUMERICS "_") > 0; parts++, at++) {
        at += strspn(at, ALPHANUMERICS "._-+");
        if (*at != '/' || parts == parts_max) {
            return at;
        }
    }
    return nullptr;
}

/* Without empty parts, "." and "..". */
static bool is_plain_path(const char *at)
{
    do {
        const size_t size = strcspn(at, "/");
        if (size <= 2 && strspn(at, ".") == size) {
            return false;
        }
        at += size + (at[size] == '/');
    } while (*at != '\0');
    return true;
}

/* The errors do not quote a URL, which may hold a token. */
struct status packages_model_check(const char *text, struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    size_t size;
    const char *folder = packages_model_folder(text, &size);
    text_quote(text, strlen(text), quoted);
    if (strstr(text, "://") != nullptr) {
        return status_fail(msg, STATUS_INVALID, "is a URL; write the model's name, as OWNER/NAME");
    }
    if (text[0] == '.' || text[0] == '/' || text[0] == '~') {
        return folder != nullptr && is_plain_path(folder)
                   ? status_ok()
                   : status_fail(
                         msg, STATUS_INVALID,
                         "\"%s\" is not a directory below the function's, such as ./weights",
                         quoted);
    }
    const char *end = names_skip(text, 2);
    end = end != nullptr && *end == '@' ? names_skip(end + 1, SIZE_MAX) : end;
    return end != nullptr && (*end == '\0' || *end == ' ') && strpbrk(end, "\t\r\n") == nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "\"%s\" is neither OWNER/NAME[@REVISION] [PATTERN...] nor ./DIRECTORY",
                             quoted);
}

static bool layer_key_is(const char *key)
{
    const char *dot = strchr(key, '.');
    const size_t size =
        dot != nullptr ? strspn(dot + 1, "abcdefghijklmnopqrstuvwxyz0123456789-") : 0;
    return layer_kind_find(key) != LAYER_KINDS && strlen(key) <= NAME_BYTES_MAX &&
           (dot == nullptr || (size > 0 && dot[1 + size] == '\0'));
}

struct status packages_layer_check(const char *key, const char *image, struct errmsg *msg)
{
    struct image_ref ref;
    TRY(image_ref_parse(image, &ref, msg));
    return layer_key_is(key) && ref.pinned && ref.space.text[0] == '\0' &&
                   !digest_is_zero(&ref.digest)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "is not KIND[.PART] with NAME@sha256:DIGEST");
}

struct status packages_built_check(const struct function_spec *s, struct errmsg *msg)
{
    size_t lacking[LAYER_KINDS] = {[LAYER_PYTHON] = s->packages_python_count,
                                   [LAYER_NPM] = s->packages_npm_count,
                                   [LAYER_CONDA] = s->packages_conda_count};
    for (size_t i = 0, size; i < s->packages_models_count; i++) {
        const bool is_folder = packages_model_folder(s->packages_models[i].text, &size) != nullptr;
        lacking[is_folder ? LAYER_FILES : LAYER_MODELS]++;
    }
    if (s->image_source_count > 0 && strchr(s->image, '@') == nullptr) {
        return status_fail(msg, STATUS_INVALID, "image: was not copied; deploy with skep deploy");
    }
    if (spec_is_built(s) && strchr(s->image, '@') == nullptr) {
        return status_fail(msg, STATUS_INVALID, "image: was not built; deploy with skep deploy");
    }
    const char *key = s->packages_debian_count > 0 && !spec_is_built(s) && !layer_name_is(s->image)
                          ? "debian"
                          : nullptr;
    for (enum layer_kind kind = 0; kind < LAYER_KINDS; kind++) {
        for (size_t i = 0; i < s->layers_count; i++) {
            lacking[kind] = layer_kind_find(s->layers[i].key) == kind ? 0 : lacking[kind];
        }
        key =
            lacking[kind] > 0 ? layer_places[kind == LAYER_FILES ? LAYER_MODELS : kind].name : key;
    }
    return key == nullptr ? status_ok()
                          : status_fail(msg, STATUS_INVALID,
                                        "packages.%s: was not built; deploy with skep deploy", key);
}
