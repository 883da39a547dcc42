/* The words of access: permissions, the roles that are built in, modes and scopes. */
#include "common/nearest.h"
#include "scheduler/state/access_internal.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

static_assert(PERMISSION_COUNT_ < 32, "rights are 32 bits");

static const char *const permission_names[PERMISSION_COUNT_] = {
#define PERMISSION_NAME(upper, name) name,
    PERMISSIONS(PERMISSION_NAME)};

#define PERMISSION_LISTED(upper, name) name ","
static_assert(sizeof(PERMISSIONS(PERMISSION_LISTED)) <= ACCESS_RIGHTS_TEXT_BYTES,
              "all rights fit their text");

const char *permission_name(enum permission p)
{
    return (unsigned)p < PERMISSION_COUNT_ ? permission_names[p] : "";
}

struct status permission_parse(const char *text, enum permission *out, struct errmsg *msg)
{
    for (unsigned p = 0; p < PERMISSION_COUNT_; p++) {
        if (strcmp(permission_names[p], text) == 0) {
            *out = (enum permission)p;
            return status_ok();
        }
    }
    struct nearest n = nearest_to(text);
    for (unsigned p = 0; p < PERMISSION_COUNT_; p++) {
        nearest_offer(&n, permission_names[p]);
    }
    if (n.name[0] == '\0') {
        return status_fail(msg, STATUS_INVALID, "no permission is named %.60s; see skep role list",
                           text);
    }
    return status_fail(msg, STATUS_INVALID, "no permission is named %.60s; did you mean %s?", text,
                       n.name);
}

void rights_text(uint32_t rights, char out[ACCESS_RIGHTS_TEXT_BYTES])
{
    size_t used = 0;
    out[0] = '\0';
    for (unsigned p = 0; p < PERMISSION_COUNT_; p++) {
        if ((rights >> p & 1) != 0) {
            used += (size_t)snprintf(out + used, ACCESS_RIGHTS_TEXT_BYTES - used, "%s%s",
                                     used == 0 ? "" : ",", permission_names[p]);
        }
    }
}

const char *access_mode_name(uint32_t mode)
{
    return mode == ACCESS_ENFORCE ? "enforce" : mode == ACCESS_REPORT ? "report" : "off";
}

/* ---- Roles. Commands are judged by them when they are applied: a change needs a new version of
 * the cluster. ---- */

#define VIEWER (MAY(FUNCTION_READ) | MAY(CLUSTER_READ) | MAY(METRICS_READ))
#define INVOKER (VIEWER | MAY(FUNCTION_CALL) | MAY(INVOCATION_SPAWN))
#define DEVELOPER                                                                                  \
    (INVOKER | MAY(INVOCATION_CHANGE) | MAY(FUNCTION_DEPLOY) | MAY(LOG_READ) | MAY(SECRET_WRITE))
#define OPERATOR                                                                                   \
    (VIEWER | MAY(NODE_CHANGE) | MAY(MEMBER_CHANGE) | MAY(IMAGE_CHANGE) | MAY(SETTING_CHANGE))
#define OWNER (DEVELOPER | MAY(PAYLOAD_READ) | MAY(ACCESS_READ) | MAY(ACCESS_GRANT))
#define AUDITOR (VIEWER | MAY(ACCESS_READ) | MAY(AUDIT_READ))

static const struct access_role built_in[] = {
    {.name = "viewer", .rights = VIEWER},
    {.name = "log-reader", .rights = MAY(FUNCTION_READ) | MAY(LOG_READ)},
    {.name = "payload-reader", .rights = MAY(FUNCTION_READ) | MAY(PAYLOAD_READ)},
    {.name = "invoker", .rights = INVOKER},
    {.name = "developer", .rights = DEVELOPER},
    {.name = "auditor", .rights = AUDITOR},
    {.name = "operator", .rights = OPERATOR | MAY(EXERCISE_RUN)},
    {.name = "owner", .rights = OWNER | MAY(FUNCTION_PUBLISH)},
    {.name = "security", .rights = AUDITOR | MAY(ACCESS_GRANT) | MAY(ACCESS_CHANGE)},
    {.name = "root", .rights = RIGHTS_ALL},
};

const struct access_role *access_role_built_in(size_t i)
{
    return i < countof(built_in) ? &built_in[i] : nullptr;
}

bool access_role_is_reader(const struct access_role *r)
{
    return r == &built_in[1] || r == &built_in[2];
}

uint32_t access_rights_to_give(uint32_t rights)
{
    rights &= (rights & OWNER) == OWNER ? ~MAY(FUNCTION_PUBLISH) : RIGHTS_ALL;
    return (rights & OPERATOR) == OPERATOR ? rights & ~MAY(EXERCISE_RUN) : rights;
}

/* ---- Scopes ---- */

const struct access_scope access_cluster = {.text = "cluster"};

struct status access_scope_parse(const char *text, struct access_scope *out, struct errmsg *msg)
{
    if (text[0] == '\0') {
        return status_fail(msg, STATUS_INVALID,
                           "name a scope: cluster, NAMESPACE or NAMESPACE/FUNCTION");
    }
    const char *slash = strchr(text, '/');
    struct name space, function;
    TRY(name_parse("scope's namespace", text,
                   slash == nullptr ? strlen(text) : (size_t)(slash - text), &space, msg));
    if (slash != nullptr) {
        TRY(name_parse("scope's function", slash + 1, strlen(slash + 1), &function, msg));
    }
    if (slash != nullptr && strcmp(space.text, access_cluster.text) == 0) {
        return status_fail(msg, STATUS_INVALID, "scope %.80s: cluster is not a namespace", text);
    }
    if (strcmp(space.text, "default") != 0 && strlen(text) > NAME_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "scope %.80s is longer than %d bytes", text,
                           NAME_BYTES_MAX);
    }
    *out = (struct access_scope){.text = ""};
    memcpy(out->text, text, strlen(text));
    return status_ok();
}

struct access_scope access_scope_of(const char *name)
{
    static const char usual[] = "default/";
    struct access_scope s = {.text = ""};
    size_t size = strnlen(name, NAME_BYTES_MAX + 1), at = 0;
    if (size > NAME_BYTES_MAX) {
        return access_cluster;
    }
    if (memchr(name, '/', size) == nullptr) {
        at = sizeof usual - 1;
        memcpy(s.text, usual, at);
    }
    memcpy(s.text + at, name, size);
    return s;
}

struct access_scope access_scope_namespace(const struct access_scope *s)
{
    struct access_scope space = {.text = ""};
    memcpy(space.text, s->text, strcspn(s->text, "/"));
    return space;
}

bool access_scope_is_cluster(const struct access_scope *s)
{
    return strcmp(s->text, access_cluster.text) == 0;
}

bool access_scope_holds(const struct access_scope *outer, const struct access_scope *inner)
{
    size_t size = strlen(outer->text);
    return access_scope_is_cluster(outer) ||
           (strncmp(outer->text, inner->text, size) == 0 &&
            (inner->text[size] == '\0' || inner->text[size] == '/'));
}
