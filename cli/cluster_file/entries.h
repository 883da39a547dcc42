/* What a cluster file describes apart from hosts, in one form for the file and for the cluster: a
 * list of entries with fields. A table names each field's key, which is also the option that sets
 * it.
 *
 * Thread: one. Running out of memory is fatal. */
#ifndef CLI_CLUSTER_FILE_ENTRIES_H
#define CLI_CLUSTER_FILE_ENTRIES_H

#include "common/arena.h"
#include "common/formats/yamldoc.h"

/* In the order in which they are set. They are removed in the opposite order. */
enum entry_kind {
    ENTRY_ROLE,
    ENTRY_NAMESPACE,
    ENTRY_SSO,
    ENTRY_BINDING,
    ENTRY_SETTING,
    ENTRY_DOMAIN,
    ENTRY_POOL,
    ENTRY_BACKUP,
    ENTRY_WEBHOOK,
    ENTRY_KINDS
};

enum field_type {
    FIELD_TEXT,
    FIELD_LIST,   /* the option takes it with commas */
    FIELD_SWITCH, /* yes or no */
    FIELD_FLAG,   /* the same, but the option has no value */
    FIELD_AMOUNT,
    FIELD_FILE,     /* the cluster tells only whether it has the content */
    FIELD_PAIRS,    /* a mapping; each pair is a field KEY.NAME */
    FIELD_OF_HOSTS, /* of a pool's runner; file_hosts.h reads it */
};

struct field_row {
    enum entry_kind kind;
    const char *key;
    enum field_type type;
    const char *shown; /* in the cluster's record; NULL: the key */
    enum unit unit;
    bool of_size; /* a pool's node replaces it */
};
/* Up to a NULL key. */
extern const struct field_row field_rows[];

#define FIELD_STORED "stored"

struct entry_field {
    const struct field_row *row;
    const char *key;
    const char *value; /* equal values have equal texts; NULL: it cannot be compared */
    /* As a file or an option has it. NULL: in the cluster the default, and in a file a missing
     * file. */
    const char *given;
    const struct yamlnode *node;
    struct entry_field *prev, *next;
};

struct entry {
    enum entry_kind kind;
    const char *name;                /* empty for single sign-on and the backup schedule */
    const char *user, *role, *scope; /* of a binding */
    const char *id;                  /* of a binding in the cluster */
    const char *stays;               /* why --prune leaves it; NULL: it may be removed */
    bool is_unlisted;                /* access that an export has only as a comment */
    bool is_expected;                /* access that is no drift, although the file lacks it */
    const struct yamlnode *node;     /* NULL in the cluster */
    struct entry_field *fields;
    struct entry *prev, *next;
};

/* All zeros is empty. */
struct entries {
    struct arena arena;
    struct entry *of_kind[ENTRY_KINDS];
};

const char *entry_kind_name(enum entry_kind kind);
void entries_close(struct entries *all);
/* Returns a text that lives as long as the entries. */
char *entries_text(struct entries *all, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* The name is copied. */
struct entry *entries_add(struct entries *all, enum entry_kind kind, const char *name);
struct entry *entries_add_binding(struct entries *all, const char *user, const char *role,
                                  const char *scope);
/* Gives a binding another user. */
void entry_set_user(struct entries *all, struct entry *e, const char *user);
/* NULL: there is none. */
struct entry *entries_find(const struct entries *all, enum entry_kind kind, const char *name);

const struct field_row *field_row_find(enum entry_kind kind, const char *key);
/* The texts are borrowed. */
struct entry_field *entry_put(struct entries *all, struct entry *e, const struct field_row *row,
                              const char *value, const char *given);
/* NULL: there is none. e may be NULL. */
struct entry_field *entry_field(const struct entry *e, const char *key);
/* Returns the text by which an amount is compared. */
const char *entries_amount(struct entries *all, enum unit unit, uint64_t amount);

#endif
