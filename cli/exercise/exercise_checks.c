/* The checks of an exercise, from its file and from --check. */
#include "cli/exercise/exercise_value.h"

#include "common/mem.h"

#include <string.h>

enum {
    EVERY_MS_DEFAULT = 1000,
    TIMEOUT_MS_DEFAULT = 10000,
    TIME_MS_MIN = 50,
    TIME_MS_MAX = 300000,
};

static struct status check_new(struct exercise *e, const char *name, struct errmsg *msg)
{
    struct name checked;
    TRY(name_parse("a check's name", name, strlen(name), &checked, msg));
    if (e->checks_count == EXERCISE_CHECKS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "an exercise has at most %d checks",
                           EXERCISE_CHECKS_MAX);
    }
    e->checks[e->checks_count++] =
        (struct exercise_check){.name = mem_must(arena_text(&e->arena, name, strlen(name))),
                                .every_ms = EVERY_MS_DEFAULT,
                                .timeout_ms = TIMEOUT_MS_DEFAULT};
    return status_ok();
}

static struct status shell_set(struct exercise *e, struct exercise_check *k, const char *command,
                               struct errmsg *msg)
{
    k->argv = mem_must(arena_zalloc(&e->arena, 4, sizeof *k->argv));
    k->argv[0] = "/bin/sh";
    k->argv[1] = "-c";
    k->argv[2] = command;
    k->in_shell = true;
    return command[strspn(command, " \t\n")] != '\0'
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the command is empty");
}

struct status exercise_check_add(struct exercise *e, const char *name, const char *command,
                                 struct errmsg *msg)
{
    TRY(check_new(e, name, msg));
    return shell_set(e, &e->checks[e->checks_count - 1], command, msg);
}

/* A list is a program with its arguments, and a text is a command of the shell. */
static struct status command_read(const struct exercise_reader *r, const struct yamlnode *n,
                                  struct exercise *e, struct exercise_check *k)
{
    if (value_first(n) == n) {
        const char *command = "";
        TRY(value_text(r, n, &command));
        const struct status s = shell_set(e, k, command, r->msg);
        return status_is_ok(s) ? s : yamldoc_blame_node(r->doc, n, s, r->msg);
    }
    if (n->count == 0) {
        return VALUE_FAIL(r, n, "the command is empty");
    }
    k->argv = mem_must(arena_zalloc(r->arena, (size_t)n->count + 1, sizeof *k->argv));
    for (const struct yamlnode *word = n->first; word != nullptr; word = word->next) {
        k->argv[word->index] = "";
        TRY(value_text(r, word, &k->argv[word->index]));
    }
    return status_ok();
}

static struct status check_read(const struct exercise_reader *r, const struct yamlnode *n,
                                struct exercise *e)
{
    static const char *const keys[] = {"run", "every", "timeout", "rto", nullptr};
    const struct status s = check_new(e, n->key, r->msg);
    if (!status_is_ok(s)) {
        return yamldoc_blame_node(r->doc, n, s, r->msg);
    }
    struct exercise_check *k = &e->checks[e->checks_count - 1];
    TRY(value_mapping(r, n, keys));
    if (value_child(n, "run") == nullptr) {
        return VALUE_FAIL(r, n, "the key \"run\", with the command, is missing");
    }
    TRY(command_read(r, value_child(n, "run"), e, k));
    TRY(value_number(r, value_child(n, "every"), UNIT_DURATION, TIME_MS_MIN, TIME_MS_MAX,
                     &k->every_ms));
    TRY(value_number(r, value_child(n, "timeout"), UNIT_DURATION, TIME_MS_MIN, TIME_MS_MAX,
                     &k->timeout_ms));
    return value_bound(r, value_child(n, "rto"), AMOUNT_MS, &k->rto);
}

struct status exercise_checks_read(const struct exercise_reader *r, const struct yamlnode *map,
                                   struct exercise *e)
{
    if (map != nullptr && (map->first == nullptr || map->first->key == nullptr)) {
        return VALUE_FAIL(r, map, "expected checks by name, such as {cart: {run: COMMAND}}");
    }
    for (const struct yamlnode *n = map == nullptr ? nullptr : map->first; n != nullptr;
         n = n->next) {
        TRY(check_read(r, n, e));
    }
    return status_ok();
}
