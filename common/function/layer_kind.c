#include "common/function/layer_kind.h"

#include <string.h>

const struct layer_place layer_places[LAYER_KINDS] = {
    [LAYER_PYTHON] = {"python", LAYER_PYTHON_FOLDER, LAYER_PYTHON_FOLDER "/bin"},
    [LAYER_NPM] = {"npm", "/node_modules", "/node_modules/.bin"},
    [LAYER_CONDA] = {"conda", LAYER_CONDA_FOLDER, LAYER_CONDA_FOLDER "/bin"},
    [LAYER_MODELS] = {"models", LAYER_MODELS_FOLDER, nullptr},
    [LAYER_FILES] = {"files", LAYER_FILES_FOLDER, nullptr},
};

enum layer_kind layer_kind_find(const char *name)
{
    const size_t size = strcspn(name, ".");
    enum layer_kind kind = 0;
    while (kind < LAYER_KINDS && (strncmp(layer_places[kind].name, name, size) != 0 ||
                                  layer_places[kind].name[size] != '\0')) {
        kind++;
    }
    return kind;
}

bool layer_name_is(const char *image_name)
{
    return strncmp(image_name, LAYER_NAME_PREFIX, strlen(LAYER_NAME_PREFIX)) == 0;
}

bool layer_pin_is_step(const char *pin)
{
    return pin != nullptr && strncmp(pin, LAYER_STEP_NAME "@", strlen(LAYER_STEP_NAME "@")) == 0;
}
