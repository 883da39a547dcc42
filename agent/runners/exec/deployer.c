#include "agent/runners/exec/deployer.h"

#include "common/arena.h"
#include "common/cleanup.h"
#include "proto/builders.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

void deployer_init(struct deployer *d)
{
    *d = (struct deployer){.active = builder_deploys(builder_named(getenv(BUILDER_VARIABLE))),
                           .channel.fd = -1};
}

void deployer_close(struct deployer *d)
{
    if (d->channel.fd >= 0) {
        (void)close(d->channel.fd);
        channel_close(&d->channel);
    }
    d->channel.fd = -1;
}

static bool refuse(struct launch *l, int error, const char *why)
{
    l->error = error;
    (void)snprintf(l->why, sizeof l->why, "%s", why);
    return false;
}

/* The CLI sends the values of --build-env as words if one of them is not UTF-8. All users of the
 * node could read those words, so they become variables, under names that mean nothing to any
 * other program. */
static bool command_make(const struct exec_words *given, struct arena *a, struct exec_message *out)
{
    static const char option[] = "--build-env=";
    const char **words = arena_zalloc(a, given->count + 2, sizeof *words);
    const char **variables = arena_zalloc(a, given->count + 1, sizeof *variables);
    if (words == nullptr || variables == nullptr) {
        return false;
    }
    words[0] = BUILDER_PROGRAM;
    *out = (struct exec_message){.arg = {words, 1}, .env = {variables, 0}, .cwd = ""};
    for (size_t i = 0; i < given->count; i++) {
        const char *word = given->items[i];
        if (strncmp(word, option, strlen(option)) != 0) {
            words[out->arg.count++] = word;
            continue;
        }
        const size_t size = sizeof BUILDER_OPTION_VARIABLE + strlen(word);
        char *variable = arena_alloc(a, size);
        if (variable == nullptr) {
            return false;
        }
        (void)snprintf(variable, size, BUILDER_OPTION_VARIABLE "%zu=%s", out->env.count,
                       word + strlen(option));
        variables[out->env.count++] = variable;
    }
    return true;
}

bool deployer_start(struct deployer *d, const struct exec_message *m, struct launch *out)
{
    int ends[2];
    if (d->started || strcmp(m->arg.items[0], "deploy") != 0) {
        return refuse(out, EPERM, DEPLOYER_REFUSAL);
    }
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) {
        return refuse(out, errno, "cannot open a channel for skep");
    }
    AUTO_CLOSE int own = ends[0], theirs = ends[1];
    struct arena a = {};
    struct exec_message forced;
    if (!command_make(&m->arg, &a, &forced) ||
        !status_is_ok(channel_open(&d->channel, own, nullptr))) {
        arena_close(&a);
        return refuse(out, ENOMEM, "the builder is out of memory");
    }
    (void)fd_steal(&own);
    d->started = launch_start(&forced, theirs, nullptr, out);
    arena_close(&a);
    if (!d->started) {
        deployer_close(d);
    }
    return d->started;
}

bool deployer_transfers(const struct exec_message *m)
{
    return strcmp(m->op, "read") == 0 && strcmp(m->path, BUILDER_RESULT_FILE) == 0;
}

void deployer_serve(struct deployer *d, struct channel *agent)
{
    struct runner_frame frame;
    enum channel_event event;
    while ((event = channel_next(&d->channel, false, &frame)) == CHANNEL_FRAME) {
        if (frame.type == RUNNER_ASK) {
            (void)!status_is_ok(channel_send(agent, &frame));
        }
    }
    if (event == CHANNEL_END) {
        deployer_close(d);
    }
}

void deployer_answer(struct deployer *d, const struct runner_frame *frame)
{
    if (d->channel.fd >= 0) {
        (void)!status_is_ok(channel_send(&d->channel, frame));
    }
}
