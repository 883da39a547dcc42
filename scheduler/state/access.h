/* Who may do what, as replicated: namespaces, roles, bindings, users, tokens of programs, and which
 * permissions people have used. docs/operate/access-control.md is the manual.
 *
 * A **scope** is the cluster, a namespace, or a function. A **binding** gives a person a role in a
 * scope and all that lies in it. A token carries one role and one scope itself. Nothing denies: the
 * rights of a person are the union of his bindings, found by three lookups however many there are.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_ACCESS_H
#define SCHEDULER_STATE_ACCESS_H

#include "common/arena.h"
#include "common/hash.h"
#include "common/pki/identity.h"
#include "common/status.h"
#include "proto/message.h"

struct catalog;

/* The state stores the names. RIGHTS_OF_NAMESPACES can be had in a namespace or a function. */
#define PERMISSIONS(P)                                                                             \
    P(FUNCTION_READ, "function.read")                                                              \
    P(FUNCTION_CALL, "function.call")                                                              \
    P(INVOCATION_SPAWN, "invocation.spawn")                                                        \
    P(INVOCATION_CHANGE, "invocation.change")                                                      \
    P(FUNCTION_DEPLOY, "function.deploy")                                                          \
    P(LOG_READ, "log.read")                                                                        \
    P(PAYLOAD_READ, "payload.read")                                                                \
    P(SECRET_WRITE, "secret.write")                                                                \
    P(ACCESS_READ, "access.read")                                                                  \
    P(ACCESS_GRANT, "access.grant")                                                                \
    P(PLACEMENT_PRIORITY, "placement.priority")                                                    \
    P(CLUSTER_READ, "cluster.read")                                                                \
    P(METRICS_READ, "metrics.read")                                                                \
    P(NODE_CHANGE, "node.change")                                                                  \
    P(MEMBER_CHANGE, "member.change")                                                              \
    P(IMAGE_CHANGE, "image.change")                                                                \
    P(SETTING_CHANGE, "setting.change")                                                            \
    P(ACCESS_CHANGE, "access.change")                                                              \
    P(AUDIT_READ, "audit.read")                                                                    \
    P(MEMBER_JOIN, "member.join")                                                                  \
    P(KEY_CHANGE, "key.change")                                                                    \
    P(BACKUP_READ, "backup.read")                                                                  \
    P(BACKUP_RESTORE, "backup.restore")                                                            \
    P(EXERCISE_RUN, "exercise.run")                                                                \
    P(FUNCTION_PUBLISH, "function.publish")

enum permission {
#define PERMISSION_ENUM(upper, name) PERMISSION_##upper,
    PERMISSIONS(PERMISSION_ENUM)
#undef PERMISSION_ENUM
        PERMISSION_COUNT_
};

/* Rights are a set of permissions, a bit each. */
#define MAY(upper) (UINT32_C(1) << PERMISSION_##upper)
#define RIGHTS_ALL (MAY(COUNT_) - 1)
#define RIGHTS_OF_NAMESPACES ((MAY(CLUSTER_READ) - 1) | MAY(FUNCTION_PUBLISH))
/* A token that leaks must leave nothing behind once it is ended. */
#define RIGHTS_OF_TOKENS                                                                           \
    (RIGHTS_ALL & ~(MAY(ACCESS_GRANT) | MAY(ACCESS_CHANGE) | MAY(MEMBER_JOIN) | MAY(KEY_CHANGE) |  \
                    MAY(BACKUP_READ) | MAY(BACKUP_RESTORE)))

/* The user that a token is: this, and its name. No person can be bound by such a name. */
#define ACCESS_TOKEN_PREFIX "token."

/* The maker of the binding that an emergency gives: no person's name. */
#define ACCESS_BY_EMERGENCY "(emergency)"

enum {
    ACCESS_REVISIONS_MAX = 10, /* of one binding */
    ACCESS_NAMESPACES_MAX = 10000,
    ACCESS_ROLES_MAX = 256,
    ACCESS_BINDINGS_MAX = 50000,
    ACCESS_USERS_MAX = 50000,
    ACCESS_TOKENS_MAX = 10000,
    ACCESS_TOKEN_VALUES_MAX = 4, /* of one token, while rotations overlap */
    ACCESS_TOKEN_USERS_MAX = 10000,
    ACCESS_USES_MAX = 20000,
    ACCESS_REASON_BYTES = 128,
    ACCESS_OPENED_BYTES = 256,
    ACCESS_SCOPE_BYTES = NAME_BYTES_MAX + sizeof "default/",
    ACCESS_RIGHTS_TEXT_BYTES = 448,
    ACCESS_KEEPERS_MIN = 2,
    ACCESS_EMERGENCY_MS = 3600 * 1000,
    ACCESS_QUIET_MS = 7 * 24 * 3600 * 1000, /* without a use that enforce would refuse */
};
constexpr uint64_t ACCESS_FOR_MS_MAX = UINT64_C(3650) * 24 * 3600 * 1000;

/* In command_user_put.change. */
enum user_change {
    USER_EMERGENCY = 1,
    USER_ORDINARY = 2,
    USER_SUSPEND = 3,
    USER_RESUME = 4,
    USER_REMOVE = 5
};

/* In command_sso_user.change. */
enum sso_change { SSO_LINK = 1, SSO_UNLINK = 2, SSO_LOGOUT = 3 };

/* access_invitations.h explains the kinds. The numbers are stored. */
enum token_kind {
    TOKEN_PROGRAM,
    TOKEN_EARLIER,
    TOKEN_INVITATION,
    TOKEN_LOGIN,
    TOKEN_REPLACEMENT,
    TOKEN_KINDS,
};

/* "cluster", "NAMESPACE" or "NAMESPACE/FUNCTION", also in the namespace default. */
struct access_scope {
    char text[ACCESS_SCOPE_BYTES];
};

struct access_role {
    char name[NAME_BYTES_MAX + 1];
    uint32_t rights;
    UT_hash_handle hh;
};

struct access_namespace {
    char name[NAME_BYTES_MAX + 1];
    uint64_t time_ms;
    bool is_private; /* see access_private.h */
    bool gvisor;     /* every current revision in it asks for gVisor */
    /* When it last became private; 0: it is not, or did before version 10. It matters only for
     * functions of before version 19. */
    uint64_t private_ms;
    /* The last time that an outsider gave access to the private namespace; 0: never. */
    uint64_t opened_ms;
    char opened[ACCESS_OPENED_BYTES]; /* who did what, as a sentence */
    UT_hash_handle hh;
};

/* The last confirmation of a binding or a token. Without one, `by` is empty, and time_ms is 0 or
 * the creation time of what it replaced. */
struct access_review {
    uint64_t time_ms;
    char by[NAME_BYTES_MAX + 1];
};

struct access_binding {
    uint64_t id;
    struct access_user *user;
    const struct access_role *role;
    struct access_scope scope;
    uint64_t until_ms; /* 0: no end */
    uint64_t time_ms;
    char by[NAME_BYTES_MAX + 1];
    char reason[ACCESS_REASON_BYTES];
    uint64_t used_ms; /* when it last allowed a request, to the day; 0: never */
    struct access_review review;
    char caller[NAME_BYTES_MAX + 1]; /* access_callers.h explains these four */
    bool delegated;
    struct digest revisions[ACCESS_REVISIONS_MAX];
    size_t revisions_count;
    struct access_binding *prev, *next;                     /* of its holding */
    struct access_binding *cluster_prev, *cluster_next;     /* of access.of_cluster */
    struct access_binding *delegated_prev, *delegated_next; /* of access.delegated */
    UT_hash_handle hh;
};

/* The bindings of one user in one scope. */
struct access_holding {
    struct access_scope scope;
    struct access_binding *bindings;
    UT_hash_handle hh;
};

/* Kept while the user has a binding or a mark, or is known to have held a certificate. */
struct access_user {
    char name[NAME_BYTES_MAX + 1];
    bool emergency, suspended;
    uint64_t seen_ms; /* the last request: of a break-glass user to the minute, else the hour */
    /* when the cluster learned of a certificate or login; 0: it knows of none */
    uint64_t holder_ms;
    bool invited; /* The user came by an invitation, and has not joined with a certificate. */
    /* The user name and since_ms of the API token that was this user's login; empty: none was. */
    char token_user[NAME_BYTES_MAX + 1];
    uint64_t token_since_ms;
    /* When the name last changed hands; 0: never. Older certificates and invocations belong to a
     * former holder. */
    uint64_t since_ms;
    char family[SERIAL_FAMILY_DIGITS + 1]; /* of the certificate that was issued at since_ms */
    char invited_by[NAME_BYTES_MAX + 1];   /* who created the last join token or invitation */
    uint64_t emergency_ms;                 /* when the user last declared an emergency; 0: never */
    char emergency_reason[ACCESS_REASON_BYTES];
    struct sso_link *link; /* to an account of the identity provider (sso.h); NULL: none */
    uint32_t members;      /* of a group: how many links point to this record */
    struct access_holding *holdings;
    UT_hash_handle hh;
};

struct access_token {
    char user[NAME_BYTES_MAX + 1]; /* with ACCESS_TOKEN_PREFIX; unique in the cluster */
    char name[NAME_BYTES_MAX + 1]; /* unique in its namespace */
    /* In mode enforce, it has no permission that its creator lacks. */
    bool delegated;
    enum token_kind kind;
    bool lasting; /* of an invitation: its role does not end with the login */
    struct digest hash;
    const struct access_role *role;
    struct access_scope scope;
    uint64_t until_ms, time_ms, used_ms;
    uint64_t for_ms;             /* the stated lifetime; 0: until_ms - time_ms */
    uint64_t since_ms;           /* Earlier invocations belong to a former token of this name. */
    char by[NAME_BYTES_MAX + 1]; /* who created this value */
    struct access_review review;
    /* The value that a rotation replaced, which is only in tokens_by_hash. It has the same user,
     * role and scope, but its own creator and expiry. NULL: none. */
    struct access_token *older;
    UT_hash_handle hh, by_hash;
};

/* The user name of a token that has ended. It stays reserved for the token's namespace, so that
 * settings and audit records never mix two namespaces. */
struct access_token_user {
    char user[NAME_BYTES_MAX + 1];
    struct access_scope space;
    bool lost; /* A restore left the token out. The next token of this name takes its since_ms. */
    uint64_t since_ms;
    UT_hash_handle hh;
};

/* All bytes of it are the key: unused ones are zero. */
struct access_use_key {
    char user[NAME_BYTES_MAX + 1];
    struct access_scope scope; /* the cluster or a namespace; empty: somewhere */
    uint32_t permission;       /* PERMISSION_COUNT_: none, he was there */
};

struct access_use {
    struct access_use_key key;
    uint64_t time_ms;
    UT_hash_handle hh;
};

/* All zeros is empty: mode off, and the namespace default alone. */
struct access {
    uint32_t mode;         /* enum access_mode */
    bool inherit;          /* who joins without a grant gets the roles of the join token's maker */
    uint64_t lowered_ms;   /* when the mode was lowered from enforce; 0: it is not lowered */
    uint64_t emergency_ms; /* the latest of all users; derived from them */
    uint64_t reviews_ms;   /* when the cluster reached version 10; 0: it has not */
    struct access_namespace *namespaces;
    struct access_role *roles; /* beside those built in */
    struct access_user *users;
    struct access_binding *bindings;
    struct access_binding *of_cluster; /* those whose scope is the cluster */
    struct access_binding *delegated;  /* those that are delegated, in the order of `bindings` */
    struct access_token *tokens, *tokens_by_hash;
    struct access_token_user *token_users; /* the oldest first */
    struct former_holder *former_holders;  /* former_holders.h; the oldest first */
    struct sso *sso;                       /* sso.h; NULL: single sign-on was never set up */
    struct access_use *uses;
    struct personal_token *personal_tokens; /* the oldest first */
    struct user_certificate *certificates;
};

/* ---- Words ---- */

const char *permission_name(enum permission p);
/* INVALID, naming the nearest one. */
struct status permission_parse(const char *text, enum permission *out, struct errmsg *msg);
/* "function.read,function.call" */
void rights_text(uint32_t rights, char out[ACCESS_RIGHTS_TEXT_BYTES]);
const char *access_mode_name(uint32_t mode);

extern const struct access_scope access_cluster;
/* INVALID, LIMIT. Whether the namespace exists is not asked. */
struct status access_scope_parse(const char *text, struct access_scope *out, struct errmsg *msg);
/* The scope of a function or secret. Any text is taken: what is no name lies in no scope but the
 * cluster. */
struct access_scope access_scope_of(const char *name);
/* The namespace of a function's scope; any other scope itself. */
struct access_scope access_scope_namespace(const struct access_scope *s);
bool access_scope_is_cluster(const struct access_scope *s);
bool access_scope_holds(const struct access_scope *outer, const struct access_scope *inner);

/* ---- Finding; what is returned is good until the next command ---- */

bool access_has_namespace(const struct access *a, const char *name);
/* The roles that are built in, the weakest first; NULL behind the last. */
const struct access_role *access_role_built_in(size_t i);
/* A custom role keeps its name if a later version brought a built-in role of that name. */
const struct access_role *access_role_find(const struct access *a, const char *name);
/* Returns the index of the weakest built-in role that has the right and exists in this cluster. */
size_t access_role_weakest(const struct access *a, uint32_t right);
struct access_namespace *access_namespace_find(const struct access *a, const char *name);
struct access_binding *access_binding_find(const struct access *a, uint64_t id);
struct access_user *access_user_find(const struct access *a, const char *name);
struct access_token *access_token_find(const struct access *a, const char *user);
/* Finds the value of a token, current or older, that has the hash. NULL too if it has expired. */
const struct access_token *access_token_shown(const struct access *a, const struct digest *hash,
                                              uint64_t now_ms);
struct access_use_key access_use_key(const char *user, const struct access_scope *scope,
                                     uint32_t permission);
struct access_use *access_use_find(const struct access *a, const struct access_use_key *key);

/* ---- Rights, whatever the mode is. A suspended user has none. ---- */

bool access_binding_live(const struct access_binding *b, uint64_t at_ms);
/* What a role gives in a scope: permissions of the cluster only in the cluster. */
uint32_t access_role_rights(const struct access_role *r, const struct access_scope *scope);
/* u may be NULL. */
uint32_t access_rights(const struct access_user *u, const struct access_scope *scope,
                       uint64_t at_ms);
/* The same without the bindings whose scope is the cluster. */
uint32_t access_rights_within(const struct access_user *u, const struct access_scope *scope,
                              uint64_t at_ms);
/* The namespace, or any of its functions, at which a binding gives one of those rights; or NULL. */
const struct access_scope *access_scope_giving(const struct access_user *u,
                                               const struct access_scope *space, uint32_t rights,
                                               uint64_t at_ms);
/* Finds the narrowest binding that gives one of those rights in the scope (NULL: in any scope).
 * Private namespaces are respected. u may be NULL. */
const struct access_binding *access_binding_giving(const struct access *a,
                                                   const struct access_user *u, uint32_t rights,
                                                   const struct access_scope *scope,
                                                   uint64_t at_ms);
/* Whether he has one of those rights in any scope. */
bool access_somewhere(const struct access_user *u, uint32_t rights, uint64_t at_ms);
/* What it takes, in the cluster, to let somebody join in that role of certificates. */
uint32_t access_joiner_rights(const char *role);
/* k may be NULL. scope NULL: in its own. A token has no rights while its creator or its
 * person is suspended. A login has none either, since it uses its user's bindings. */
uint32_t access_token_rights(const struct access *a, const struct access_token *k,
                             const struct access_scope *scope, uint64_t at_ms);
/* Whether the user's bindings allow what he has used. */
bool access_use_allowed(const struct access *a, const struct access_use *use, uint64_t at_ms);
/* DENIED: says that the user lacks the first of those rights there (NULL: anywhere), and who can
 * grant it. The text does not depend on whether the scope exists. */
struct status access_refusal(const struct access *a, const char *user, uint32_t rights,
                             const struct access_scope *scope, uint64_t now_ms, struct errmsg *msg);
/* How many people can always change access: roots without an end and emergency users, unless they
 * are suspended or revoked, or have only a login. */
uint32_t access_keepers(const struct catalog *c);
/* Whether a person can be bound by that name. */
struct status access_person_check(const char *name, struct errmsg *msg);

/* ---- Snapshot ---- */

void access_close(struct access *a);
/* Borrows from a. NOMEM. */
struct status access_export(const struct access *a, struct arena *arena, struct state *out);
/* Into an empty one. INVALID, CORRUPT, LIMIT; a must be closed then. */
struct status access_import(struct access *a, const struct state *s, struct errmsg *msg);
uint64_t access_digest(uint64_t h, const struct access *a);

#endif
