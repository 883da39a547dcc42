/* The tables of an evidence export: its files, and the controls that they support. */
#ifndef CLI_EVIDENCE_CONTROLS_H
#define CLI_EVIDENCE_CONTROLS_H

#include <stddef.h>

#define EVIDENCE_AUDIT_DIRECTORY "audit"
#define EVIDENCE_AUDIT_FILE EVIDENCE_AUDIT_DIRECTORY "/records.jsonl"

enum {
    SOURCE_EXPECTATIONS_MAX = 4,
    SOURCE_ALERTS_MAX = 4,
    SOURCE_ACTIONS_MAX = 12,
    CONTROL_FILES_MAX = 10
};

/* It is a gap if a row's field `key` has another value, or if no row has that field. */
struct source_expectation {
    const char *key, *value, *gap;
};

/* A file is the answer to a query, the period's audit records of some actions, or, with neither,
 * the audit log. */
struct evidence_source {
    const char *file, *about;
    const char *query, *name; /* name: the query's argument; may be NULL */
    const char *omit;         /* a field that may quote a function's output */
    const char *begin, *end;  /* fields with a row's times: rows outside the period are left out */
    struct source_expectation expect[SOURCE_EXPECTATIONS_MAX];
    const char *alerts[SOURCE_ALERTS_MAX];   /* kinds that are a gap while they fire */
    const char *actions[SOURCE_ACTIONS_MAX]; /* an action, or its group, as in skep audit list */
    const char *daily;                       /* an action that has a record every day */
    const char *empty;                       /* the gap if there is no row; NULL: that is none */
};

struct control {
    const char *framework, *id, *about;
    const char *files[CONTROL_FILES_MAX];
    const char *operator_supplies; /* what no cluster can show; may be NULL */
};

extern const struct evidence_source evidence_sources[];
extern const size_t evidence_sources_count;
extern const struct control evidence_controls[];
extern const size_t evidence_controls_count;

#endif
