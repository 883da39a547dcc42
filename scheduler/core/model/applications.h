/* Which application a function belongs to. Nothing is stored for this, since it follows from the
 * function's lease and its key `application`. Each function is in exactly one application.
 *
 * Thread: the core's; no state. */
#ifndef SCHEDULER_CORE_MODEL_APPLICATIONS_H
#define SCHEDULER_CORE_MODEL_APPLICATIONS_H

#include "scheduler/state/catalog.h"

/* If applications of several kinds have one name, that name means the first kind. */
enum application_kind {
    APPLICATION_DEPLOYED, /* the permanent functions with one value of the key `application` */
    APPLICATION_FUNCTION, /* a permanent function without that key */
    APPLICATION_RUN,      /* the functions of one lease */
};

struct application_id {
    struct name name; /* qualified, as a function's name is */
    enum application_kind kind;
};

struct application {
    struct application_id id;
    const struct catalog_function **functions; /* by name; borrowed until the next command */
    size_t count;
};

const char *application_kind_name(enum application_kind kind);
struct application_id application_of(const struct catalog_function *f);
/* The function as an application of its own, for those who may not read its key. */
struct application_id application_of_lone(const struct catalog_function *f);
int application_id_compare(const struct application_id *a, const struct application_id *b);

/* Returns the application of that name, with its list in the arena; count is 0 if there is none. */
struct application application_find(const struct catalog *c, const char *name, struct arena *a);
/* Returns NOT_FOUND with a message. */
struct status application_unknown(const char *name, struct errmsg *msg);

/* Whether the deploy of a Python App of that name has stored the secret, as for Secret.from_dict.
 * The secret's name decides that. */
bool application_owns_secret(const char *application, const struct secret *s);

/* Whether Skep has deployed the function for its own work: a builder, or the tool that reaches a
 * volume. A name alone never decides that. A deployer can imitate the tool, so the answer may
 * shorten a table, but must grant nothing. */
bool function_is_internal(const struct catalog_function *f);
/* The function's qualified name without the part that differs between its runs. */
struct name function_lasting_name(const struct catalog_function *f);

#endif
