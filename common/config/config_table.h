/* The keys of a configuration file are a table with one row for each key. The row drives parsing,
 * validation, the default, freeing, and the key's line in docs/reference/configuration.md.
 *
 * A "record" is the struct that a table fills: a file's own, or an entry of one of its lists.
 *
 * Thread: the owner's; no shared state. */
#ifndef COMMON_CONFIG_CONFIG_TABLE_H
#define COMMON_CONFIG_CONFIG_TABLE_H

#include "common/config/config.h"
#include "common/formats/yamlkeys.h"

#include <stddef.h>

/* The type of a member, or of each entry of a list. */
enum config_kind {
    CONFIG_NUMBER, /* uint32_t or uint64_t, written in a unit */
    CONFIG_SWITCH, /* bool */
    CONFIG_WORD,   /* an enum or a bool that holds an index into `words` */
    CONFIG_NAME,   /* struct name */
    CONFIG_TEXT,   /* char *, on the heap */
    CONFIG_PARSED, /* whatever `parse` writes; the table does not free it */
    CONFIG_RECORD, /* a struct with the keys of `entry` */
};

enum config_shape {
    CONFIG_ONE,
    CONFIG_LIST,  /* a pointer to entries on the heap, and MEMBER_count */
    CONFIG_ARRAY, /* an array inside the record, and MEMBER_count */
    CONFIG_SET,   /* a list in the file, whose entries `parse` adds to one member */
};

struct config_key {
    const char *path;  /* with dots between sections; NULL ends a table */
    const char *alias; /* a second path of the same key, or NULL */
    enum config_kind kind;
    enum config_shape shape;
    size_t offset, size; /* the size of a list is that of one entry */
    size_t count_offset, count_size;
    const struct config_key *entry;

    bool required;
    bool needs_value; /* an unset template variable must not turn a protection off */
    bool unique;      /* among the entries of its list */
    bool negated;     /* the member of a switch holds the opposite */
    bool keyed;       /* the list is written as a mapping; `parse` or `finish` reads its keys */

    enum unit unit;
    uint64_t min, max;
    uint32_t entries_min, entries_max;
    const char *expected;     /* for errors: the form and the length of the list */
    const char *const *words; /* the only texts allowed, NULL-terminated */
    struct status (*check)(const char *text, struct errmsg *msg);
    struct status (*parse)(const struct yamlnode *scalar, void *member, struct errmsg *msg);

    /* Without a default, the member is zero. */
    uint64_t default_number;
    const char *default_text; /* as a file would write it */
    uint64_t (*default_of)(void);

    const char *help, *default_help; /* for the reference page, in Markdown */
};

/* A row begins with a shape and a kind. Define RECORD as the table's struct first. */
/* clang-format off */
#define MEMBER(member) (((RECORD *)nullptr)->member)
#define KEY(path_, member) \
    .path = (path_), .offset = offsetof(RECORD, member), .size = sizeof MEMBER(member)
#define ENTRIES(shape_, min_, max_) .shape = (shape_), .entries_min = (min_), .entries_max = (max_)
#define COUNTED(path_, member) \
    .path = (path_), .offset = offsetof(RECORD, member), .size = sizeof *MEMBER(member), \
    .count_offset = offsetof(RECORD, member##_count), .count_size = sizeof MEMBER(member##_count)
#define LIST(path_, member, min_, max_) COUNTED(path_, member), ENTRIES(CONFIG_LIST, min_, max_)
#define ARRAY(path_, member, min_) COUNTED(path_, member), \
    ENTRIES(CONFIG_ARRAY, min_, sizeof MEMBER(member) / sizeof *MEMBER(member))
#define SET(path_, member, max_) KEY(path_, member), ENTRIES(CONFIG_SET, 0, max_)

#define NUMBER(unit_, min_, max_) \
    .kind = CONFIG_NUMBER, .unit = UNIT_##unit_, .min = (min_), .max = (max_)
#define SWITCH(default_) .kind = CONFIG_SWITCH, .default_text = (default_)
#define WORD(words_, default_) .kind = CONFIG_WORD, .words = (words_), .default_text = (default_)
#define NAME .kind = CONFIG_NAME
#define TEXT(check_) .kind = CONFIG_TEXT, .check = (check_)
#define PATH TEXT(path_check)
#define ADDRESS TEXT(config_address_check)
#define LISTEN TEXT(config_listen_check)
#define PARSED(parse_) .kind = CONFIG_PARSED, .parse = (parse_)
#define RECORDS(keys) .kind = CONFIG_RECORD, .entry = (keys)

/* The rows that several daemons have. */
enum { CONFIG_DRILL_ALLOW_MAX = 32 };
#define DRILL_ALLOW \
    SET("drill.allow", drill.allow, CONFIG_DRILL_ALLOW_MAX), PARSED(config_fault_parse)
#define LOG_ROWS \
    {KEY("log.level", log.level), WORD(config_log_levels, "info"), \
     .help = "Lowest level that is logged"}, \
    {KEY("log.format", log.format), WORD(config_log_formats, "kv"), .help = "Format of log lines"}
/* clang-format on */

/* config_values.c has the checks and words of those rows. */
struct status config_address_check(const char *text, struct errmsg *msg);
struct status config_listen_check(const char *text, struct errmsg *msg);
struct status config_fault_parse(const struct yamlnode *n, void *set, struct errmsg *msg);
extern const char *const config_log_levels[], *const config_log_formats[];
/* The default limit of the store in data/store, which need not exist yet. */
uint64_t config_disk_limit(const char *data, const char *store, uint64_t bytes_min);
#define CONFIG_DISK_LIMIT_HELP "80% of the disk, at least 64Gi"

struct config_table {
    const struct config_key *keys;
    size_t size;  /* of the record */
    bool partial; /* no key of the top level is required */
    /* Checks the rules between keys, and sets the members that follow from others. */
    struct status (*finish)(const struct yamldoc *d, void *record, struct errmsg *msg);
    /* Frees the members that no row owns. It may be NULL. */
    void (*close)(void *record);
};

extern const struct config_table scheduler_config_table, agent_config_table, web_config_table,
    context_config_table;

/* Loads a document into a new record, and closes the document. `out` is the address of a pointer to
 * the table's struct. INVALID, LIMIT, NOMEM; the message names file, line and key. */
struct status config_table_take(const struct config_table *t, struct yamldoc *d, void *out,
                                struct errmsg *msg);
/* Frees a record and its members. The record may be NULL. */
void config_table_free(const struct config_table *t, void *record);
/* Frees the members of a record. */
void config_record_close(const struct config_key *keys, void *record);

/* Logs a warning for each of the keys (paths, ended by NULL) that is present without a value. */
void config_warn_without_value(const struct yamldoc *d, const char *const *paths);
/* Whether any key of a mapping has a value. The mapping may be NULL. */
bool config_has_values(const struct yamlnode *map);
/* Sets *member to a copy of the text, unless it is set. NOMEM. */
struct status config_text_default(char **member, const char *text);

/* config_directories.c has the section `directories` of agent.yaml. */
extern const struct config_key config_directory_keys[];
struct status config_directories_finish(const struct yamldoc *d, struct agent_config *c,
                                        struct errmsg *msg);

#endif
