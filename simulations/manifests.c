#include "simulations/manifests.h"

#include "scheduler/state/releases.h"
#include "simulations/instances.h"
#include "simulations/invariants.h"
#include "simulations/ledger.h"
#include "simulations/operators.h"

#include <inttypes.h>

enum {
    VERSIONS_MAX = 8, /* The catalog forgets none of so many revisions. */
    POLL_MS = 250,
    FIRST_MS_MAX = 15000, /* The first release meets the faults. */
    PAUSE_MS_MAX = 40000,
    RESULT_MS = 1000, /* for a failure to reach the leader, and for its move to be committed */
};

constexpr uint32_t ALL_VERSIONS = UINT32_MAX;

struct version {
    uint32_t of[SERVICES_MAX]; /* the version of each function (functions.h) */
    uint32_t contract;
    enum canary_kind kind; /* of its worst function */
    bool staged;           /* it is deployed without steps */
    uint64_t failed_us;    /* when a handler first failed since the last disturbance; 0: never */
};

struct manifests {
    struct version versions[VERSIONS_MAX];
    uint32_t count;
    /* As of the last applied command. */
    uint64_t index, changed_us;
    uint32_t current;
    uint32_t promoted;  /* the versions that have been current */
    uint32_t canary;    /* 0: no release is open */
    uint64_t canary_us; /* when the last release began */
    bool ending;        /* it waits for the trees of one side */
    bool rolling;       /* a change that may mix versions has not ended */
    uint64_t rolled_us; /* when the last one did */
};

static bool is_member(const struct world *w, const struct function *f)
{
    return w->manifests != nullptr && f->tree.member;
}

/* f2 is always a member, and every version changes it. */
static const struct function *named(const struct world *w)
{
    return &w->functions[1];
}

static uint32_t first_of(uint32_t versions)
{
    return (uint32_t)__builtin_ctz(versions);
}

uint32_t manifests_versions(const struct world *w, const struct function *f,
                            const struct digest *revision)
{
    uint32_t versions = 0;
    for (uint32_t v = 0; is_member(w, f) && v < w->manifests->count; v++) {
        const struct digest d =
            function_revision(f, w->manifests->versions[v].of[f - w->functions]);
        versions |= (uint32_t)(digest_compare(&d, revision) == 0) << v;
    }
    return versions == 0 ? ALL_VERSIONS : versions;
}

uint32_t manifests_contract(const struct instance_run *i)
{
    const struct world *w = i->agent->world;
    return is_member(w, i->function) ? w->manifests->versions[first_of(i->versions)].contract : 0;
}

/* ---- Trees ---- */

/* Whether the tree may have met a rolling update, which also ends any release. */
static bool may_mix(const struct world *w, const struct run *r)
{
    const struct manifests *m = w->manifests;
    return m != nullptr &&
           (m->rolling || w->clients->stopped || run_root(r)->began_us <= m->rolled_us);
}

bool manifests_is_canary(const struct world *w, const struct run *r)
{
    return (r->versions & w->manifests->promoted) == 0;
}

/* A release does not wait for the functions outside its manifest. */
bool manifests_may_refuse(const struct world *w, const struct run *r)
{
    const struct run *above = r;
    while (above != nullptr && run_function(above)->tree.member) {
        above = run_kin(above)->parent;
    }
    return may_mix(w, r) || (w->manifests != nullptr && above != nullptr && above != run_root(r));
}

bool manifests_is_old(const struct world *w, const struct run *r)
{
    return (r->versions >> w->manifests->canary & 1) == 0;
}

bool manifests_join(struct run *r, uint32_t versions, uint64_t asked_us, bool own_key)
{
    struct world *w = r->owner->agent->world;
    const struct manifests *m = w->manifests;
    if (!is_member(w, r->owner->function) || w->clients->stopped) {
        return true;
    }
    /* The child of an earlier attempt is renewed only within a release, and for a derived key. */
    const bool kept =
        asked_us < r->began_us &&
        (own_key || m->canary == 0 || asked_us < m->canary_us || asked_us <= m->rolled_us);
    if ((r->versions & versions) != 0) {
        r->versions &= kept ? r->versions : versions;
        return true;
    }
    if (!kept && !may_mix(w, r)) {
        invariants_violate(w, INVARIANT_RELEASES,
                           "invocation %08x of %s runs version %u, and its child version %u",
                           world_short(r->invocation), r->owner->function->name,
                           first_of(r->versions), first_of(versions));
    }
    return manifests_contract(r->owner) == m->versions[first_of(versions)].contract;
}

/* ---- The catalog ---- */

void manifests_failed(struct world *w, const struct instance_run *i)
{
    struct version *v = &w->manifests->versions[first_of(i->versions)];
    v->failed_us = v->failed_us <= w->disturbed_us ? world_now(w) : v->failed_us;
}

static void promotion_check(struct world *w, const struct version *v, const struct command *cmd)
{
    const bool seen = !v->staged && v->failed_us > w->disturbed_us &&
                      invariants_apply(w, v->failed_us) &&
                      v->failed_us + RESULT_MS * MS_US < world_now(w);
    if (seen && cmd->type == COMMAND_RELEASE_MOVE &&
        cmd->command_release_move.cause != RELEASE_CAUSE_USER) {
        invariants_violate(w, INVARIANT_RELEASES,
                           "version %td is promoted, though one of its functions always fails",
                           v - w->manifests->versions);
    }
}

/* Tells the ledger which revisions the function should run now. */
static void record_update(struct world *w, struct function_record *r, uint32_t canary)
{
    const struct manifests *m = w->manifests;
    const uint32_t version = m->versions[m->current].of[r->function - w->functions];
    if (r->version != version || (r->canary != 0 && r->canary != canary)) {
        ledger_replaces(w, r, "release");
    }
    r->version = version;
    r->canary = canary;
}

void manifests_applied(const struct scheduler *s, const struct command *cmd)
{
    struct world *w = s->world;
    struct manifests *m = w->manifests;
    const struct catalog *c = core_catalog(s->core);
    if (m == nullptr || c->index <= m->index || !w->loaded || w->clients->stopped ||
        (cmd->type != COMMAND_DEPLOY && cmd->type != COMMAND_RELEASE_MOVE &&
         cmd->type != COMMAND_FUNCTION_ROLLBACK)) {
        return;
    }
    for (size_t k = 0; k < w->functions_count; k++) {
        if (catalog_function_find(c, w->functions[k].name) == nullptr) {
            return; /* A follower that is still applying the first deploys. */
        }
    }
    m->index = c->index;
    m->changed_us = world_now(w);
    /* The leader itself rolls back a plain deploy that does not start. */
    m->rolling = m->rolling || cmd->type == COMMAND_FUNCTION_ROLLBACK;
    if (m->ending && cmd->type == COMMAND_RELEASE_MOVE && strcmp(cmd->by, "scheduler") != 0) {
        m->rolling = true; /* An operator who repeats the command ends the wait. */
    }
    uint32_t current = ALL_VERSIONS, canary = 0, canaries[SERVICES_MAX] = {};
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct function *f = &w->functions[k];
        const struct catalog_function *stored = catalog_function_find(c, f->name);
        const struct catalog_revision *r = catalog_canary(stored);
        const uint32_t v = r == nullptr ? 0 : first_of(manifests_versions(w, f, &r->id));
        current &= manifests_versions(w, f, &stored->current);
        canary = v > canary ? v : canary;
        canaries[k] = r == nullptr ? 0 : m->versions[v].of[k];
        if (f == named(w) && stored->release != nullptr) {
            m->ending = stored->release->record.ending != 0;
            world_trace(w, "the release of version %u is %s",
                        first_of(manifests_versions(w, f, &stored->release->record.revision)),
                        release_state_name(&stored->release->record));
        }
    }
    if (current == 0) {
        invariants_violate(w, INVARIANT_RELEASES,
                           "after %s %" PRIu64 ", the functions are on different versions",
                           command_type_name(cmd->type), c->index);
        return;
    }
    if (first_of(current) != m->current) {
        promotion_check(w, &m->versions[first_of(current)], cmd);
        m->current = first_of(current);
        m->promoted |= 1U << m->current;
        world_trace(w, "version %u is current", m->current);
    }
    m->canary_us = canary != m->canary && canary != 0 ? world_now(w) : m->canary_us;
    m->canary = canary;
    for (size_t k = 0; k < w->functions_count; k++) {
        if (w->functions[k].tree.member) {
            record_update(w, &w->ledger->records[k], canaries[k]);
        }
    }
}

/* ---- The operator ---- */

static void version_draw(struct world *w, struct version *v)
{
    struct manifests *m = w->manifests;
    const struct version *base = &m->versions[m->current];
    const bool same_contract = world_chance(w, 500) && base->kind == CANARY_GOOD;
    size_t culprit = world_below(w, w->functions_count);
    culprit = w->functions[culprit].tree.member ? culprit : 1;
    v->contract = same_contract ? base->contract : m->count + 1;
    v->kind = world_chance(w, 600)   ? CANARY_GOOD
              : world_chance(w, 750) ? CANARY_FAILING
                                     : CANARY_BROKEN;
    for (size_t k = 0; k < w->functions_count; k++) {
        const bool unchanged = same_contract && k != 1 && k != culprit && world_chance(w, 500);
        v->of[k] = unchanged ? base->of[k]
                             : canary_version(k == culprit ? v->kind : CANARY_GOOD, m->count);
    }
    world_trace(w, "version %u has contract %u; %s is of kind %d", m->count, v->contract,
                w->functions[culprit].name, (int)v->kind);
}

static void deploy(struct world *w, bool canary)
{
    static struct release_step steps[] = {{300}, {600}};
    struct manifests *m = w->manifests;
    struct version *v = &m->versions[m->count];
    struct command_deploy d = {.application = m->count, .staged = !canary};
    size_t last = 0;
    version_draw(w, v);
    v->staged = !canary;
    m->count++;
    m->rolling = m->rolling || !canary || m->canary != 0;
    if (canary) {
        d.steps = steps;
        d.steps_count = world_between(w, 1, 2);
        d.hold = world_chance(w, 200);
    }
    world_trace(w, "operator: %s deploy", canary ? "canary" : "plain");
    uint32_t members = 0;
    for (size_t k = 0; k < w->functions_count; k++) {
        members += w->functions[k].tree.member;
        last = w->functions[k].tree.member ? k : last;
    }
    for (size_t k = 0; k <= last; k++) {
        d.functions = k == last ? members : 0;
        if (w->functions[k].tree.member) {
            operators_deploy_as(w->operators, &w->functions[k], v->of[k], &d);
        }
    }
}

static void roll_back(struct world *w)
{
    world_trace(w, "operator: roll back");
    w->manifests->rolling = true;
    operators_rollback(w->operators, world_now(w), named(w), 0);
}

static void decide(struct world *w, const char *action)
{
    struct manifests *m = w->manifests;
    world_trace(w, "operator: %s", action);
    m->rolling = m->rolling || m->ending; /* The second time, nothing waits for the other side. */
    operators_release(w->operators, world_now(w), named(w), action);
}

static void act(struct world *w, void *data, uint64_t random)
{
    const struct manifests *m = w->manifests;
    if (w->clients->stopped) {
        return;
    }
    if (operators_busy(w->operators)) {
        world_after(w, POLL_MS * MS_US, act, data, random);
        return;
    }
    w->streams[FEATURE_MANIFESTS] = random;
    world_stream_use(w, FEATURE_MANIFESTS);
    const uint64_t dice = world_below(w, 100);
    if (m->canary != 0 && dice >= 10) {
        if (dice < 25 && m->versions[m->canary].kind == CANARY_GOOD) {
            decide(w, "release.promote");
        } else if (dice >= 97) {
            roll_back(w);
        } else if (dice >= 88) {
            decide(w, "release.abort");
        }
    } else if (m->canary == 0 && m->current != 0 &&
               (dice < 15 || m->versions[m->current].kind != CANARY_GOOD)) {
        roll_back(w);
    } else if (m->count < VERSIONS_MAX) {
        deploy(w, world_chance(w, 800));
    }
    const uint64_t pause_us = world_between(w, 1000, PAUSE_MS_MAX) * MS_US;
    world_after(w, pause_us, act, data, world_random(w));
}

/* A rolling update has ended once no outdated instance is left. A current revision that never
 * starts counts as a fault. */
static void watch(struct world *w, void *data, uint64_t arg)
{
    struct manifests *m = w->manifests;
    bool outdated = operators_busy(w->operators);
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct function_record *r = &w->ledger->records[k];
        outdated = outdated || (r->function->tree.member && r->outdated > 0);
    }
    const bool staged = m->canary != 0 && m->versions[m->canary].staged;
    m->rolled_us = m->rolling ? world_now(w) : m->rolled_us;
    m->rolling = m->rolling && (outdated || staged || world_now(w) < m->changed_us + SECOND_US);
    if (m->versions[m->current].kind == CANARY_BROKEN) {
        world_disturb(w);
    }
    if (!w->clients->stopped) {
        world_after(w, POLL_MS * MS_US, watch, data, arg);
    }
}

void manifests_plan(struct world *w)
{
    const uint64_t first_us = world_between(w, 1000, FIRST_MS_MAX) * MS_US;
    world_after(w, first_us, act, nullptr, world_random(w));
    watch(w, nullptr, 0);
}

struct manifests *manifests_new(const struct world *w)
{
    if (!world_has(w, FEATURE_MANIFESTS)) {
        return nullptr;
    }
    struct manifests *m = mem_must(mem_zalloc(1, sizeof *m));
    for (size_t k = 0; k < SERVICES_MAX; k++) {
        m->versions[0].of[k] = 1;
    }
    m->versions[0].contract = m->promoted = m->count = 1;
    return m;
}
