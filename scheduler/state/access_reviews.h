/* Access reviews. Each binding and API token is due one period after it was created or last
 * confirmed, and no sooner than one period after the cluster got reviews. Nothing ends by itself.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_ACCESS_REVIEWS_H
#define SCHEDULER_STATE_ACCESS_REVIEWS_H

#include "scheduler/state/access.h"
#include "scheduler/state/settings.h"

constexpr uint64_t REVIEW_EVERY_MS = UINT64_C(90) * 24 * 3600 * 1000;
enum { REVIEW_EVERY_MS_MIN = 1000 };

/* A binding or a token, as a review sees it. */
struct review_item {
    const struct access_binding *binding; /* NULL: it is the token */
    const struct access_token *token;
    const struct access_scope *scope;
    const struct access_review *review;
    uint64_t due_ms; /* 0: it expires before it would be due, or the cluster has no reviews */
    bool overdue;
};

uint64_t access_review_every_ms(const struct catalog *c);
/* Visits the bindings and tokens that are valid at that time. */
void access_reviews_each(const struct catalog *c, uint64_t at_ms,
                         void (*visit)(void *data, const struct review_item *item), void *data);
uint64_t access_reviews_overdue(const struct catalog *c, uint64_t at_ms);
/* Whether the user would confirm their own access: a binding of theirs, or a token that they
 * created. */
bool access_review_is_own(const struct access *a, const struct review_item *item, const char *user);

/* ---- While a command is applied ---- */

/* Call when the cluster's version has changed. */
void access_reviews_begin(struct catalog *c);
/* Returns the review of what replaces a binding or a token value that was created at created_ms.
 * Granting oneself a role again, or rotating a token, confirms nothing. */
struct access_review access_review_carried(const struct access *a, const struct access_review *old,
                                           uint64_t created_ms);
struct status access_reviews_apply_keep(struct catalog *c, const struct command *cmd,
                                        struct errmsg *msg);

#endif
