#include "scheduler/server/machine_facts.h"

#include "common/mem.h"
#include "common/own_machine.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/server/archive/backup_settings.h"
#include "scheduler/server/member_reports.h"
#include "scheduler/state/settings.h"

#include <string.h>

struct facts_gathering {
    struct server *server;
    struct arena *arena;
    uint64_t own_machine;
    struct connected_daemon *daemons;
    struct machine_facts facts;
};

static const char *text_copy(struct facts_gathering *g, const char *text, size_t size)
{
    return mem_must(arena_text(g->arena, text, size));
}

/* A daemon that can read neither a machine ID nor a boot ID names no machine. */
static uint64_t machine_of(const struct facts_gathering *g, const struct session *p)
{
    if (p->machine != 0) {
        return p->machine;
    }
    const char *address = link_address(p->link);
    return address_is_loopback(address) || address_is_local(address) ? g->own_machine : 0;
}

static void scheduler_add(struct facts_gathering *g, const struct member_view *m)
{
    struct server *s = g->server;
    struct connected_daemon d = {.role = ROLE_SCHEDULER,
                                 .name = m->name.text,
                                 .machine = g->own_machine,
                                 .address = s->advertised.text,
                                 .votes = m->voter,
                                 .has_ca_key = !m->storage.report.lacks_ca_key};
    if (!m->self) {
        const struct session *p = members_dialled(s, m->id);
        if (p == nullptr) {
            return;
        }
        d.machine = machine_of(g, p);
        d.address = link_address(p->link);
    }
    g->daemons[g->facts.daemons_count++] = d;
}

/* The leader comes first, since a loopback address of the backups means its machine. */
static void schedulers_add(struct facts_gathering *g)
{
    const struct member_health *h = member_reports_refresh(g->server);
    for (const struct member_view *m = h->members; m < h->members + h->count; m++) {
        g->facts.voters += m->voter;
        if (m->self) {
            scheduler_add(g, m);
        }
    }
    for (const struct member_view *m = h->members; m < h->members + h->count; m++) {
        if (!m->self) {
            scheduler_add(g, m);
        }
    }
}

static void sessions_add(struct facts_gathering *g, enum role role)
{
    for (const struct session *p = g->server->sessions; p != nullptr; p = p->hh.next) {
        if (p->hello && p->who.role == role && p->carrier == nullptr && !p->agent.standby) {
            g->daemons[g->facts.daemons_count++] =
                (struct connected_daemon){.role = role,
                                          .name = p->who.name.text,
                                          .machine = machine_of(g, p),
                                          .address = link_address(p->link)};
        }
    }
}

/* Each leader writes to its own disk. If the last writer is away, the leader has the next. */
static const char *last_backup_writer(const struct facts_gathering *g)
{
    uint64_t made_ms;
    const char *writer = setting_backup_stored(
        catalog_setting_find(core_catalog(g->server->core), BACKUP_STORED_SETTING, ""), &made_ms);
    for (size_t i = 0; writer != nullptr && i < g->facts.daemons_count; i++) {
        if (g->daemons[i].role == ROLE_SCHEDULER && strcmp(g->daemons[i].name, writer) == 0) {
            return writer;
        }
    }
    return g->server->config->id.text;
}

static void backups_locate(struct facts_gathering *g)
{
    struct config_backup target = {.to = nullptr};
    backup_settings_copy(g->server, &target);
    const char *authority = target.endpoint != nullptr ? strstr(target.endpoint, "://") : nullptr;
    if (target.to != nullptr && strncmp(target.to, "file:", strlen("file:")) == 0) {
        const struct directory_source source = own_machine_source(target.to + strlen("file:"));
        if (source.is_local) {
            g->facts.backups_scheduler = last_backup_writer(g);
        } else if (source.nfs_server[0] != '\0') {
            g->facts.backups_server = text_copy(g, source.nfs_server, strlen(source.nfs_server));
        }
    } else if (target.to != nullptr && authority != nullptr) {
        authority += strlen("://");
        g->facts.backups_server = text_copy(g, authority, strcspn(authority, "/"));
    }
    config_backup_close(&target);
}

struct machine_facts machine_facts_gather(struct server *s, struct arena *a)
{
    const size_t most = HASH_COUNT(s->sessions) + MEMBER_HEALTH_MEMBERS_MAX;
    struct facts_gathering g = {.server = s, .arena = a, .own_machine = own_machine_id()};
    g.daemons = mem_must(arena_zalloc(a, most, sizeof *g.daemons));
    g.facts.daemons = g.daemons;
    schedulers_add(&g);
    sessions_add(&g, ROLE_AGENT);
    sessions_add(&g, ROLE_WEB);
    backups_locate(&g);
    return g.facts;
}

const struct single_point *machine_facts_single_points(struct server *s, struct arena *a)
{
    if (!core_is_leader(s->core)) {
        return nullptr;
    }
    const struct machine_facts facts = machine_facts_gather(s, a);
    return single_points_find(s->core, &facts, a);
}

void single_points_query(struct server *s, struct session *from, const struct message *m)
{
    struct table t = {.now = server_now(s)};
    single_points_put(machine_facts_single_points(s, &t.arena), &t);
    if (t.full) {
        session_records_fail(s, from, m->request, STATUS_NOMEM, "out of memory");
    } else {
        session_send(s, from,
                     &(struct message){.type = MESSAGE_RECORDS,
                                       .request = m->request,
                                       .records = {.rows = t.rows, .rows_count = t.count}});
    }
    arena_close(&t.arena);
}
