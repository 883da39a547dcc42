#include "scheduler/core/admin_access.h"

#include "common/units.h"
#include "scheduler/core/access_rows.h"

#include <string.h>

/* Every text of these commands is shorter: what is not is refused before it fills the log. */
enum { ARGUMENT_BYTES_MAX = 512 };

/* 0 for an empty text. */
static struct status number_take(const char *what, const char *text, uint64_t *out,
                                 struct errmsg *msg)
{
    *out = 0;
    return text[0] == '\0'
               ? status_ok()
               : status_prefix(msg, unit_parse(UNIT_COUNT, text, strlen(text), out, msg), "%s",
                               what);
}

static struct status make_role(const struct admin *a, struct arena *arena,
                               struct command_role_put *out, struct errmsg *msg)
{
    const char *at = arg_find(a, "may");
    *out = (struct command_role_put){
        .name = a->name,
        .may = mem_must(arena_zalloc(arena, strlen(at) / 2 + 1, sizeof out->may[0]))};
    for (at += strspn(at, ", "); *at != '\0'; at += strspn(at, ", ")) {
        size_t size = strcspn(at, ", ");
        enum permission known;
        out->may[out->may_count].text = mem_must(arena_text(arena, at, size));
        TRY(permission_parse(out->may[out->may_count++].text, &known, msg));
        at += size;
    }
    return status_ok();
}

static struct status make_mode(const struct admin *a, struct command_access_mode *out,
                               struct errmsg *msg)
{
    for (uint32_t mode = ACCESS_OFF; mode <= ACCESS_ENFORCE; mode++) {
        if (strcmp(access_mode_name(mode), a->name) == 0) {
            *out = (struct command_access_mode){.mode = mode,
                                                .force = strcmp(arg_find(a, "force"), "yes") == 0};
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_INVALID, "mode %.40s is none of off, report, enforce", a->name);
}

static struct status make_token(const struct admin *a, struct command_api_token_put *out,
                                struct errmsg *msg)
{
    *out = (struct command_api_token_put){
        .name = a->name, .role = arg_find(a, "role"), .scope = arg_find(a, "in")};
    if (!status_is_ok(digest_parse(arg_find(a, "hash"), &out->hash, NULL))) {
        return status_fail(msg, STATUS_INVALID, "hash: not the 64 hex digits of a SHA-256");
    }
    return number_take("for_ms", arg_find(a, "for_ms"), &out->for_ms, msg);
}

static struct status make_user(const struct admin *a, struct command_user_put *out,
                               struct errmsg *msg)
{
    const char *value = arg_find(a, "value");
    bool no = strcmp(value, "no") == 0;
    if (!no && value[0] != '\0' && strcmp(value, "yes") != 0) {
        return status_fail(msg, STATUS_INVALID, "value: yes or no");
    }
    *out = (struct command_user_put){.name = a->name,
                                     .change = action_of(a) == ACTION_USER_SUSPEND  ? USER_SUSPEND
                                               : action_of(a) == ACTION_USER_RESUME ? USER_RESUME
                                               : no                                 ? USER_ORDINARY
                                                    : USER_EMERGENCY};
    return status_ok();
}

static struct status sizes_check(const struct admin *a, struct errmsg *msg)
{
    for (size_t i = 0; i <= a->args_count; i++) {
        if (strlen(i == a->args_count ? a->name : a->args[i].value) > ARGUMENT_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "%.40s is longer than %d bytes",
                               i == a->args_count ? "the name" : a->args[i].key,
                               ARGUMENT_BYTES_MAX);
        }
    }
    return status_ok();
}

struct status admin_access_make(const struct admin *a, struct arena *arena, struct command *out,
                                struct errmsg *msg)
{
    TRY(sizes_check(a, msg));
    switch (action_of(a)) {
    case ACTION_NAMESPACE_CREATE:
        out->type = COMMAND_NAMESPACE_PUT;
        out->command_namespace_put =
            (struct command_namespace_put){.name = a->name, .owner = arg_find(a, "owner")};
        return status_ok();
    case ACTION_NAMESPACE_DELETE:
        out->type = COMMAND_NAMESPACE_END;
        out->command_namespace_end.name = a->name;
        return status_ok();
    case ACTION_ROLE_PUT:
        out->type = COMMAND_ROLE_PUT;
        return make_role(a, arena, &out->command_role_put, msg);
    case ACTION_ROLE_DELETE:
        out->type = COMMAND_ROLE_END;
        out->command_role_end.name = a->name;
        return status_ok();
    case ACTION_ACCESS_GRANT:
        out->type = COMMAND_BINDING_PUT;
        out->command_binding_put = (struct command_binding_put){.user = a->name,
                                                                .role = arg_find(a, "role"),
                                                                .scope = arg_find(a, "in"),
                                                                .reason = arg_find(a, "reason")};
        return number_take("for_ms", arg_find(a, "for_ms"), &out->command_binding_put.for_ms, msg);
    case ACTION_ACCESS_END:
        out->type = COMMAND_BINDING_END;
        return number_take("a binding's id", a->name, &out->command_binding_end.id, msg);
    case ACTION_ACCESS_MODE:
        out->type = COMMAND_ACCESS_MODE;
        return make_mode(a, &out->command_access_mode, msg);
    case ACTION_ACCESS_EMERGENCY:
        out->type = COMMAND_ACCESS_EMERGENCY;
        out->command_access_emergency.reason = arg_find(a, "reason");
        return status_ok();
    case ACTION_USER_EMERGENCY:
    case ACTION_USER_SUSPEND:
    case ACTION_USER_RESUME:
        out->type = COMMAND_USER_PUT;
        return make_user(a, &out->command_user_put, msg);
    case ACTION_API_TOKEN_CREATE:
        out->type = COMMAND_API_TOKEN_PUT;
        return make_token(a, &out->command_api_token_put, msg);
    case ACTION_API_TOKEN_END:
        out->type = COMMAND_API_TOKEN_END;
        out->command_api_token_end.name = a->name;
        return status_ok();
    default:
        return status_fail(msg, STATUS_INVALID, "no such action: %.60s", a->action);
    }
}
