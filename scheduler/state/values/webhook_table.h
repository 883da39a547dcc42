/* The URLs that the leader posts to, and the alerts that the webhook has been told of: a part of
 * the catalog.
 *
 * A URL is stored like a secret. The log, Raft snapshots and backups are encrypted as a whole, and
 * a URL never enters a message, the audit log or the digest.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_VALUES_WEBHOOK_TABLE_H
#define SCHEDULER_STATE_VALUES_WEBHOOK_TABLE_H

#include "common/arena.h"
#include "common/hash.h"
#include "common/status.h"
#include "proto/message.h"

enum {
    WEBHOOK_URL_BYTES_MAX = 2048,
    WEBHOOK_CA_BYTES_MAX = 64 << 10,
    /* Further alerts are not recorded, so a new leader posts them again. */
    POSTED_ALERTS_MAX = 8192,
    POSTED_ALERT_ID_BYTES = 2 * (NAME_BYTES_MAX + 1),
};

enum webhook_kind { WEBHOOK_ALERTS, WEBHOOK_HEARTBEAT, WEBHOOK_KINDS };

/* Why a restored cluster does not use a URL. The state stores these numbers. */
enum webhook_pause {
    WEBHOOK_ACTIVE,
    WEBHOOK_UNTIL_RELEASE, /* of the held work */
    WEBHOOK_UNTIL_SET,     /* The URL comes from the backup of a cluster with another CA. */
    WEBHOOK_PAUSES
};

struct webhook {
    char *url; /* NULL: it is not set */
    char *ca;  /* PEM; empty: the system's CAs */
    char by[2 * NAME_BYTES_MAX];
    uint64_t index, time_ms; /* of the command that set or restored it */
    enum webhook_pause pause;
};

/* An alert whose beginning was posted, and whose end was not. */
struct posted_alert {
    char id[POSTED_ALERT_ID_BYTES]; /* KIND/OBJECT */
    struct name space;              /* empty: the cluster's */
    uint64_t since_ms;
    UT_hash_handle hh;
};

/* All zeros is empty. */
struct webhook_table {
    struct webhook of[WEBHOOK_KINDS];
    struct posted_alert *posted;
};

const char *webhook_name(enum webhook_kind kind);
/* INVALID; the message does not repeat the name, which may be a URL in the wrong place. */
struct status webhook_parse(const char *name, enum webhook_kind *out, struct errmsg *msg);
/* INVALID, LIMIT; the message repeats neither text. ca may be empty. */
struct status webhook_check(const char *url, const char *ca, struct errmsg *msg);
/* Writes a digest of both texts, by which a client can ask whether they are stored. NOMEM. */
struct status webhook_fingerprint(const char *url, const char *ca, char out[DIGEST_STRING_BYTES]);

/* Wipes the URLs. */
void webhook_table_close(struct webhook_table *t);
/* Applies command_webhook. INVALID, LIMIT; NOT_FOUND for the removal of a URL that is not set. */
struct status webhook_table_set(struct webhook_table *t, const struct command *cmd, uint64_t index,
                                uint64_t time_ms, struct errmsg *msg);
/* Applies command_alerts_posted. */
void webhook_table_record(struct webhook_table *t, const struct command_alerts_posted *posted);
/* Ends the pauses that wait for the release of held work. */
void webhook_table_release(struct webhook_table *t);

/* As catalog_export and catalog_import. */
struct status webhook_table_export(const struct webhook_table *t, struct arena *a,
                                   struct state *out);
struct status webhook_table_import(struct webhook_table *t, const struct state *s,
                                   struct errmsg *msg);
/* Continues catalog_digest. */
uint64_t webhook_table_digest(const struct webhook_table *t, uint64_t h);

#endif
