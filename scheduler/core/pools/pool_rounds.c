#include "scheduler/core/pools/pool_rounds.h"

#include "common/dates.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/nodes/node_events.h"
#include "scheduler/core/pools/pool_moves.h"
#include "scheduler/core/pools/pool_template.h"
#include "scheduler/state/settings.h"

/* A round looks at pools until it has seen so many machines. */
enum { LOOK_EVERY_US = 1000000, ROUND_MACHINES_MAX = POOL_MACHINES_MAX };

static void template_record(struct pool_look *k)
{
    const struct catalog_pool *p = k->pool;
    struct machine_size size;
    if (pool_template_news(p, k->watch, &size)) {
        pool_propose(k, &(struct command){.type = COMMAND_POOL_LEARN,
                                          .command_pool_learn = {.name = p->name,
                                                                 .generation = p->generation,
                                                                 .size = &size}});
    }
}

static void want_update(struct pool_look *k)
{
    struct pool_watch *w = k->watch;
    w->want = k->pool->spec.managed && !k->pool->deleting
                  ? pool_sizing_want(k->core, k->now, k->pool)
                  : (struct pool_want){.machines = 0};
    w->at_max_us = !w->want.at_max ? 0 : w->at_max_us != 0 ? w->at_max_us : k->now.mono_us;
}

/* It may show a machine that has no record. */
static bool first_list_comes(const struct pool_look *k)
{
    return k->watch->listed_us == 0 && k->watch->list_fault.count == 0 &&
           pool_has_runner(k->watch, k->now);
}

static void look(struct pool_look *k)
{
    const struct catalog_pool *p = k->pool;
    want_update(k);
    if (p->paused) {
        return;
    }
    machine_life_look(k);
    if (k->proposed > 0) {
        return;
    }
    if (!p->deleting) {
        if (p->spec.managed) {
            k->counts = pool_count(k->core, p); /* A GPU may have recovered. */
            pool_resize(k);
        }
        template_record(k);
        pool_spares_look(k);
    } else if (p->machines == nullptr && !first_list_comes(k)) {
        pool_propose(k, &(struct command){.type = COMMAND_POOL_CHANGE,
                                          .command_pool_change = {p->name, POOL_END}});
    }
}

static void templates_follow(struct core *c, struct core_time now)
{
    uint64_t before_ms = 0;
    const char *date = catalog_setting_find(&c->catalog, REPLACE_SETTING, nullptr);
    if (date != nullptr && !status_is_ok(date_parse(date, &before_ms, nullptr))) {
        before_ms = 0;
    }
    for (const struct catalog_pool *p = c->catalog.pools; p != nullptr; p = p->hh.next) {
        struct pool_watch *w = pool_watch_get(c, now, p);
        c->pools->replace_before_ms = before_ms;
        if (now.mono_us >= w->template.due_us) {
            w->template.due_us = now.mono_us + LOOK_EVERY_US;
            pool_template_follow(c, p, w);
        }
    }
}

void pool_rounds_tick(struct core *c, struct core_time now)
{
    if (c->catalog.pools != nullptr) {
        templates_follow(c, now);
    }
    pool_sizing_tick(c, now);
    uint32_t seen = 0;
    for (const struct catalog_pool *p = c->catalog.pools; p != nullptr; p = p->hh.next) {
        struct pool_watch *w = pool_watch_get(c, now, p);
        if (w->proposals > 0 || now.mono_us < w->due_us || seen >= ROUND_MACHINES_MAX ||
            !core_settled(c, now)) {
            continue;
        }
        seen += p->machines_count;
        w->due_us = w->template.due_us = now.mono_us + LOOK_EVERY_US;
        pool_template_follow(c, p, w);
        look(&(struct pool_look){c, now, core_wall_ms(c, now), p, w, pool_count(c, p), 0});
    }
}

static void machine_moved(struct core *c, struct core_time now,
                          const struct command_machine_move *move)
{
    node_sync(c, move->name);
    if (move->state == MACHINE_REMOVING || move->state == MACHINE_GONE) {
        node_removed(c, now, move->name, "removed from its pool");
    }
}

static void node_admitted(struct core *c, struct core_time now, const char *name)
{
    const struct catalog_machine *m = catalog_machine_find(&c->catalog, name);
    struct pool_watch *w = m == nullptr ? nullptr : pool_watch_find(c, m->pool->name);
    if (w != nullptr) {
        char subject[NAME_BYTES_MAX + 1];
        pool_subject(w->name, subject);
        decisions_add(c, now, subject, "%s joined", name);
        w->due_us = 0;
        rounds_node_gained(c, now); /* Until now it got no work. */
    }
}

void pool_rounds_applied(struct core *c, struct core_time now, const struct command *cmd)
{
    if (cmd->type == COMMAND_MACHINE_MOVE) {
        machine_moved(c, now, &cmd->command_machine_move);
    } else if (cmd->type == COMMAND_TOKEN_USE) {
        node_sync(c, cmd->command_token_use.name);
    } else if (cmd->type == COMMAND_NODE_ADMIT) {
        node_admitted(c, now, cmd->command_node_admit.name);
    } else if (cmd->type == COMMAND_POOL_PUT || cmd->type == COMMAND_RESTORE) {
        nodes_sync(c);
        if (c->leader) {
            templates_follow(c, now);
        }
    } else if (c->leader && reserved_nodes_changed(c, cmd)) {
        for (const struct catalog_pool *p = c->catalog.pools; p != nullptr; p = p->hh.next) {
            pool_template_follow(c, p, pool_watch_get(c, now, p));
        }
    } else if (cmd->type == COMMAND_POOL_CHANGE &&
               catalog_pool_find(&c->catalog, cmd->command_pool_change.name) == nullptr) {
        struct pool_watch *w = pool_watch_find(c, cmd->command_pool_change.name);
        if (w != nullptr) {
            pool_watch_free(c, w);
        }
        nodes_sync(c);
    }
}
