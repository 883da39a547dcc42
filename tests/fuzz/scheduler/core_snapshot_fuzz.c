/* A snapshot of the whole core, as a disk or a backup may hold it: restoring never reads past it,
 * what is restored keeps every invariant, and its own snapshot restores to the same state. */
#include "common/check.h"
#include "scheduler/core/core.h"
#include "scheduler/state/catalog.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void send(void *, uint64_t, const struct message *)
{
}

static struct status propose(void *, uint64_t, const struct command *)
{
    return status_of(STATUS_NOT_LEADER);
}

static uint64_t random_number(void *)
{
    return 4;
}

static void restore_again(struct core *c, struct core_time now)
{
    const struct core_env env = {.send = send, .propose = propose, .random = random_number};
    const struct core_config config = {};
    struct core *other = core_new(&env, &config);
    struct core_pin *pin = core_pin(c);
    CHECK(other != nullptr);
    CHECK(pin != nullptr);
    struct parts parts = {};
    struct buffer whole = {};
    struct errmsg msg = {.text = ""};
    CHECK(status_is_ok(core_pin_encode(pin, &parts)));
    core_unpin(c, pin);
    for (size_t i = 0; i < parts.count; i++) {
        CHECK(status_is_ok(buffer_append(&whole, parts.items[i].data, parts.items[i].size)));
    }
    const struct bytes bytes = bytes_of(whole.data, whole.size);
    CHECK(status_is_ok(core_restore(other, now, bytes, &msg)));
    CHECK(catalog_digest(core_catalog(other)) == catalog_digest(core_catalog(c)));
    parts_close(&parts);
    buffer_close(&whole);
    core_free(other);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct core_env env = {.send = send, .propose = propose, .random = random_number};
    const struct core_config config = {};
    const struct core_time now = {.mono_us = 1000000, .unix_ms = 1700000000000};
    struct core *c = core_new(&env, &config);
    CHECK(c != nullptr);
    struct errmsg msg = {.text = ""};
    if (status_is_ok(core_restore(c, now, bytes_of(data, size), &msg))) {
        core_check(c);
        restore_again(c, now);
    } else {
        CHECK(msg.text[0] != '\0');
    }
    core_free(c);
    return 0;
}
