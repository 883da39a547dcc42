/* What the tests of the catalog share. */
#ifndef TESTS_UNIT_SCHEDULER_CATALOG_KIT_H
#define TESTS_UNIT_SCHEDULER_CATALOG_KIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/state/catalog.h"

#include <string.h>

struct fixture {
    struct catalog catalog;
    uint64_t index;
    uint64_t time_ms; /* of the next command */
    struct errmsg msg;
    struct function_spec spec;
};

static inline int setup(void **state)
{
    struct fixture *f = mem_must(mem_zalloc(1, sizeof *f));
    f->time_ms = 1000;
    *state = f;
    return 0;
}

static inline int teardown(void **state)
{
    struct fixture *f = *state;
    catalog_close(&f->catalog);
    mem_free(f);
    return 0;
}

static inline struct status apply(struct fixture *f, struct command cmd)
{
    cmd.time_ms = f->time_ms;
    f->msg.text[0] = '\0';
    return catalog_apply(&f->catalog, ++f->index, &cmd, &f->msg);
}

/* Applies what must be refused with this code and text, and changes nothing but index and time. */
static inline void refused(struct fixture *f, struct command cmd, enum status_code code,
                           const char *text)
{
    struct arena a = {};
    struct state before, after;
    assert_int_equal(catalog_export(&f->catalog, &a, &before).code, STATUS_OK);
    uint64_t index = f->catalog.index, time_ms = f->catalog.time_ms,
             digest = catalog_digest(&f->catalog);
    assert_int_equal(apply(f, cmd).code, code);
    if (strstr(f->msg.text, text) == nullptr) {
        fail_msg("\"%s\" does not hold \"%s\"", f->msg.text, text);
    }
    assert_int_equal(f->catalog.index, f->index);
    assert_int_equal(catalog_export(&f->catalog, &a, &after).code, STATUS_OK);
    f->catalog.index = index;
    f->catalog.time_ms = time_ms;
    assert_int_equal(catalog_digest(&f->catalog), digest);
    f->catalog.index = after.index;
    f->catalog.time_ms = after.time_ms;
    arena_close(&a);
}

static inline struct command named(enum command_type type, const char *name)
{
    struct command c = {.type = type};
    if (type == COMMAND_FUNCTION_DELETE) {
        c.command_function_delete.name = name;
    } else if (type == COMMAND_NODE_ADMIT) {
        c.command_node_admit.name = name;
    } else if (type == COMMAND_NODE_REMOVE) {
        c.command_node_remove.name = name;
    } else {
        c.command_scheduler_remove.name = name;
    }
    return c;
}

static inline struct command token_create(const char *id, const char *role, const char *name,
                                          uint64_t expires_ms)
{
    return (struct command){
        .type = COMMAND_TOKEN_CREATE,
        .command_token_create = {.id = id, .role = role, .name = name, .expires_ms = expires_ms}};
}

static inline struct command token_use(const char *id, const char *role, const char *name)
{
    return (struct command){.type = COMMAND_TOKEN_USE,
                            .command_token_use = {.id = id, .role = role, .name = name}};
}

static inline struct command join(const char *token, const char *role, const char *name,
                                  const char *family)
{
    struct command c = token_use(token, role, name);
    c.command_token_use.family = family;
    return c;
}

#define FAMILY_A "4a00112233445566"
#define FAMILY_B "4b00112233445566"

static inline struct command revoke(const char *what, const char *reason)
{
    return (struct command){.type = COMMAND_REVOKE,
                            .command_revoke = {.what = what, .reason = reason}};
}

static inline struct command scheduler_put(const char *name, const char *address)
{
    return (struct command){.type = COMMAND_SCHEDULER_PUT,
                            .command_scheduler_put = {.name = name, .address = address}};
}

#define APPLY(f, cmd) assert_int_equal(apply(f, cmd).code, STATUS_OK)

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

#endif
