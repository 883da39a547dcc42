/* proto/version_own.c of the next version, which brings a made-up feature: functions with the
 * variable MADE_UP in their environment. The linker hands over what asks for a need. */
#include "proto/need.h"
#include "proto/version.h"

#include <string.h>

const struct version_range version_own = {.min = VERSION_OLDEST, .max = VERSION_LATEST + 1};

struct need __real_command_need(const struct command *c);
struct need __wrap_command_need(const struct command *c);
struct need __wrap_function_spec_need(const struct function_spec *f);

struct need __wrap_function_spec_need(const struct function_spec *f)
{
    for (size_t i = 0; i < f->env_count; i++) {
        if (strcmp(f->env[i].key, "MADE_UP") == 0) {
            return (struct need){.version = VERSION_LATEST + 1, .what = "env.MADE_UP"};
        }
    }
    return (struct need){.version = 1, .what = ""};
}

struct need __wrap_command_need(const struct command *c)
{
    const struct need need = c->type == COMMAND_DEPLOY
                                 ? __wrap_function_spec_need(c->command_deploy.spec)
                                 : (struct need){.version = 1, .what = ""};
    return need.version > 1 ? need : __real_command_need(c);
}
