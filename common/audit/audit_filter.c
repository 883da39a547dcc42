#include "common/audit/audit_filter.h"

#include "common/audit/caller_name.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { SCOPE_BYTES = AUDIT_TEXT_BYTES_MAX + sizeof NAMESPACE_DEFAULT "/" };

static bool starts(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Whether the text is the word, or goes on after it with one of those separators. */
static bool starts_word(const char *text, const char *word, const char *separators)
{
    return starts(text, word) && strchr(separators, text[strlen(word)]) != nullptr;
}

/* The value of a KEY= in the detail, up to a space; NULL: there is none. Free text comes last. */
static const char *detail_find(const char *detail, const char *key)
{
    while (*detail != '\0' && !starts(detail, "reason=") && !starts(detail, "value=")) {
        if (starts(detail, key)) {
            return detail + strlen(key);
        }
        detail += strcspn(detail, " ");
        detail += strspn(detail, " ");
    }
    return nullptr;
}

/* The gate gives its records a scope with in=. This is for the records of commands, and for records
 * that older builds have written. */
static bool names_function_or_secret(const struct audit_line *r)
{
    static const char *const actions[] = {
        "function", "secret", "snapshot", "invocation", "dead",  "call",        "spawn",
        "deploy",   "logs",   "outcome",  "release",    "cache", "saved.delete"};
    for (size_t i = 0; i < countof(actions); i++) {
        if (starts_word(r->action, actions[i], "._")) {
            return true;
        }
    }
    return false;
}

/* Whether the object is a plain name, of a function or a secret of the namespace default. */
static bool is_qualified(const struct audit_line *r)
{
    struct name name;
    return names_function_or_secret(r) &&
           status_is_ok(name_parse("", r->object, strcspn(r->object, " "), &name, nullptr));
}

/* Writes "NAMESPACE" or "NAMESPACE/FUNCTION"; empty for a record of no namespace. */
static void scope_of(const struct audit_line *r, char out[SCOPE_BYTES])
{
    const char *in = detail_find(r->detail, starts(r->action, "domain.") ? "namespace=" : "in=");
    const char *grant = detail_find(r->detail, "grant=");
    const char *prefix = "", *scope = "";
    size_t size = strcspn(r->object, " ");
    if (in != nullptr || (grant != nullptr && strchr(grant, '@') != nullptr)) {
        scope = in != nullptr ? in : strchr(grant, '@') + 1;
        size = strcspn(scope, " ");
    } else if (starts(r->action, "namespace.") || strcmp(r->action, "api_token.use") == 0 ||
               strcmp(r->action, "audit") == 0 || strcmp(r->action, "access_review") == 0) {
        scope = r->object;
    } else if (starts(r->action, "setting.") && starts(r->object, "namespace.")) {
        scope = r->object + strlen("namespace.");
        size = strrchr(scope, '.') == nullptr ? 0 : (size_t)(strrchr(scope, '.') - scope);
    } else if (is_qualified(r)) {
        prefix = NAMESPACE_DEFAULT "/";
        scope = r->object;
    }
    (void)snprintf(out, SCOPE_BYTES, "%s%.*s", prefix, (int)size, scope);
}

/* An ID in place of a function's name belongs to no namespace, although it parses as a name. */
static bool is_id(const char *text)
{
    struct id128 id;
    return status_is_ok(id_parse(text, INVOCATION_PREFIX, &id, nullptr)) ||
           status_is_ok(id_parse(text, INSTANCE_PREFIX, &id, nullptr));
}

struct name audit_filter_namespace(const struct audit_line *r)
{
    char own[SCOPE_BYTES];
    struct name space = {.text = ""};
    const char *exercised =
        starts(r->action, "exercise.") ? detail_find(r->detail, "function=") : nullptr;
    const bool image = starts(r->action, "image.") || strcmp(r->action, "saved.put") == 0;
    scope_of(r, own);
    const char *scope = own;
    if (exercised != nullptr) {
        scope = exercised[strcspn(exercised, "/ ")] == '/' ? exercised : NAMESPACE_DEFAULT;
    } else if (image && detail_find(r->detail, "namespace=") != nullptr) {
        const char *word = detail_find(r->detail, "namespace=");
        (void)snprintf(own, sizeof own, "%.*s", (int)strcspn(word, " "), word);
    } else if (own[0] == '\0' && (image || names_function_or_secret(r)) &&
               strchr(r->object, '/') != nullptr) {
        scope = r->object;
    } else if (is_id(qname_strip_default(own))) {
        scope = "";
    }
    return status_is_ok(name_parse("", scope, strcspn(scope, "/"), &space, nullptr))
               ? space
               : (struct name){.text = ""};
}

/* Whether any KEY= of the detail has that value. A mount's mode follows its name. */
static bool detail_has(const char *detail, const char *key, const char *wanted)
{
    const char *value = detail_find(detail, key);
    while (value != nullptr && !starts_word(value, wanted, " :")) {
        value = detail_find(value + strcspn(value, " "), key);
    }
    return value != nullptr;
}

/* Whether the record has the text as it is. An object may be two words, a function and an
 * invocation, or an image with its digest. */
static bool has_name(const struct audit_line *r, const char *scope, const char *wanted)
{
    static const char *const keys[] = {
        "token=", "user=", "sandbox=", "function=", "image=", "directory=", "pool="};
    const char *second = strchr(r->object, ' ');
    bool found = starts_word(r->object, wanted, " @") ||
                 (second != nullptr && strcmp(second + 1, wanted) == 0) ||
                 (strchr(scope, '/') != nullptr &&
                  strcmp(qname_strip_default(scope), qname_strip_default(wanted)) == 0);
    for (size_t i = 0; i < countof(keys) && !found; i++) {
        found = detail_has(r->detail, keys[i], wanted);
    }
    return found;
}

/* For a record of the object's namespace, which may leave that namespace out. */
static bool has_plain_name(const struct audit_line *r, const char *plain)
{
    static const char *const keys[] = {"volume=", "cache=", "secret=", "schedule=", "saved="};
    bool found = has_name(r, "", plain);
    for (size_t i = 0; i < countof(keys) && !found; i++) {
        found = detail_has(r->detail, keys[i], plain);
    }
    return found;
}

/* The first test spares most records the digest of a name. */
static bool has_caller(const struct audit_line *r, const char *function)
{
    return (starts(r->object, ACCESS_CALLER_PREFIX) ||
            strstr(r->detail, ACCESS_CALLER_PREFIX) != nullptr) &&
           has_name(r, "", access_caller_name(qname_strip_default(function)).text);
}

/* Only the action tells that the wanted object is a volume, and so is part of a mount of all. */
static bool mounts_all(const struct audit_filter *f, const struct audit_line *r)
{
    const char *slash = strchr(r->object, '/');
    return f->action != nullptr && starts(r->action, "volume.") &&
           strcmp(slash != nullptr ? slash + 1 : r->object, "*") == 0;
}

static bool is_about(const struct audit_filter *f, const struct audit_line *r)
{
    char scope[SCOPE_BYTES], space[SCOPE_BYTES], qualified[2 * SCOPE_BYTES];
    const char *slash = strchr(f->object, '/'), *plain = slash != nullptr ? slash + 1 : f->object;
    const char *in = slash != nullptr      ? f->object
                     : f->space != nullptr ? f->space
                                           : NAMESPACE_DEFAULT;
    (void)snprintf(space, sizeof space, "%.*s", (int)strcspn(in, "/"), in);
    const bool own = space[0] != '\0' && strcmp(audit_filter_namespace(r).text, space) == 0;
    scope_of(r, scope);
    if (slash != nullptr && plain[0] == '\0') {
        return own || starts(r->object, f->object) || starts(scope, f->object) ||
               strcmp(scope, space) == 0;
    }
    if (slash != nullptr && plain[strlen(plain) - 1] == '/') {
        return starts(r->object, f->object); /* such as a backup's target */
    }
    (void)snprintf(qualified, sizeof qualified, "%s/%s", space, plain);
    return has_name(r, scope, f->object) || has_name(r, scope, qualified) ||
           has_caller(r, qualified) || (own && (has_plain_name(r, plain) || mounts_all(f, r)));
}

bool audit_filter_selects(const struct audit_filter *f, const struct audit_line *record)
{
    const char *who = record->who;
    return (f->user == nullptr || strcmp(who, f->user) == 0 ||
            (starts(who, "user/") && strcmp(who + strlen("user/"), f->user) == 0)) &&
           (f->action == nullptr || starts_word(record->action, f->action, ".")) &&
           (f->object == nullptr || is_about(f, record));
}
