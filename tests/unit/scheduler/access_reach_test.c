/* The second half of the property test of access (access_random_test.c): random nested calls,
 * streams, logins, domains and directories in a leader whose time passes.
 *
 * Whoever reaches the private namespace is listed by skep access who, and only if a model of the
 * rights agrees. A stream ends within 10 s after its caller has left that list, and not before.
 *
 * The environment variable SKEP_NEW_SEED selects the sequences. */
#include "tests/unit/scheduler/rights_kit.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdlib.h>

constexpr uint64_t FOREVER = UINT64_MAX;
#define HOLDS(condition) holds(condition, #condition)

enum { SEQUENCES = 20, STEPS = 200, FIRST_PEER = 30, SECOND_MS = 1000 };

/* By certificate, by a login's personal token, by olga's API token, and the function. */
enum { BY_OLGA, BY_BOB, BY_SUE, BY_TOKEN, BY_FUNCTION, WAYS };
static const char *const names[] = {"olga", "bob", "sue", "token.ci", CALLER};

static struct {
    uint64_t until_ms[WAYS]; /* of the own binding, or of the API token */
    bool in_group;           /* sue, at her last login */
    bool follows_olga;       /* the function has the binding of olga's deploy */
    bool first_revoked;      /* a later deploy does not bring back the running revision's binding */
    bool streams[WAYS];
    uint64_t listed_ms[WAYS]; /* when it was last seen in the list */
    bool offered, has_domain;
} m;

static struct world *w;
static uint64_t seed, random_state;
static unsigned sequence, step;

static void holds(bool condition, const char *text)
{
    if (!condition) {
        fail_msg("SKEP_NEW_SEED=%" PRIu64 ", sequence %u, step %u: %s", seed, sequence, step, text);
    }
}

static unsigned draw(size_t below)
{
    random_state = random_state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (unsigned)((random_state >> 33) % below);
}

static bool has_own(unsigned way)
{
    return w->now.unix_ms < m.until_ms[way];
}

static bool may(unsigned way)
{
    return way == BY_TOKEN ? has_own(way) && has_own(BY_OLGA)
                           : has_own(way) || (way == BY_SUE && m.in_group) ||
                                 (way == BY_FUNCTION && m.follows_olga && has_own(BY_OLGA));
}

static void check(void)
{
    for (unsigned way = 0; way < WAYS; way++) {
        const bool listed = is_listed(w, names[way]);
        HOLDS(listed == may(way));
        if (way == BY_FUNCTION) {
            HOLDS(nested_call(w) == (m.first_revoked ? has_own(way) : listed));
        }
        const bool open = core_peer_waits(w->core, FIRST_PEER + way);
        HOLDS(!open || listed || w->now.unix_ms < m.listed_ms[way] + RIGHTS_END_MS);
        m.streams[way] = m.streams[way] && listed;
        HOLDS(open || !m.streams[way]);
        m.listed_ms[way] = listed ? w->now.unix_ms : m.listed_ms[way];
    }
}

/* ---- Steps. Each returns whether it changed anything. ---- */

static unsigned draw_grantee(void)
{
    const unsigned way = draw(WAYS);
    return way == BY_TOKEN ? BY_OLGA : way;
}

static bool step_grant(void)
{
    const unsigned way = draw_grantee();
    const uint64_t for_ms = draw(4) == 0 ? 0 : (uint64_t)(1 + draw(40)) * SECOND_MS;
    const uint64_t until_ms = for_ms == 0 ? FOREVER : w->now.unix_ms + for_ms;
    if (grant_for(w, names[way], way == BY_OLGA ? "owner" : "invoker", for_ms) != STATUS_OK) {
        return false;
    }
    m.until_ms[way] = until_ms > m.until_ms[way] ? until_ms : m.until_ms[way];
    return true;
}

static bool step_revoke(void)
{
    const unsigned way = draw_grantee();
    m.until_ms[way] = 0;
    m.follows_olga = m.follows_olga && way != BY_FUNCTION;
    m.first_revoked = m.first_revoked || way == BY_FUNCTION;
    return revoke(w, names[way]) == STATUS_OK;
}

static bool step_deploy(void)
{
    if (next_revision > 6 || !may(BY_OLGA)) {
        return false;
    }
    HOLDS(caller_deploy(w, "olga") == STATUS_OK);
    m.follows_olga = m.follows_olga || !has_own(BY_FUNCTION);
    return true;
}

static bool step_create_token(void)
{
    const uint64_t for_ms = (uint64_t)(1 + draw(20)) * SECOND_MS;
    const struct digest hash = {{1}};
    if (m.until_ms[BY_TOKEN] != 0 ||
        AS(w, "olga", API_TOKEN_PUT, api_token_put, .name = "ci", .hash = hash, .role = "invoker",
           .scope = "vault", .for_ms = for_ms) != STATUS_OK) {
        return false;
    }
    m.until_ms[BY_TOKEN] = w->now.unix_ms + for_ms;
    token_open(w, FIRST_PEER + BY_TOKEN, names[BY_TOKEN], hash);
    return true;
}

static bool step_login(void)
{
    m.in_group = draw(2) == 0;
    HOLDS(login(w, "sue", "", m.in_group ? "vault-team" : "other", (struct digest){}) == STATUS_OK);
    return true;
}

static bool step_stream(void)
{
    const unsigned way = draw(BY_FUNCTION);
    if ((way == BY_TOKEN && m.until_ms[way] == 0) || core_peer_waits(w->core, FIRST_PEER + way)) {
        return false;
    }
    m.streams[way] = stream_open(w, FIRST_PEER + way);
    HOLDS(m.streams[way] == may(way));
    return m.streams[way];
}

/* Whoever takes a domain away can receive its visitors' requests, so the owner gets an alert. */
static bool step_domain(void)
{
    world_run(w, 10);
    const uint64_t before_ms = vault(w)->opened_ms;
    HOLDS((m.has_domain ? AS(w, "alice", DOMAIN_DELETE, domain_delete, .host = "v.test")
                        : AS(w, "alice", DOMAIN_PUT, domain_put, .host = "v.test", .space = "vault",
                             .certificate = "", .key = "")) == STATUS_OK);
    HOLDS((vault(w)->opened_ms > before_ms) == m.has_domain);
    m.has_domain = !m.has_domain;
    return true;
}

/* A directory never passes to the next namespace of a name. */
static bool step_directory(void)
{
    m.offered = draw(2) == 0;
    directory_offer(w, m.offered);
    HOLDS(spare_delete(w, check) == !m.offered);
    if (!m.offered) {
        ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "spare", .owner = "olga");
    }
    return true;
}

static bool step_wait(void)
{
    for (unsigned left = 1 + draw(12); left > 0; left--) {
        world_run(w, SECOND_MS);
        check();
    }
    return true;
}

static void whoever_reaches_a_namespace_is_listed(void **state)
{
    static bool (*const steps[])(void) = {
        step_grant,  step_grant,  step_revoke, step_deploy,    step_create_token, step_login,
        step_stream, step_stream, step_domain, step_directory, step_wait};
    unsigned taken[countof(steps)] = {};
    for (sequence = 0; sequence < SEQUENCES; sequence++) {
        (void)setup_rights(state);
        w = *state;
        memset(&m, 0, sizeof m);
        m.in_group = m.follows_olga = true;
        person_open(w, FIRST_PEER + BY_OLGA, names[BY_OLGA]);
        person_open(w, FIRST_PEER + BY_BOB, names[BY_BOB]);
        OK(login(w, "sue", "", "vault-team", (struct digest){{2}}));
        token_open(w, FIRST_PEER + BY_SUE, names[BY_SUE], (struct digest){{2}});
        for (step = 0; step < STEPS; step++) {
            const size_t i = draw(countof(steps));
            taken[i] += steps[i]();
            check();
        }
        (void)world_teardown(state);
    }
    for (size_t i = 0; i < countof(steps); i++) {
        HOLDS(taken[i] > 0);
    }
}

int main(void)
{
    const char *text = getenv("SKEP_NEW_SEED");
    seed = random_state = text == nullptr ? 1 : strtoull(text, nullptr, 10);
    const struct CMUnitTest tests[] = {cmocka_unit_test(whoever_reaches_a_namespace_is_listed)};
    return cmocka_run_group_tests_name("access_reach", tests, nullptr, nullptr);
}
