/* What a user's request demands: the permissions, and the scopes in which the asker needs them.
 * They follow from the request's row in access_rows.h and from the state. gate.c decides by
 * them. */
#ifndef SCHEDULER_CORE_ACCESS_DEMANDS_H
#define SCHEDULER_CORE_ACCESS_DEMANDS_H

#include "scheduler/core/base/core_internal.h"
#include "scheduler/state/access_private.h"

/* A peer as the state knows it at one moment. */
struct asker {
    const struct access *access;
    const struct access_user *user;
    const struct access_token *token;
    bool founder;      /* a root of the configuration, before the state has them */
    uint32_t withheld; /* the rights that its kind of credential cannot use */
    bool held;         /* to its rights */
    uint64_t now_ms;
};

struct asker asker_of(const struct core *c, const struct peer *p);

static inline uint32_t rights_in(const struct asker *k, const struct access_scope *scope)
{
    return k->founder ? RIGHTS_ALL
           : k->token != nullptr
               ? access_token_rights(k->access, k->token, scope, k->now_ms)
               : access_rights_usable(k->access, k->user, scope, k->now_ms) & ~k->withheld;
}

enum { DEMANDS_MAX = 10 };

/* One of those rights, in the scope or anywhere. */
struct demand {
    uint32_t rights;
    bool somewhere;
    struct access_scope scope;
};

struct request {
    const struct access_row *row;
    struct demand demands[DEMANDS_MAX];
    size_t count;
    const char *object;    /* for the audit log */
    struct name named;     /* room for it */
    const struct job *job; /* that it is about; NULL: none, or none that is there */
    bool own;
    bool lookup;   /* it reads nothing yet, and is authorized again before it does */
    bool absent;   /* what it would read does not exist */
    bool deleted;  /* a log of a namespace that does not exist any more */
    bool unowned;  /* a log that may be of a private namespace */
    bool outsider; /* a scrape in a private namespace, without a role within it */
};

/* Whether the asker has one of those rights in any scope. */
bool asker_has_somewhere(const struct asker *k, uint32_t rights);
/* Whether the scope is open to the asker's function.read: a private namespace is so only to a role
 * within it. */
bool asker_views_within(const struct asker *k, const struct access_scope *scope);
/* The invocations of a revoked former holder of the name are not the user's own. Those of a
 * restored backup are, although the user has joined this cluster after they were spawned. */
bool invocation_is_own(const struct core *c, const struct peer *p, const struct job *j);
/* The same for a user or a token of that name. */
bool invocation_is_of(const struct core *c, const char *user, const struct job *j);
/* Whether it is the user's own hold of a builder, which has neither an input nor an output. */
bool invocation_is_own_builder(const struct core *c, const struct peer *p, const struct job *j);
/* Whether a redrive would give another user's input to code that the asker may have written to
 * print it. A schedule's input comes from the manifest, which the function's deployers write. */
bool redrive_exposes_input(const struct core *c, const struct peer *p, const struct asker *k,
                           const struct job *j);
/* r->row is set, and the rest of r is zero. r borrows from m and from the state. */
void demands_fill(const struct core *c, const struct peer *p, const struct asker *k,
                  const struct message *m, struct request *r);
/* Finds the domain whose certificate a domain.add replaces. NULL: the action adds a domain, or
 * names another namespace. */
const struct domain *domain_renewed_by(const struct catalog *c, const struct admin *a);

#endif
