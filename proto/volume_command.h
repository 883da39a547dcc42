/* The temporary function of `skep volume` states its command in its environment. Any deployer can
 * state the same, so a statement grants nothing and hides nothing.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_VOLUME_COMMAND_H
#define PROTO_VOLUME_COMMAND_H

#include "proto/message.h"

#include <string.h>

#define VOLUME_COMMAND_PREFIX "skep-vol-" /* of the function's name */
#define VOLUME_COMMAND "VOLUME_COMMAND"   /* such as "get" */
#define VOLUME_DELETED "VOLUME_DELETED"   /* the volume that is deleted as a whole */

/* Whether a function has the name of a temporary function, with or without its namespace. */
static inline bool volume_command_is_temporary(const char *function)
{
    const char *slash = strchr(function, '/');
    return strncmp(slash != nullptr ? slash + 1 : function, VOLUME_COMMAND_PREFIX,
                   strlen(VOLUME_COMMAND_PREFIX)) == 0;
}

/* Returns one of these variables; empty if it is not a name, or this is another function. */
static inline struct name volume_command_stated(const struct function_spec *spec, const char *key)
{
    const bool temporary = volume_command_is_temporary(spec->name);
    struct name value;
    for (size_t i = 0; temporary && i < spec->env_count; i++) {
        const struct pair *p = &spec->env[i];
        if (strcmp(p->key, key) == 0 &&
            status_is_ok(name_parse("", p->value, strlen(p->value), &value, nullptr))) {
            return value;
        }
    }
    return (struct name){.text = ""};
}

/* Whether a missing shared volume is created for the function. Among the commands, only put. */
static inline bool volume_command_creates(const struct function_spec *spec)
{
    const struct name command = volume_command_stated(spec, VOLUME_COMMAND);
    return command.text[0] == '\0' || strcmp(command.text, "put") == 0;
}

#endif
