/* A leader with the namespaces shop and bank, and commands that fill them. Include cmocka first. */
#ifndef TESTS_UNIT_SCHEDULER_NAMESPACE_KIT_H
#define TESTS_UNIT_SCHEDULER_NAMESPACE_KIT_H

#include "common/function/manifest_limits.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/cluster/uploads.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

enum { HOUR_MS = 3600 * 1000, STORE_CHUNKS = 40 };

static struct errmsg msg;
static uint8_t zeros[4 << 20];
static uint64_t stored_chunks;

static inline const struct catalog *catalog(const struct world *w)
{
    return core_catalog(w->core);
}

static inline enum status_code apply(struct world *w, struct command cmd)
{
    cmd.time_ms = w->now.unix_ms;
    msg.text[0] = '\0';
    return core_apply(w->core, w->now, ++w->index, &cmd, &msg).code;
}

static inline void create(struct world *w, const char *name)
{
    assert_int_equal(
        apply(w, (struct command){.type = COMMAND_NAMESPACE_PUT,
                                  .command_namespace_put = {.name = name, .owner = "olga"}}),
        STATUS_OK);
}

static inline int setup(void **state)
{
    (void)world_setup(state);
    struct world *w = *state;
    stored_chunks = 0;
    world_lead(w, WORLD_TERM);
    user_open(w, 1);
    create(w, "shop");
    create(w, "bank");
    return 0;
}

static inline void said(const char *text)
{
    if (strstr(msg.text, text) == nullptr) {
        fail_msg("\"%s\" does not hold \"%s\"", msg.text, text);
    }
}

/* Good until the next call. */
static inline const char *name_of(const char *space, const char *separator, unsigned n)
{
    static char name[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(name, sizeof name, "%s%sn%u", space, separator, n);
    return name;
}

static inline struct digest digest_n(const char *space, unsigned n)
{
    struct digest d = {{(uint8_t)space[0]}};
    memcpy(d.v + 1, &n, sizeof n);
    return d;
}

/* ---- Item n of each resource ---- */

static inline enum status_code deploy(struct world *w, const char *name, struct digest revision,
                                      struct bytes chunks)
{
    struct function_spec spec = w->spec;
    spec.name = name;
    spec.chunks = chunks;
    spec.package_bytes = chunks.size / DIGEST_BYTES * CHUNK_BYTES_MAX;
    return apply(w, (struct command){.type = COMMAND_DEPLOY,
                                     .command_deploy = {.spec = &spec, .revision = revision}});
}

static inline enum status_code add_function(struct world *w, const char *space, unsigned n)
{
    return deploy(w, name_of(space, "/", n), digest_n(space, n), bytes_of(zeros, DIGEST_BYTES));
}

static inline enum status_code add_large_function(struct world *w, const char *space, unsigned n)
{
    return deploy(w, name_of(space, "/", n), digest_n(space, n), bytes_of(zeros, 1 << 20));
}

static inline enum status_code secret_set(struct world *w, const char *name, size_t size)
{
    return apply(
        w, (struct command){.type = COMMAND_SECRET_PUT,
                            .command_secret_put = {.name = name, .value = bytes_of(zeros, size)}});
}

static inline enum status_code add_secret(struct world *w, const char *space, unsigned n)
{
    return secret_set(w, name_of(space, "/", n), 1);
}

static inline enum status_code add_large_secret(struct world *w, const char *space, unsigned n)
{
    return secret_set(w, name_of(space, "/", n), SECRET_BYTES_MAX);
}

static inline enum status_code add_api_token(struct world *w, const char *space, unsigned n)
{
    return apply(w, (struct command){.type = COMMAND_API_TOKEN_PUT,
                                     .command_api_token_put = {.name = name_of(space, "-", n),
                                                               .hash = digest_n(space, n),
                                                               .role = "invoker",
                                                               .scope = space,
                                                               .for_ms = HOUR_MS}});
}

static inline enum status_code add_binding(struct world *w, const char *space, unsigned n)
{
    return apply(w, (struct command){.type = COMMAND_BINDING_PUT,
                                     .command_binding_put = {.user = name_of(space, "-", n),
                                                             .role = "viewer",
                                                             .scope = space,
                                                             .for_ms = HOUR_MS,
                                                             .reason = ""}});
}

static inline enum status_code add_join_token(struct world *w, const char *space, unsigned n)
{
    char grant[32];
    (void)snprintf(grant, sizeof grant, "viewer@%s/f", space);
    return apply(w, (struct command){.type = COMMAND_TOKEN_CREATE,
                                     .command_token_create = {.id = name_of(space, "-", n),
                                                              .role = "user",
                                                              .name = "",
                                                              .expires_ms = w->now.unix_ms + 1000,
                                                              .grant = grant}});
}

static inline unsigned fill(struct world *w, const char *space,
                            enum status_code (*add)(struct world *, const char *, unsigned))
{
    unsigned n = 0;
    enum status_code code;
    while ((code = add(w, space, n)) == STATUS_OK) {
        n++;
    }
    assert_int_equal(code, STATUS_LIMIT);
    return n;
}

/* Has the leader judge another chunk for a store that holds STORE_CHUNKS. space NULL: an image. */
static inline enum status_code upload(struct world *w, const char *space, unsigned n)
{
    const struct upload chunk = {1, space == nullptr ? "" : name_of(space, "/", n),
                                 CHUNK_BYTES_MAX};
    uploads_store(w->core, stored_chunks * CHUNK_BYTES_MAX, STORE_CHUNKS * CHUNK_BYTES_MAX);
    const enum status_code code = uploads_admit(w->core, w->now, &chunk, &msg).code;
    stored_chunks += code == STATUS_OK;
    world_commit(w);
    return code;
}

static inline void note_done(void *data, struct status s, const char *message, uint64_t)
{
    *(enum status_code *)data = s.code;
    (void)snprintf(msg.text, sizeof msg.text, "%s", message);
}

/* Proposes as the server does. *out is UNKNOWN until the change is refused or committed. */
static inline void propose_deploy(struct world *w, const char *name, enum status_code *out)
{
    w->spec.name = name;
    const struct command cmd = {
        .type = COMMAND_DEPLOY,
        .by = "",
        .command_deploy = {.spec = &w->spec, .revision = world_revision(9)}};
    *out = STATUS_UNKNOWN;
    core_submit(w->core, w->now, &cmd, note_done, out);
}

static inline void propose_secret(struct world *w, const char *name, size_t size,
                                  enum status_code *out)
{
    const struct command cmd = {
        .type = COMMAND_SECRET_PUT,
        .by = "",
        .command_secret_put = {.name = name, .value = bytes_of(zeros, size)}};
    *out = STATUS_UNKNOWN;
    core_submit(w->core, w->now, &cmd, note_done, out);
}

#endif
