/* Writes the text of contexts.yaml.
 *
 * Thread: the owner's; no shared state. */
#ifndef COMMON_CONFIG_CONTEXT_YAML_H
#define COMMON_CONFIG_CONTEXT_YAML_H

#include "common/config/config.h"

/* Appends the contexts as YAML. LIMIT if the text is too long to be loaded, INVALID if a value is
 * not UTF-8, NOMEM; *out is unchanged then. */
struct status context_yaml_write(const struct context_config *c, struct buffer *out);

#endif
