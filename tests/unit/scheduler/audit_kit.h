/* Reads and fills the audit log of a world. */
#ifndef TESTS_UNIT_SCHEDULER_AUDIT_KIT_H
#define TESTS_UNIT_SCHEDULER_AUDIT_KIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/access/audit.h"
#include "scheduler/state/audit_rows.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <string.h>

static inline const struct audit_chain *chain(const struct world *w)
{
    return &core_catalog(w->core)->audit;
}

/* How often the state's records hold that text. */
static inline size_t times(const struct world *w, const char *text)
{
    size_t count = 0;
    for (const struct audit_segment *s = chain(w)->segments; s != nullptr; s = s->next) {
        const uint8_t *at = s->lines.data, *end = at + s->lines.size;
        for (; (at = memmem(at, (size_t)(end - at), text, strlen(text))) != nullptr; at++) {
            count++;
        }
    }
    return count;
}

static inline void apply(struct world *w, struct command cmd)
{
    cmd.by = "user/user1";
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
}

static inline void audit_apply(struct world *w, struct command_audit body)
{
    apply(w, (struct command){.type = COMMAND_AUDIT, .command_audit = body});
}

static inline void fill(struct world *w, uint64_t bytes)
{
    static char text[AUDIT_TEXT_BYTES_MAX + 1];
    memset(text, '"', sizeof text - 1);
    struct audit_entry e = {text, text, text, text, text, text, STATUS_OK, 1};
    for (uint64_t made = 0; made < bytes; made += UINT64_C(12) * AUDIT_TEXT_BYTES_MAX) {
        audit_apply(w, (struct command_audit){.entries = &e, .entries_count = 1});
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

#endif
