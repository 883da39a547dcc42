/* A catalog and the access commands, for tests of the replicated state. Define ACCESS_TEST_VERSION,
 * the cluster version, before including this file. */
#ifndef TESTS_UNIT_SCHEDULER_ACCESS_COMMANDS_H
#define TESTS_UNIT_SCHEDULER_ACCESS_COMMANDS_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/stored_versions.h"
#include "proto/version.h"
#include "scheduler/state/catalog.h"

#include <stdio.h>
#include <string.h>

enum { HOUR_MS = 3600 * 1000 };

static struct catalog catalog;
static struct errmsg said;
static uint64_t now_ms;

static inline enum status_code apply_as(const char *user, struct command cmd)
{
    char by[2 * NAME_BYTES_MAX];
    (void)snprintf(by, sizeof by, "user/%s", user);
    cmd.by = by;
    cmd.time_ms = now_ms;
    said.text[0] = '\0';
    return catalog_apply(&catalog, catalog.index + 1, &cmd, &said).code;
}
#define AS(user, upper, lower, ...)                                                                \
    apply_as(user, (struct command){.type = COMMAND_##upper, .command_##lower = {__VA_ARGS__}})
#define IS(code, outcome) assert_int_equal(outcome, STATUS_##code)
#define SAID(part) assert_non_null(strstr(said.text, part))

static inline enum status_code grant(const char *by, const char *user, const char *role,
                                     const char *scope, uint64_t for_ms)
{
    return AS(by, BINDING_PUT, binding_put, .user = user, .role = role, .scope = scope,
              .for_ms = for_ms, .reason = "");
}

static inline enum status_code change(const char *by, const char *user, enum user_change how)
{
    return AS(by, USER_PUT, user_put, .name = user, .change = how);
}

static inline enum status_code token(const char *by, const char *name, const char *role,
                                     const char *scope)
{
    return AS(by, API_TOKEN_PUT, api_token_put, .name = name, .role = role, .scope = scope,
              .hash = {{(uint8_t)name[0]}}, .for_ms = HOUR_MS);
}

static inline enum status_code invite(const char *by, const char *id, const char *name,
                                      const char *given)
{
    return AS(by, TOKEN_CREATE, token_create, .id = id, .role = "user", .name = name,
              .grant = given, .expires_ms = now_ms + HOUR_MS);
}

static inline enum status_code join(const char *id, const char *name)
{
    return AS(name, TOKEN_USE, token_use, .id = id, .role = "user", .name = name, .family = "");
}

static inline uint32_t rights(const char *user, const char *scope)
{
    struct access_scope s;
    assert_true(status_is_ok(access_scope_parse(scope, &s, nullptr)));
    return access_rights(access_user_find(&catalog.access, user), &s, now_ms);
}

static inline int setup_off(void **)
{
    now_ms = UINT64_C(1700000000000);
    IS(OK, AS("", CLUSTER_VERSION, cluster_version, .version = ACCESS_TEST_VERSION));
    return 0;
}

/* alice is root, olga owns the namespace a, sam is of security. */
static inline int setup(void **state)
{
    struct text roots[] = {{"alice"}};
    (void)setup_off(state);
    IS(OK, AS("", ACCESS_FOUND, access_found, .mode = ACCESS_ENFORCE, .roots = roots,
              .roots_count = 1));
    IS(OK, AS("alice", NAMESPACE_PUT, namespace_put, .name = "a", .owner = "olga"));
    IS(OK, AS("alice", NAMESPACE_PUT, namespace_put, .name = "ab", .owner = ""));
    IS(OK, grant("alice", "sam", "security", "cluster", 0));
    return 0;
}

/* Whatever a test has made comes through a snapshot unchanged. */
static inline int teardown(void **)
{
    struct arena a = {};
    struct state s;
    struct catalog copy = {};
    assert_true(status_is_ok(catalog_export(&catalog, &a, &s)));
    assert_true(status_is_ok(catalog_import(&copy, &s, &said)));
    assert_int_equal(catalog_digest(&copy), catalog_digest(&catalog));
    catalog_close(&copy);
    arena_close(&a);
    catalog_close(&catalog);
    return 0;
}

#define ENFORCED(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
#define OFF(test) cmocka_unit_test_setup_teardown(test, setup_off, teardown)

#endif
