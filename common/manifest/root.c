#include "common/manifest/root.h"

#include "common/function/layer_kind.h"
#include "common/manifest/build_keys.h"
#include "common/manifest/sizes.h"

#include <string.h>

static bool is_set(const char *text)
{
    return text != nullptr && text[0] != '\0';
}

static bool has_root_or_default(const struct function_spec *spec)
{
    return is_set(spec->root) || (spec->sizes_omitted & SIZE_ROOT) != 0;
}

bool spec_root_needs_writable(const struct function_spec *spec)
{
    return is_set(spec->root) && strcmp(spec->root, "writable") == 0;
}

bool spec_root_wants_writable(const struct function_spec *spec)
{
    if (is_set(spec->root)) {
        return spec_root_needs_writable(spec);
    }
    return spec_runs_image_as_built(spec) || (has_root_or_default(spec) && is_set(spec->image) &&
                                              (spec->sandbox_max > 0 || spec_is_built(spec)));
}

bool spec_runs_image_as_built(const struct function_spec *spec)
{
    if (!has_root_or_default(spec) || !is_set(spec->image) || !is_set(spec->runtime)) {
        return false;
    }
    const bool is_job = strcmp(spec->runtime, "command") == 0 && spec->command_count == 0;
    const bool is_server = strcmp(spec->runtime, "server") == 0 && spec->server_count == 0;
    return is_job || is_server;
}

bool spec_has_workstations(const struct function_spec *spec)
{
    return has_root_or_default(spec);
}

bool spec_code_is_apart(const struct function_spec *spec)
{
    return is_set(spec->code) && strcmp(spec->code, CODE_APART_FOLDER) == 0;
}

const char *spec_code_folder(const struct function_spec *spec)
{
    return spec_code_is_apart(spec) ? CODE_APART_FOLDER : LAYER_FILES_FOLDER;
}
