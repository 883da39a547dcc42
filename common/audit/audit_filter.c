#include "common/audit/audit_filter.h"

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
    return starts(text, word) && strchr(separators, text[strlen(word)]) != NULL;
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
    return NULL;
}

/* The gate gives its records a scope with in=. This is for the records of commands, and for records
 * that older builds have written. */
static bool names_function_or_secret(const struct audit_line *r)
{
    static const char *const actions[] = {"function", "secret",  "snapshot", "invocation",
                                          "dead",     "call",    "spawn",    "deploy",
                                          "logs",     "outcome", "release",  "cache"};
    for (size_t i = 0; i < sizeof actions / sizeof actions[0]; i++) {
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
           status_is_ok(name_parse("", r->object, strcspn(r->object, " "), &name, NULL));
}

/* Writes "NAMESPACE" or "NAMESPACE/FUNCTION"; empty for a record of no namespace. */
static void scope_of(const struct audit_line *r, char out[SCOPE_BYTES])
{
    const char *in = detail_find(r->detail, starts(r->action, "domain.") ? "namespace=" : "in=");
    const char *grant = detail_find(r->detail, "grant=");
    const char *prefix = "", *scope = "";
    size_t size = strcspn(r->object, " ");
    if (in != NULL || (grant != NULL && strchr(grant, '@') != NULL)) {
        scope = in != NULL ? in : strchr(grant, '@') + 1;
        size = strcspn(scope, " ");
    } else if (starts(r->action, "namespace.") || strcmp(r->action, "api_token.use") == 0 ||
               strcmp(r->action, "audit") == 0 || strcmp(r->action, "access_review") == 0) {
        scope = r->object;
    } else if (starts(r->action, "setting.") && starts(r->object, "namespace.")) {
        scope = r->object + strlen("namespace.");
        size = strrchr(scope, '.') == NULL ? 0 : (size_t)(strrchr(scope, '.') - scope);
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
    return status_is_ok(id_parse(text, INVOCATION_PREFIX, &id, NULL)) ||
           status_is_ok(id_parse(text, INSTANCE_PREFIX, &id, NULL));
}

struct name audit_filter_namespace(const struct audit_line *r)
{
    char own[SCOPE_BYTES];
    struct name space = {.text = ""};
    const char *exercised =
        starts(r->action, "exercise.") ? detail_find(r->detail, "function=") : NULL;
    const bool image = starts(r->action, "image.");
    scope_of(r, own);
    const char *scope = own;
    if (exercised != NULL) {
        scope = exercised[strcspn(exercised, "/ ")] == '/' ? exercised : NAMESPACE_DEFAULT;
    } else if (image && detail_find(r->detail, "namespace=") != NULL) {
        scope = detail_find(r->detail, "namespace=");
    } else if (own[0] == '\0' && (image || names_function_or_secret(r)) &&
               strchr(r->object, '/') != NULL) {
        scope = r->object;
    } else if (is_id(qname_strip_default(own))) {
        scope = "";
    }
    return status_is_ok(name_parse("", scope, strcspn(scope, "/"), &space, NULL))
               ? space
               : (struct name){.text = ""};
}

/* An object may be two words: a function and an invocation. */
static bool is_about(const struct audit_line *r, const char *wanted)
{
    char scope[SCOPE_BYTES];
    scope_of(r, scope);
    size_t size = strlen(wanted);
    if (size > 0 && wanted[size - 1] == '/') {
        return starts(r->object, wanted) || starts(scope, wanted) ||
               (strlen(scope) == size - 1 && starts(wanted, scope));
    }
    const char *second = strchr(r->object, ' '), *token = detail_find(r->detail, "token=");
    const char *user = detail_find(r->detail, "user=");
    return starts_word(r->object, wanted, " ") ||
           (second != NULL && strcmp(second + 1, wanted) == 0) ||
           (token != NULL && starts_word(token, wanted, " ")) ||
           (user != NULL && starts_word(user, wanted, " ")) ||
           (strchr(scope, '/') != NULL &&
            strcmp(qname_strip_default(scope), qname_strip_default(wanted)) == 0);
}

bool audit_filter_selects(const struct audit_filter *f, const struct audit_line *record)
{
    const char *who = record->who;
    return (f->user == NULL || strcmp(who, f->user) == 0 ||
            (starts(who, "user/") && strcmp(who + strlen("user/"), f->user) == 0)) &&
           (f->action == NULL || starts_word(record->action, f->action, ".")) &&
           (f->object == NULL || is_about(record, f->object));
}
