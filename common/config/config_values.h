/* What the files of both daemons have in common: checked texts, words, the log's part. Shared by
 * config_scheduler.c and config_agent.c.
 *
 * Thread: the owner's; no shared state. */
#ifndef COMMON_CONFIG_CONFIG_VALUES_H
#define COMMON_CONFIG_CONFIG_VALUES_H

#include "common/config/config.h"
#include "common/formats/yamldoc.h"

#include <stddef.h>

enum text_kind {
    TEXT_NAME,
    TEXT_PATH,
    TEXT_ADDRESS,
    TEXT_LISTEN,
    TEXT_KEY,
    TEXT_BACKUP,
    TEXT_ENDPOINT,
    TEXT_REGION
};

/* One text: checked, then moved from the loaded struct into the result; names are copied. */
struct text_row {
    const char *path;
    enum text_kind kind;
    size_t text_offset;
    size_t out_offset;
};
#define TEXT_ROW(path_, kind_, raw_, raw_member, out_, out_member)                                 \
    {                                                                                              \
        (path_), (kind_), offsetof(raw_, raw_member), offsetof(out_, out_member)                   \
    }

NODISCARD struct status config_texts_take(const struct yamldoc *d, const struct text_row *rows,
                                          size_t count, void *raw, void *out, struct errmsg *msg);
/* The place of text among the words, into *out; nothing is done without a text. */
NODISCARD struct status config_word_take(const struct yamldoc *d, const char *path,
                                         const char *const *words, const char *text, unsigned *out,
                                         struct errmsg *msg);
/* A boolean as yamldoc_bool reads it; nothing is done without a text. */
NODISCARD struct status config_bool_take(const struct yamldoc *d, const char *path,
                                         const char *text, bool *out, struct errmsg *msg);

struct raw_log {
    char *level;
    char *format;
};

extern const cyaml_schema_field_t config_log_fields[];
NODISCARD struct status config_log_take(const struct yamldoc *d, const struct raw_log *raw,
                                        struct config_log *out, struct errmsg *msg);

struct raw_drill {
    char **allow;
    uint32_t allow_count;
};

extern const cyaml_schema_field_t config_drill_fields[];
NODISCARD struct status config_drill_take(const struct yamldoc *d, const struct raw_drill *raw,
                                          struct config_drill *out, struct errmsg *msg);

/* Logs a warning for each of the keys (paths, ended by NULL) that is present without a value. Call
 * it before yamldoc_load. */
void config_warn_without_value(const struct yamldoc *d, const char *const *paths);

/* Says so once, where a failure was for want of memory. */
NODISCARD struct status config_nomem_named(const struct yamldoc *d, struct status s,
                                           struct errmsg *msg);

/* config_directories.c: the section `directories` of agent.yaml. */
NODISCARD struct status config_directories_take(const struct yamldoc *d, struct agent_config *c,
                                                struct errmsg *msg);

#endif
