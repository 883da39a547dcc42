/* Writes YAML on one line, which yamldoc.h reads back the same.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FORMATS_YAML_WRITE_H
#define COMMON_FORMATS_YAML_WRITE_H

#include "common/formats/yamldoc.h"

/* Appends the text, in quotes where it needs them. NOMEM. */
struct status yaml_write_scalar(struct buffer *out, const char *text);
/* Appends the value. Where both are mappings, the keys that only `base` has are kept; base may be
 * NULL. NOMEM. */
struct status yaml_write_merged(struct buffer *out, const struct yamlnode *base,
                                const struct yamlnode *value);

#endif
