#include "simulations/replacements.h"

#include "simulations/operators.h"
#include "simulations/stores.h"

enum { FOUNDERS = 3, REPLACED = 10, FULL_DISKS = 3, HANDOVER_PAUSE_MS = 3000 };
constexpr uint64_t DISK_BYTES = UINT64_C(64) << 30;

/* ---- The plan ---- */

/* free_bytes 0 frees the disk. */
static void disk_set(struct world *w, void *data, uint64_t free_bytes)
{
    struct scheduler *s = data;
    world_trace(w, "the disk of %s is %s", s->name, free_bytes != 0 ? "full" : "free");
    s->full_free_bytes = free_bytes;
    store_full(s->store, free_bytes != 0);
}

static void disk_fill(struct world *w, void *, uint64_t)
{
    struct scheduler *s = schedulers_leader(w->schedulers);
    if (s == nullptr || world_chance(w, 500)) {
        s = &w->schedulers->each[world_below(w, SCHEDULERS_MAX)];
    }
    disk_set(w, s, world_between(w, 1, REPLACEMENTS_FREE_BYTES_MIN - 1));
    world_after(w, world_between(w, 300, 4000) * MS_US, disk_set, s, 0);
}

/* The members are a window of one to three schedulers, which moves around all five twice. */
void replacements_plan(struct world *w)
{
    const uint64_t now_us = world_now(w), start_us = now_us + 2 * SECOND_US;
    const uint32_t dropped = (uint32_t)world_below(w, FOUNDERS);
    for (uint32_t i = 0; i < dropped; i++) {
        operators_leave(w->operators, now_us, i);
    }
    for (uint32_t i = 0; i < REPLACED; i++) {
        operators_join(w->operators, start_us, (FOUNDERS + i) % SCHEDULERS_MAX);
        operators_leave(w->operators, start_us, (dropped + i) % SCHEDULERS_MAX);
    }
    for (uint32_t i = 0; i < FULL_DISKS; i++) {
        world_after(w, world_below(w, (w->shape.seconds - 4) * SECOND_US), disk_fill, nullptr, 0);
    }
}

/* ---- Checks ---- */

static void check_present(void *data, const struct digest *payload)
{
    const struct scheduler *s = data;
    if (store_find(s->store, payload) == nullptr) {
        world_fail(s->world, "%s reports that it has all payloads, but lacks one", s->name);
    }
}

static void check_not_lost(void *data, const struct digest *payload)
{
    struct world *w = data;
    for (uint32_t i = 0; i < w->schedulers->count; i++) {
        if (store_find(w->schedulers->each[i].store, payload) != nullptr) {
            return;
        }
    }
    world_fail(w, "an acknowledged payload is on no scheduler");
}

/* ---- Reports ---- */

static const struct member_health *health_refresh(struct scheduler *s)
{
    struct member_health *h = core_member_health(s->core);
    struct replica_member members[REPLICA_MEMBERS_MAX];
    const struct replica_status st = replica_status(s->replica);
    const uint64_t now_us = scheduler_time(s).mono_us;
    struct member_report own = {.complete_index = st.applied_index,
                                .full = st.disk_low,
                                .directory = "",
                                .free_bytes = st.disk_free_bytes};
    store_report(s->store, &own);
    member_storage_put(&s->reports[s->number], &own, now_us);
    if (own.complete_index == st.applied_index && own.payloads_lost == 0) {
        core_payloads(s->core, check_present, s);
    }
    h->count = replica_members(s->replica, members);
    for (size_t i = 0; i < h->count; i++) {
        const struct scheduler *m = &s->world->schedulers->each[members[i].id - 1];
        h->members[i] = (struct member_view){.id = m->id,
                                             .self = m == s,
                                             .voter = members[i].role == REPLICA_VOTER,
                                             .connected = m == s || s->links[m->number] != 0,
                                             .storage = s->reports[m->number]};
        (void)snprintf(h->members[i].name.text, sizeof h->members[i].name.text, "%s", m->name);
    }
    member_health_advance(h, now_us, st.commit_index, replica_members_index(s->replica));
    return h;
}

static void on_handed_over(void *data, struct status status, const char *message)
{
    world_trace(data, "handover: %s %s", status_name(status.code), message);
}

void replacements_tick(struct scheduler *s)
{
    struct world *w = s->world;
    if (s->store == nullptr || w->shape.spares == 0 || w->restored) {
        return;
    }
    sim_raft_disk_space(w->raft, s->id, s->full_free_bytes != 0 ? s->full_free_bytes : DISK_BYTES);
    const uint64_t successor = member_health_handover(health_refresh(s));
    struct message m = {.type = MESSAGE_MEMBER_REPORT,
                        .member_report = s->reports[s->number].report};
    m.member_report.directory = "";
    for (uint32_t i = 0; i < w->schedulers->count; i++) {
        if (s->links[i] != 0) {
            scheduler_send(s, s->links[i], &m);
        }
    }
    if (s != schedulers_leader(w->schedulers)) {
        return;
    }
    core_payloads(s->core, check_not_lost, w);
    if (successor != 0 && world_now(w) >= s->handover_us) {
        s->handover_us = world_now(w) + HANDOVER_PAUSE_MS * MS_US;
        replica_transfer(s->replica, successor, on_handed_over, w);
    }
}

bool replacements_may_leave(struct scheduler *leader, uint64_t id, uint64_t index)
{
    char why[MEMBER_TEXT_BYTES];
    if (leader->store == nullptr || leader->world->bug == SIMULATION_BUG_HASTY_REMOVAL ||
        member_health_removal(health_refresh(leader), id, index, why) == REMOVAL_SAFE) {
        return true;
    }
    world_trace(leader->world, "the removal waits: %s", why);
    return false;
}
