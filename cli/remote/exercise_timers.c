#include "cli/remote/exercise_timers.h"

#include "cli/common/child.h"
#include "common/mem.h"

#include <string.h>

enum { WORDS_MAX = 24 };

static const char *function_of(const struct host_service *k)
{
    return k->function != nullptr ? k->function : "";
}

static bool has_timer(const struct host_service *list, const struct host_service *timer)
{
    while (list != nullptr && (list->is_pool || strcmp(list->name, timer->name) != 0 ||
                               strcmp(function_of(list), function_of(timer)) != 0)) {
        list = list->next;
    }
    return list != nullptr;
}

static void schedule_send(struct cluster_view *v, const struct host_service *k, bool off)
{
    struct errmsg msg = {.text = ""};
    struct pair args[] = {{.key = "function", .value = function_of(k)},
                          {.key = "off", .value = "true"}};
    const struct admin action = {
        .action = "exercise.schedule", .name = k->name, .args = args, .args_count = off ? 2 : 1};
    if (!status_is_ok(cluster_view_act(v, &action, nullptr, &msg))) {
        rolling_say(k->name, "warning: the cluster did not record the change of its timer: %s",
                    msg.text);
    }
}

/* A procedure needs files of the timer's host, so it cannot be planned here. */
static void plan_try(struct cluster_view *v, const struct host_service *k, struct arena *a)
{
    const char *words[WORDS_MAX + 1] = {"exercise", "plan", k->name};
    char *rest = mem_must(arena_text(a, k->options, strlen(k->options)));
    for (size_t count = 3; rest != nullptr && rest[0] != '\0' && count < WORDS_MAX; count++) {
        words[count] = strsep(&rest, " ");
    }
    struct child c = {.pid = 0};
    struct errmsg msg = {.text = ""};
    if (k->has_steps && (rest == nullptr || rest[0] == '\0') &&
        !status_is_ok(cluster_view_command(v->cli, &c, words, -1, &msg))) {
        rolling_say(k->name, "warning: its timer could not run it now: %s", msg.text);
    }
    child_close(&c);
}

static const char *keep(struct arena *a, const struct record *row, const char *key)
{
    const char *value = record_value(row, key);
    return mem_must(arena_text(a, value, strlen(value)));
}

/* The timers that the cluster knows. */
static struct host_service *known_read(struct cluster_view *v, struct arena *a)
{
    struct host_service *known = nullptr;
    struct records records;
    if (!status_is_ok(cluster_view_ask(v, "exercises", "", &records, nullptr))) {
        return nullptr;
    }
    for (size_t i = 0; i < records.rows_count; i++) {
        const struct record *row = &records.rows[i];
        if (record_is(row, "scheduled", "true")) {
            struct host_service *k = mem_must(arena_alloc(a, sizeof *k));
            *k = (struct host_service){
                .name = keep(a, row, "name"), .function = keep(a, row, "function"), .next = known};
            known = k;
        }
    }
    return known;
}

void exercise_timers_tell(struct cluster_view *v, const struct host_wishes *w)
{
    struct arena a = {};
    const struct host_service *known =
        w->prunes_timers || w->services != nullptr ? known_read(v, &a) : nullptr;
    for (const struct host_service *k = known; k != nullptr; k = k->next) {
        if (w->prunes_timers && !has_timer(w->services, k)) {
            schedule_send(v, k, true);
        }
    }
    for (const struct host_service *k = w->services; k != nullptr; k = k->next) {
        if (!k->is_pool && !has_timer(known, k)) {
            schedule_send(v, k, false);
        }
        if (!k->is_pool) {
            plan_try(v, k, &a);
        }
    }
    arena_close(&a);
}
