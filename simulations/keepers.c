#include "simulations/keepers.h"

#include "scheduler/state/catalog.h"
#include "simulations/clients.h"
#include "simulations/network.h"
#include "simulations/spawners.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

enum { PEOPLE = 5, SCOPES = 4, PAUSE_MS = 25, GAINS_MIN = 3, EXTRA_STEPS_MAX = 200 };

static const char *const scopes[SCOPES] = {"cluster", "default", "team", "team/f"};

struct person {
    struct endpoint *endpoint;
    uint64_t handles[SCHEDULERS_MAX];
};

struct keepers {
    struct world *world;
    struct person people[PEOPLE];
    uint64_t request;
    struct buffer encode;
    /* Before the command that is being applied. */
    uint32_t rights[PEOPLE][SCOPES];
    bool emergency[PEOPLE];
    uint32_t mode;
    int actor; /* -1: none of them */
    uint64_t gains;
};

/* ---- The checks, which read the bindings themselves ---- */

static bool covers(const char *outer, const char *inner)
{
    size_t size = strlen(outer);
    return strcmp(outer, "cluster") == 0 || strcmp(outer, inner) == 0 ||
           (strncmp(outer, inner, size) == 0 && inner[size] == '/');
}

/* As if nobody were suspended: to be resumed is no gain. */
static uint32_t rights_of(const struct catalog *c, const char *user, const char *scope,
                          uint64_t now_ms)
{
    uint32_t rights = 0;
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (strcmp(b->user->name, user) == 0 && covers(b->scope.text, scope) &&
            (b->until_ms == 0 || b->until_ms > now_ms)) {
            rights |= b->role->rights &
                      (strcmp(b->scope.text, "cluster") == 0 ? RIGHTS_ALL : RIGHTS_OF_NAMESPACES);
        }
    }
    return rights;
}

static unsigned keepers_count(const struct catalog *c)
{
    unsigned count = 0;
    for (const struct access_user *u = c->access.users; u != nullptr; u = u->hh.next) {
        count += !u->suspended &&
                 (u->emergency || rights_of(c, u->name, "cluster", UINT64_MAX) == RIGHTS_ALL);
    }
    return count;
}

void keepers_before(struct keepers *k, struct scheduler *s, struct command *cmd)
{
    struct catalog *c = (struct catalog *)(uintptr_t)core_catalog(s->core); /* NOLINT: for a bug */
    uint64_t now_ms = cmd->time_ms > c->time_ms ? cmd->time_ms : c->time_ms;
    k->mode = c->access.mode;
    k->actor = -1;
    for (int p = 0; p < PEOPLE; p++) {
        const char *name = k->people[p].endpoint->name;
        const struct access_user *u = access_user_find(&c->access, name);
        k->emergency[p] = u != nullptr && u->emergency;
        k->actor =
            strncmp(cmd->by, "user/", 5) == 0 && strcmp(cmd->by + 5, name) == 0 ? p : k->actor;
        for (int i = 0; i < SCOPES; i++) {
            k->rights[p][i] = rights_of(c, name, scopes[i], now_ms);
        }
    }
    bool takes = cmd->type == COMMAND_BINDING_END ||
                 (cmd->type == COMMAND_USER_PUT && cmd->command_user_put.change != USER_EMERGENCY);
    if (k->world->bug == SIMULATION_BUG_LOCK_OUT && takes) {
        c->access.mode = ACCESS_OFF;
    }
    if (k->world->bug == SIMULATION_BUG_GIVE_ANY && cmd->type == COMMAND_BINDING_PUT) {
        cmd->by = "user/operator";
    }
}

static void gains_check(struct keepers *k, const struct catalog *c, const struct command *cmd)
{
    for (int p = 0; p < PEOPLE; p++) {
        const char *name = k->people[p].endpoint->name;
        bool emergency = cmd->type == COMMAND_ACCESS_EMERGENCY && p == k->actor && k->emergency[p];
        for (int i = 0; i < SCOPES && !emergency; i++) {
            uint32_t gained = rights_of(c, name, scopes[i], c->time_ms) & ~k->rights[p][i];
            uint32_t given = k->actor < 0 ? 0 : k->rights[k->actor][i];
            k->gains += gained != 0;
            if ((gained & ~given) != 0) {
                world_fail(k->world, "%s has gained %s in %s, which the giver did not have", name,
                           permission_name((enum permission)__builtin_ctz(gained & ~given)),
                           scopes[i]);
            }
        }
        const struct access_user *u = access_user_find(&c->access, name);
        if (u != nullptr && u->emergency && !k->emergency[p] &&
            (k->actor < 0 || k->rights[k->actor][0] != RIGHTS_ALL)) {
            world_fail(k->world, "%s was made an emergency user by one who is no root", name);
        }
    }
}

void keepers_after(struct keepers *k, struct scheduler *s, const struct command *cmd)
{
    struct catalog *c = (struct catalog *)(uintptr_t)core_catalog(s->core); /* NOLINT: for a bug */
    if (k->world->bug == SIMULATION_BUG_LOCK_OUT && cmd->type != COMMAND_ACCESS_FOUND) {
        c->access.mode = k->mode;
    }
    if (k->mode != ACCESS_ENFORCE) {
        return;
    }
    gains_check(k, c, cmd);
    if (keepers_count(c) < 2) {
        world_fail(k->world, "after %s of %s, fewer than two can always change access",
                   command_type_name(cmd->type), cmd->by);
    }
}

/* ---- What people do. They leave those alone who have the scenario to finish. ---- */

static const char *one_of(struct world *w, const char *const *texts, size_t count)
{
    return texts[world_below(w, count)];
}
#define ONE_OF(w, ...)                                                                             \
    one_of(w, (const char *const[]){__VA_ARGS__},                                                  \
           sizeof((const char *const[]){__VA_ARGS__}) / sizeof(const char *))

static uint64_t binding_some(struct world *w, const struct catalog *c)
{
    uint64_t id = 0, seen = 0;
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        if (b->user->name[0] == 'p' && world_below(w, ++seen) == 0) {
            id = b->id;
        }
    }
    return id;
}

static void ask(struct keepers *k, struct scheduler *leader)
{
    struct world *w = k->world;
    const struct person *p = &k->people[world_below(w, PEOPLE)];
    const char *action = ONE_OF(w, "access.grant", "access.grant", "access.grant", "access.end",
                                "access.end", "access.end", "user.suspend", "user.resume",
                                "user.resume", "user.emergency", "access.emergency", "role.put",
                                "role.delete", "namespace.create", "namespace.delete");
    char id[24];
    (void)snprintf(id, sizeof id, "%" PRIu64, binding_some(w, core_catalog(leader->core)));
    const char *other = k->people[world_below(w, PEOPLE)].endpoint->name;
    struct pair args[7] = {{.key = "role"},
                           {.key = "in"},
                           {.key = "for_ms"},
                           {.key = "value"},
                           {.key = "may"},
                           {.key = "owner", .value = other},
                           {.key = "reason", .value = "a drill"}};
    args[0].value = ONE_OF(w, "root", "root", "security", "owner", "developer", "own");
    args[1].value = ONE_OF(w, "cluster", "cluster", "cluster", "default", "team", "team/f");
    args[2].value = ONE_OF(w, "", "", "1500");
    args[3].value = ONE_OF(w, "yes", "no", "no");
    args[4].value =
        ONE_OF(w, "access.grant,access.change", "function.read", "key.change,payload.read");
    const char *name = strcmp(action, "access.end") == 0        ? id
                       : strncmp(action, "role.", 5) == 0       ? "own"
                       : strncmp(action, "namespace.", 10) == 0 ? "team"
                                                                : other;
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .request = ++k->request,
        .admin = {.action = action, .name = name, .args = args, .args_count = countof(args)}};
    k->encode.size = 0;
    CHECK(status_is_ok(message_encode(&m, &k->encode)));
    world_trace(w, "%s asks %s %s", p->endpoint->name, action, name);
    (void)network_send(w->network, p->handles[leader->number],
                       bytes_of(k->encode.data, k->encode.size));
}

static void ignore_outcome(void *, struct status, const char *, uint64_t)
{
}

/* A client or a spawner without a binding; NULL: none. */
static const char *unbound_user(struct world *w, const struct catalog *c)
{
    for (uint32_t i = 0; i < w->clients->count + spawners_count(w->spawners); i++) {
        const struct endpoint *e = i < w->clients->count
                                       ? w->clients->each[i].endpoint
                                       : spawners_endpoint(w->spawners, i - w->clients->count);
        if (rights_of(c, e->name, "default", 0) == 0) {
            return e->name;
        }
    }
    return nullptr;
}

/* Clients and spawners get their bindings first, so that their work goes on under enforce. */
static void found(struct scheduler *leader)
{
    const char *lacking = unbound_user(leader->world, core_catalog(leader->core));
    struct text roots[] = {{"operator"}, {"p0"}, {"p1"}, {"p2"}};
    struct command cmd = {
        .type = COMMAND_ACCESS_FOUND,
        .by = "user/operator",
        .command_access_found = {.mode = ACCESS_ENFORCE, .roots = roots, .roots_count = 4}};
    if (lacking != nullptr) {
        cmd.type = COMMAND_BINDING_PUT;
        cmd.command_binding_put = (struct command_binding_put){
            .user = lacking, .role = "owner", .scope = "default", .reason = ""};
    }
    core_submit(leader->core, scheduler_time(leader), &cmd, ignore_outcome, nullptr);
}

/* Several requests leave at once, so that rights end while others are on their way. A run with too
 * few gains goes on for some extra steps after the faults. */
static void step(struct world *w, void *data, uint64_t extra_steps)
{
    struct keepers *k = data;
    struct scheduler *leader = schedulers_leader(w->schedulers);
    if (w->calm && k->gains >= GAINS_MIN) {
        return;
    }
    if (extra_steps == EXTRA_STEPS_MAX) {
        world_fail(w, "hardly anybody was given anything");
        return;
    }
    world_stream_use(w, FEATURE_ACCESS);
    world_after(w, world_around(w, PAUSE_MS * MS_US), step, k, extra_steps + w->calm);
    if (leader == nullptr || scheduler_paused(leader)) {
        return;
    }
    if (core_access_mode(leader->core) != ACCESS_ENFORCE) {
        found(leader);
        return;
    }
    for (uint64_t i = world_between(w, 1, 4); i > 0; i--) {
        ask(k, leader);
    }
}

/* ---- Life ---- */

static void on_opened(void *data, uint64_t handle, struct endpoint *peer)
{
    struct person *p = data;
    const struct scheduler *s = peer->owner;
    p->handles[s->number] = handle;
}

static void on_closed(void *, uint64_t)
{
}

static void on_message(void *, uint64_t, struct endpoint *, struct bytes)
{
}

struct keepers *keepers_new(struct world *w)
{
    if (!world_has(w, FEATURE_ACCESS)) {
        return nullptr;
    }
    struct keepers *k = mem_must(mem_zalloc(1, sizeof *k));
    k->world = w;
    for (int i = 0; i < PEOPLE; i++) {
        const char name[] = {'p', (char)('0' + i), '\0'};
        const struct endpoint_events events = {
            .data = &k->people[i], .opened = on_opened, .closed = on_closed, .message = on_message};
        k->people[i].endpoint = network_endpoint(w->network, name, ROLE_USER, &events, nullptr);
    }
    return k;
}

void keepers_free(struct keepers *k)
{
    if (k != nullptr) {
        buffer_close(&k->encode);
        mem_free(k);
    }
}

void keepers_plan(struct world *w)
{
    struct keepers *k = w->keepers;
    for (int i = 0; i < PEOPLE; i++) {
        network_up(w->network, k->people[i].endpoint);
        for (uint32_t s = 0; s < w->schedulers->count; s++) {
            network_dial(w->network, k->people[i].endpoint, w->schedulers->each[s].endpoint);
        }
    }
    step(w, k, 0);
}
