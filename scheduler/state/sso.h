/* Single sign-on in the replicated state: the identity provider's options, the users who are linked
 * to its accounts, and the nonces of recent logins. docs/operate/sso.md is the manual.
 *
 * A group is a user record named group.NAME, with ordinary bindings. A linked user has the rights
 * of the groups of the last login, so a command is authorized by its actor's name alone. The only
 * valid certificates of a linked user are those that logins issued.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_SSO_H
#define SCHEDULER_STATE_SSO_H

#include "scheduler/state/catalog.h"
#include "scheduler/state/values/sso_options.h"

#define SSO_GROUP_PREFIX "group."

enum {
    SSO_GROUPS_MAX = 64,   /* of one user, counting only groups that have bindings */
    SSO_MAPPINGS_MAX = 64, /* of one command */
    SSO_STRENGTH_BYTES = 128,
    SSO_NONCES_MAX = 20000,        /* beyond it the oldest is dropped */
    SSO_NONCE_MS = 15 * 60 * 1000, /* longer than an ID token is accepted */
    SSO_LAPSE_DAYS = 7,            /* without a login, until a user's API tokens lapse */
    SSO_GRACE_DAYS = 30,           /* after an upgrade, until the first token lapses */
};

struct sso_link {
    char issuer[SSO_TEXT_BYTES];
    char subject[SSO_TEXT_BYTES];          /* empty: the first login with the user's name sets it */
    char email[SSO_TEXT_BYTES];            /* of the last login, if the provider has verified it */
    char strength[SSO_STRENGTH_BYTES];     /* of the last login, such as "acr:phr" */
    char family[SERIAL_FAMILY_DIGITS + 1]; /* of the valid certificates; empty: there are none */
    uint64_t login_ms;
    uint64_t until_ms; /* no valid certificate expires later */
    uint64_t lapse_ms; /* when the user's API tokens stop working; 0: before version 22 */
    size_t groups_count;
    struct access_user *groups[SSO_GROUPS_MAX];
};

struct sso_nonce {
    struct digest nonce;
    uint64_t until_ms;
    UT_hash_handle hh;
};

struct sso {
    struct sso_options options; /* without an issuer, logins are off */
    uint64_t index;             /* of the last change of the options */
    struct sso_nonce *nonces;   /* the oldest first */
};

/* ---- sso.c ---- */

/* Returns NULL while logins are off. */
const struct sso_options *sso_options_find(const struct access *a);
/* Returns the user who is linked to that account of the current provider, or NULL. */
struct access_user *sso_user_find(const struct access *a, const char *subject);
/* Returns the user name of a provider's group. A text that is not a valid name is shortened and
 * gets a digest of itself, so different texts give different names. */
struct name sso_group_name(const char *text);
/* Returns the user name for a claim or an email address: in lower case, and with '_' for '@'. A
 * text that is still no valid name is treated like a group's. */
struct name sso_user_name(const char *text);
/* Returns the user whose last login had that verified email address, or NULL. */
struct access_user *sso_email_find(const struct access *a, const char *email);
/* For a linked user, writes into msg which account that is. u may be NULL. */
void sso_account_tell(const struct access_user *u, struct errmsg *msg);
/* A certificate holder whose name begins with the prefix is not a group. */
bool sso_is_group(const struct access *a, const struct access_user *u);
/* Returns the records whose bindings apply to a user: the user for i = 0, then the user's groups,
 * then NULL. u may be NULL. */
const struct access_user *sso_user_or_group(const struct access_user *u, size_t i);
/* Returns whether the binding is the user's own, or one of the user's groups. u may be NULL. */
bool sso_binding_applies(const struct access_user *u, const struct access_binding *b);
/* DENIED if the user is linked, and the certificate is not that of a current login. u may be
 * NULL. */
struct status sso_certificate_check(const struct access_user *u, const struct identity *who,
                                    uint64_t unix_ms, struct errmsg *msg);
/* Returns the link of the token's creator if the token lapses before it expires, or else NULL.
 * Only a login shows that the provider still admits the account. k may be NULL. */
const struct sso_link *sso_token_lapse_find(const struct access *a, const struct access_token *k);
/* DENIED if the token has lapsed. k may be NULL. */
struct status sso_token_check(const struct access *a, const struct access_token *k, uint64_t at_ms,
                              struct errmsg *msg);
/* DENIED for a linked user or a group, which cannot join, renew or be a break-glass user. */
struct status sso_unlinked_check(const struct access *a, const char *name, struct errmsg *msg);

/* ---- For scheduler/state ---- */

struct sso *sso_put(struct access *a);
struct sso_link *sso_link_put(struct access_user *u);
void sso_link_group_add(struct sso_link *l, struct access_user *group);
/* From version 22 on, lets the user's API tokens work for at least that many days after from_ms. */
void sso_lapse_defer(const struct catalog *c, struct sso_link *l, uint64_t from_ms, unsigned days);
/* Gives each link of an earlier version SSO_GRACE_DAYS. */
void sso_lapses_begin(struct catalog *c);
/* For a new value of a token that can lapse, writes into msg how to prevent that. */
void sso_lapse_tell(const struct access *a, const struct access_token *k, struct errmsg *msg);
/* Invalidates the user's certificates and drops the user's groups. u may have no link. */
void sso_link_reset(struct access *a, struct access_user *u);
void sso_link_groups_clear(struct access *a, struct sso_link *l);
void sso_nonce_put(struct sso *s, const struct digest *nonce, uint64_t until_ms);
/* Call before the users are freed. */
void sso_close(struct access *a);

/* sso_apply.c. In command_sso_set, an empty value removes an option or all bindings of a group; a
 * group's value is otherwise ROLE@SCOPE. command_sso_login has what the leader verified under the
 * options of options_index, and a fresh family for a user who has none. */
struct status sso_apply_set(struct catalog *c, const struct command *cmd, struct errmsg *msg);
struct status sso_apply_user(struct catalog *c, const struct command *cmd, struct errmsg *msg);
struct status sso_apply_login(struct catalog *c, const struct command *cmd, struct errmsg *msg);

/* sso_snapshot.c, as the functions of access.h. Import the users first. */
struct status sso_export(const struct access *a, struct arena *arena, struct state *out);
struct status sso_import(struct access *a, const struct state *s, struct errmsg *msg);
uint64_t sso_digest(uint64_t h, const struct access *a);

#endif
