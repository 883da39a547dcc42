/* Handlers of the actions of single sign-on. Each builds a command that is authorized again when it
 * is applied. */
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/parts.h"
#include "scheduler/state/sso.h"

#include <string.h>

enum { MAPPING_BYTES_MAX = 2 * SSO_TEXT_BYTES };

/* A group's text may contain '=', as an LDAP name does; a role or a scope cannot. */
static struct status mapping_take(const struct action *a, const struct pair *arg, struct pair *out)
{
    const char *equals = strrchr(arg->value, '=');
    if (strlen(arg->value) > MAPPING_BYTES_MAX) {
        return status_fail(a->msg, STATUS_LIMIT, "--%s is longer than %d bytes", arg->key,
                           MAPPING_BYTES_MAX);
    }
    if (strcmp(arg->key, "unmap") == 0) {
        *out = (struct pair){.key = arg->value, .value = ""};
        return status_ok();
    }
    if (equals == nullptr || equals[1] == '\0') {
        return status_fail(a->msg, STATUS_INVALID,
                           "--map: write GROUP=ROLE@SCOPE, such as sre=operator@cluster");
    }
    *out = (struct pair){
        .key = mem_must(arena_text(a->arena, arg->value, (size_t)(equals - arg->value))),
        .value = equals + 1};
    return status_ok();
}

struct status make_sso_set(const struct action *a, struct command *out)
{
    const size_t count = a->admin->args_count;
    if (count > SSO_OPTION_COUNT_ + SSO_MAPPINGS_MAX) {
        return status_fail(a->msg, STATUS_LIMIT, "at most %d groups change at once",
                           SSO_MAPPINGS_MAX);
    }
    struct command_sso_set *set = &out->command_sso_set;
    out->type = COMMAND_SSO_SET;
    *set = (struct command_sso_set){
        .options = mem_must(arena_zalloc(a->arena, count, sizeof(struct pair))),
        .groups = mem_must(arena_zalloc(a->arena, count, sizeof(struct pair)))};
    for (size_t i = 0; i < count; i++) {
        const struct pair *arg = &a->admin->args[i];
        if (strcmp(arg->key, "map") == 0 || strcmp(arg->key, "unmap") == 0) {
            TRY(mapping_take(a, arg, &set->groups[set->groups_count++]));
            continue;
        }
        struct sso_options trial = {{nullptr}};
        TRY(sso_options_put(&trial, arg->key, arg->value, a->msg));
        sso_options_close(&trial);
        set->options[set->options_count++] = (struct pair){.key = arg->key, .value = arg->value};
    }
    return status_ok();
}

struct status make_sso_unset(const struct action *, struct command *out)
{
    out->type = COMMAND_SSO_SET;
    out->command_sso_set = (struct command_sso_set){.off = true};
    return status_ok();
}

static struct status user_change(const struct action *a, const char *name, uint32_t change,
                                 struct command *out)
{
    struct name parsed;
    const char *subject = change == SSO_LINK ? arg_find(a->admin, "subject") : "";
    TRY(name_parse("user name", name, strlen(name), &parsed, a->msg));
    if (strlen(subject) >= SSO_TEXT_BYTES) {
        return status_fail(a->msg, STATUS_LIMIT, "--subject is longer than %d bytes",
                           SSO_TEXT_BYTES - 1);
    }
    out->type = COMMAND_SSO_USER;
    out->command_sso_user =
        (struct command_sso_user){.name = name, .change = change, .subject = subject};
    return status_ok();
}

struct status make_sso_link(const struct action *a, struct command *out)
{
    return user_change(a, a->admin->name, SSO_LINK, out);
}

struct status make_sso_unlink(const struct action *a, struct command *out)
{
    return user_change(a, a->admin->name, SSO_UNLINK, out);
}

/* Anybody may send this action, so only a linked user's request reaches the log. */
struct status make_sso_logout(const struct action *a, struct command *out)
{
    const char *name = out->by + strlen("user/");
    const struct access_user *u = access_user_find(&core_catalog(a->core)->access, name);
    return u != nullptr && u->link != nullptr
               ? user_change(a, name, SSO_LOGOUT, out)
               : status_fail(a->msg, STATUS_NOT_FOUND, "%s has no login", name);
}
