#include "agent/runners/exec/deployer.h"

#include "common/cleanup.h"
#include "common/mem.h"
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
    AUTO_FREE const char **words = mem_zalloc(m->arg.count + 2, sizeof *words);
    if (words == NULL || !status_is_ok(channel_open(&d->channel, own, NULL))) {
        return refuse(out, ENOMEM, "the builder is out of memory");
    }
    (void)fd_steal(&own);
    words[0] = BUILDER_PROGRAM;
    memcpy(words + 1, m->arg.items, m->arg.count * sizeof *words);
    const struct exec_message forced = {.arg = {words, m->arg.count + 1}, .cwd = ""};
    d->started = launch_start(&forced, theirs, out);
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
