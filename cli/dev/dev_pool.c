#include "cli/dev/dev_pool.h"

#include "cli/client/client.h"
#include "cli/dev/dev_process.h"
#include "common/manifest/keys.h"

#include <stdcountof.h>
#include <stdio.h>

/* A machine has enough CPU for four instances of the default size, so that a small burst needs
 * several machines. */
#define MACHINE_CPU "2"
enum { MACHINE_MEMORY_GIB = 2 };

static struct status pool_create(const struct dev *d, struct client *c, struct errmsg *msg)
{
    char gpus[24], memory[24];
    (void)snprintf(memory, sizeof memory, "memory=%dGi",
                   MACHINE_MEMORY_GIB + d->gpus * (MANIFEST_GPU_MEMORY_MIB_DEFAULT >> 10));
    (void)snprintf(gpus, sizeof gpus, "gpus=%d", d->gpus);
    struct pair args[] = {{.key = "max", .value = "4"},
                          {.key = "idle", .value = "10s"},
                          {.key = "option", .value = "cpu=" MACHINE_CPU},
                          {.key = "option", .value = memory},
                          {.key = "option", .value = gpus}};
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {
            .action = "pool.set", .name = d->pool, .args = args, .args_count = countof(args)}};
    struct arena a = {};
    struct message answer;
    struct status s = client_ask(c, &m, CLIENT_REQUEST_MS, &a, &answer, msg);
    if (status_is_ok(s)) {
        const char *text, *leader;
        s = client_answer_status(&answer, &text, &leader);
        s = status_is_ok(s) ? s : status_fail(msg, s.code, "--pool: %s", text);
    }
    arena_close(&a);
    return s;
}

/* The runner has its own contexts file, since the user may change or delete theirs. */
static struct status contexts_write(const struct dev *d, const struct daemon *k,
                                    const struct context *context, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    dev_path(d, k->name, "", path);
    TRY(dev_make_folder(path, msg));
    dev_path(d, k->name, "contexts.yaml", path);
    struct context_config *c = context_config_new();
    struct status s = c == nullptr ? status_of(STATUS_NOMEM) : context_put(c, context, true, msg);
    s = status_is_ok(s) ? context_config_save(c, path, msg) : s;
    context_config_close(c);
    return s;
}

struct status dev_pool_start(struct dev *d, const struct context *context, struct errmsg *msg)
{
    struct client *c = nullptr;
    TRY(client_open(&c, context, msg));
    struct status s = pool_create(d, c, msg);
    client_close(c);
    TRY(s);
    struct daemon *k = &d->daemons[d->count++];
    *k = (struct daemon){.kind = "pool", .name = "p1"};
    TRY(dev_state_write(d, msg));
    TRY(contexts_write(d, k, context, msg));
    TRY(dev_process_start_pool(d, k, msg));
    return dev_state_write(d, msg);
}
