/* The processor time in which the gate lets one call in, by mode, caller and number of bindings.
 * Whole calls differ more from run to run than the gate costs (access_bench.py).
 *
 *     gate_bench [CALLS] */
#include "proto/version.h"
#include "scheduler/core/core.h"
#include "scheduler/state/catalog.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { PERSON = 1, TOKEN = 2, ROUNDS = 7 };

static const struct core_time now = {1000000, 1700000000000};

static void env_send(void *, uint64_t, const struct message *)
{
}

static void apply(struct core *c, struct command cmd)
{
    cmd.by = "user/alice";
    cmd.time_ms = now.unix_ms;
    CHECK(status_is_ok(core_apply(c, now, core_catalog(c)->index + 1, &cmd, nullptr)));
}

static void grant(struct core *c, const char *user, const char *scope)
{
    apply(c, (struct command){.type = COMMAND_BINDING_PUT,
                              .command_binding_put = {
                                  .user = user, .role = "invoker", .scope = scope, .reason = ""}});
}

/* Half of the bindings are the caller's own, each of another function. */
static struct core *cluster_new(uint32_t mode, unsigned bindings)
{
    const struct digest hash = {{1}};
    struct text root = {"alice"};
    struct core *c =
        mem_must(core_new(&(struct core_env){.send = env_send}, &(struct core_config){}));
    apply(c, (struct command){.type = COMMAND_CLUSTER_VERSION,
                              .command_cluster_version = {VERSION_LATEST}});
    apply(c, (struct command){
                 .type = COMMAND_ACCESS_FOUND,
                 .command_access_found = {.mode = mode, .roots = &root, .roots_count = 1}});
    apply(c, (struct command){.type = COMMAND_API_TOKEN_PUT,
                              .command_api_token_put = {.name = "ci",
                                                        .hash = hash,
                                                        .role = "invoker",
                                                        .scope = "default",
                                                        .for_ms = 1000000}});
    struct state_use seen = {
        .user = "token.ci", .scope = "cluster", .permission = "", .time_ms = now.unix_ms};
    apply(c, (struct command){.type = COMMAND_ACCESS_USED, .command_access_used = {&seen, 1}});
    grant(c, "bob", "default");
    for (unsigned i = 2; i < bindings; i++) {
        char user[32], scope[32];
        (void)snprintf(user, sizeof user, "user-%u", i);
        (void)snprintf(scope, sizeof scope, "default/f%u", i);
        grant(c, i % 2 == 0 ? "bob" : user, scope);
    }
    core_role(c, now, true, 1, "s1", "127.0.0.1:1");
    core_peer_open(c, now, PERSON, &(struct identity){.role = ROLE_USER, .name = {"bob"}});
    core_token_open(c, TOKEN, &(struct identity){.role = ROLE_USER, .name = {"token.ci"}}, &hash);
    return c;
}

static double thread_ns(void)
{
    struct timespec t;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t) == 0);
    return (double)t.tv_sec * 1e9 + (double)t.tv_nsec;
}

/* The best of some rounds. */
static double admit_ns(struct core *c, uint64_t peer, unsigned long calls)
{
    const struct message m = {.type = MESSAGE_CALL, .request = 1, .call = {.function = "echo"}};
    double best = 0;
    for (int round = 0; round < ROUNDS; round++) {
        double begun = thread_ns();
        for (unsigned long i = 0; i < calls; i++) {
            CHECK(core_admit(c, now, peer, &m));
        }
        double each = (thread_ns() - begun) / (double)calls;
        best = round == 0 || each < best ? each : best;
    }
    return best;
}

int main(int argc, char **argv)
{
    static const uint32_t modes[] = {ACCESS_OFF, ACCESS_ENFORCE};
    unsigned long calls = argc > 1 ? strtoul(argv[1], nullptr, 10) : 100000;
    if (argc > 2 || calls == 0) {
        (void)fputs("usage: gate_bench [CALLS]\n", stderr);
        return 2;
    }
    for (unsigned bindings = 10; bindings <= 10000; bindings *= 1000) {
        for (size_t i = 0; i < 2; i++) {
            struct core *c = cluster_new(modes[i], bindings);
            printf("gate_%s_%u_person %.0f ns\n", access_mode_name(modes[i]), bindings,
                   admit_ns(c, PERSON, calls));
            printf("gate_%s_%u_token %.0f ns\n", access_mode_name(modes[i]), bindings,
                   admit_ns(c, TOKEN, calls));
            core_free(c);
        }
    }
    return 0;
}
