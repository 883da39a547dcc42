/* Vulnerability findings and their deadlines, a part of the catalog.
 *
 *     a report for each inventory opens findings -> the end of the scan closes those that no target
 *     has any more -> closed findings are kept as long as audit records
 *
 * A finding is one vulnerability with a fix, in one package, in one namespace or in the cluster
 * (nodes and shared images). It names the inventories that have it, so a new image or revision
 * does not restart its clock.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_VULNS_H
#define SCHEDULER_STATE_VULNS_H

#include "scheduler/state/inventories.h"

constexpr uint64_t VULN_DAY_MS = UINT64_C(24) * 3600 * 1000;
/* A finding that returns this soon after it was closed keeps its clock. */
#define VULN_REOPEN_MS (30 * VULN_DAY_MS)
#define VULN_EXCEPTION_MS_MAX (365 * VULN_DAY_MS)

enum {
    FINDINGS_BYTES_MAX = 64 << 20, /* shared by share_fits; the cluster's count as one holder */
    FINDING_BYTES = 2048,          /* what a finding counts, besides its inventories' digests */
    FINDING_KEY_BYTES = VULN_ID_BYTES_MAX + VULN_TEXT_BYTES_MAX + 2,
};

enum finding_state {
    FINDING_OPEN,
    FINDING_DUE_SOON, /* half of its time has passed */
    FINDING_OVERDUE,
    FINDING_EXCEPTED,
    FINDING_FIXED,     /* the affected version is gone */
    FINDING_WITHDRAWN, /* the scanner no longer reports the same version */
    FINDING_STATES
};

/* In the record, which owns its texts:
 * severity: the highest that a scanner gave, since raised_ms. first_severity: when it was found.
 * rating: a person's, which replaces both. due_ms: set when it is closed.
 * affected: names of targets, for the time after it is closed. inventories: their digests. */
struct catalog_finding {
    struct state_finding record;
    char *key;    /* "ID PACKAGE" */
    bool indexed; /* no later finding has the key */
    struct catalog_finding *prev, *next;
    UT_hash_handle hh;
};

struct finding_space {
    struct name name;               /* empty: the cluster */
    struct catalog_finding *open;   /* a list */
    struct catalog_finding *closed; /* a list, in the order of closing */
    struct catalog_finding *index;  /* of both, by key */
    uint64_t bytes;
    bool unscanned; /* only while the end of a scan is applied */
    UT_hash_handle hh;
};

struct vulns {
    struct inventory_table inventories;
    struct finding_space *spaces; /* none is empty */
    uint64_t bytes;               /* of the findings */
    uint64_t scanned_ms;          /* of the last scan that ended; 0: none has */
    struct name scanner;
    char scanned_by[2 * NAME_BYTES_MAX];
    uint64_t forgotten; /* findings that did not fit, or were dropped early for others */
};

/* The time to fix, by severity. */
struct vuln_deadlines {
    uint64_t ms[VULN_CRITICAL + 1];
};

/* vulns.c: changes. */

/* Creates the catalog's table when it has none. */
struct vulns *vulns_of(struct catalog *c);
/* INVALID, LIMIT; the message names the field. */
struct status vuln_report_check(const struct vuln_report *r, struct errmsg *msg);
/* On success, msg is empty or warns that findings did not fit. */
struct status vulns_apply_report(struct catalog *c, const struct command *cmd, struct errmsg *msg);
/* On success, msg says how many findings were closed. */
struct status vulns_apply_scan(struct catalog *c, const struct command *cmd, struct errmsg *msg);
struct status vulns_apply_decision(struct catalog *c, const struct command *cmd,
                                   struct errmsg *msg);
/* Follows any command that has succeeded. */
void vulns_follow(struct catalog *c, const struct command *cmd);

/* findings.c: one finding, and the table. */

struct vuln_deadlines vuln_deadlines_of(const struct catalog *c);
enum vuln_severity finding_severity(const struct state_finding *f);
uint64_t finding_due_ms(const struct state_finding *f, const struct vuln_deadlines *d);
enum finding_state finding_state_of(const struct state_finding *f, const struct vuln_deadlines *d,
                                    uint64_t now_ms);
/* Call before anything moves a deadline: each records the deadline that has been missed, of one
 * finding or of all. */
void finding_lateness_keep(const struct catalog *c, struct state_finding *f,
                           const struct vuln_deadlines *d);
void vulns_lateness_keep(struct catalog *c);
const char *finding_state_name(enum finding_state state);
/* Whether the text is the finding's ID or an alias, in any case. */
bool finding_is_named(const struct state_finding *f, const char *id);
/* Writes "image base, node n1 and 3 more", and returns the number of targets. */
size_t finding_affected(const struct state_finding *f, const struct scan_targets *targets,
                        bool with_nodes, char out[VULN_TEXT_BYTES_MAX + 1]);

/* Replaces a text of a record by a copy. */
void finding_text_set(const char **field, const char *text);
/* NULL: the namespace has no finding. */
struct finding_space *finding_space_find(const struct vulns *v, const char *space);
/* The latest finding of the key, which may be closed. s may be NULL. */
struct catalog_finding *finding_find(const struct finding_space *s, const char *id,
                                     const char *package);
/* Adds a copy of the record. */
struct catalog_finding *finding_add(struct vulns *v, const struct state_finding *from);
/* With its last finding, the namespace's entry goes too. */
void finding_remove(struct vulns *v, struct finding_space *s, struct catalog_finding *f);

void vulns_close(struct catalog *c);
/* What the table adds to the state's size. */
uint64_t vulns_bytes(const struct catalog *c);
/* As catalog_export, catalog_import and catalog_digest. */
struct status vulns_export(const struct catalog *c, struct arena *a, struct state *out);
struct status vulns_import(struct catalog *c, const struct state *s, struct errmsg *msg);
uint64_t vulns_digest(const struct catalog *c, uint64_t h);

#endif
