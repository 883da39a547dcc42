/* What the reply to a revocation or suspension says about its side effects: the API tokens that
 * stop working, and the users whose access came from the affected user. */
#include "scheduler/state/access_internal.h"

#include <stdio.h>
#include <string.h>

/* Two lists and their words fit the 255 bytes that a reply keeps. */
enum { LIST_BYTES = 60 };

/* The first names that fit, and the count of all. */
struct name_list {
    char text[LIST_BYTES];
    unsigned named, count;
};

static void list_add(struct name_list *l, const char *name, const char *space)
{
    const size_t used = strlen(l->text);
    const int size = snprintf(l->text + used, sizeof l->text - used, "%s%s%s%s",
                              used == 0 ? "" : ", ", name, space[0] == '\0' ? "" : " in ", space);
    if (used + (size_t)size < sizeof l->text) {
        l->named++;
    } else {
        l->text[used] = '\0';
    }
    l->count++;
}

/* Appends a clause such as "revoked 3 API tokens (a, b and 1 more)". */
static void list_tell(const struct name_list *l, const char *before, const char *noun,
                      const char *after, struct errmsg *msg)
{
    if (l->count == 0 || msg == nullptr) {
        return;
    }
    char names[LIST_BYTES + sizeof " ( and 4294967295 more)"] = "";
    if (l->named == l->count) {
        (void)snprintf(names, sizeof names, " (%s)", l->text);
    } else if (l->named > 0) {
        (void)snprintf(names, sizeof names, " (%s and %u more)", l->text, l->count - l->named);
    }
    const size_t used = strlen(msg->text);
    (void)snprintf(msg->text + used, sizeof msg->text - used, "%s%s %u %s%s%s%s",
                   used == 0 ? "" : "; ", before, l->count, noun, l->count == 1 ? "" : "s", after,
                   names);
}

static bool depends_on(const struct access_token *k, const char *user)
{
    return strcmp(k->by, user) == 0 || (k->kind != TOKEN_PROGRAM && strcmp(k->name, user) == 0);
}

void access_tell_restricted(const struct catalog *c, const char *creator,
                            const struct access_scope *scope, struct errmsg *msg)
{
    struct name_list tokens = {.text = ""};
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        if (depends_on(k, creator) && access_scope_holds(scope, &k->scope) &&
            access_token_restricted(&c->access, k, c->time_ms)) {
            list_add(&tokens, k->name, access_scope_namespace(&k->scope).text);
        }
    }
    list_tell(&tokens, "this restricts", "API token", "", msg);
}

static bool has_binding_from(const struct access_user *u, const char *grantor, uint64_t at_ms)
{
    for (const struct access_holding *h = u->holdings; h != nullptr; h = h->hh.next) {
        for (const struct access_binding *b = h->bindings; b != nullptr; b = b->next) {
            if (strcmp(b->by, grantor) == 0 && !b->delegated && access_binding_live(b, at_ms)) {
                return true;
            }
        }
    }
    return false;
}

void access_tell_revoked(const struct catalog *c, const char *name, struct errmsg *msg)
{
    struct name_list tokens = {.text = ""}, users = {.text = ""};
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        if (depends_on(k, name) && c->time_ms < k->until_ms) {
            list_add(&tokens, k->name, access_scope_namespace(&k->scope).text);
        }
    }
    for (const struct access_user *u = c->access.users; u != nullptr; u = u->hh.next) {
        if ((strcmp(u->invited_by, name) == 0 || has_binding_from(u, name, c->time_ms)) &&
            !access_user_revoked(c, u->name)) {
            list_add(&users, u->name, "");
        }
    }
    list_tell(&tokens, "also revoked", "API token", "", msg);
    list_tell(&users, "review", "user", " with access from this user", msg);
}
