#include "cli/deploy/start_report.h"

#include "cli/common/cli.h"
#include "cli/deploy/deployment.h"
#include "cli/deploy/start_wait.h"
#include "common/clock.h"
#include "common/manifest/check.h"

#include <stdlib.h>
#include <string.h>

enum {
    SLOW_LOAD_US = 2000000,
    ASK_EVERY_MS = 200,
    TELL_AGAIN_MS = 30000,
    BEGIN_WAIT_MS = 10000,  /* A node reports with its next heartbeat that it has begun. */
    WRITE_WAIT_MS = 120000, /* for writing and testing the snapshot, after the second load */
};

/* The function's record, if the deployed revision is current and has started; otherwise NULL. */
static const struct record *started_ask(const struct deployment *d, struct arena *a)
{
    struct records r;
    struct errmsg ignored = {.text = ""};
    arena_reset(a);
    if (!status_is_ok(cli_records_ask(d->client, "function", d->spec.name, a, &r, &ignored)) ||
        r.rows_count != 1 || !record_is(r.rows, "revision", d->revision)) {
        return nullptr;
    }
    return record_is(r.rows, "trial", "passed") || record_is(r.rows, "start", "ready") ? r.rows
                                                                                       : nullptr;
}

static void snapshot_suggest(const struct deployment *d, const struct record *f)
{
    const struct function_spec *spec = &d->spec;
    const char *how =
        d->of_python ? "enable_memory_snapshot=True" : "\"snapshot: memory\" in skep.yaml";
    const unsigned long long us = strtoull(record_value(f, "load_us"), nullptr, 10);
    struct function_spec with = *spec;
    struct errmsg ignored = {.text = ""};
    char key[MANIFEST_KEY_BYTES];
    with.snapshot = "memory";
    if (us <= SLOW_LOAD_US || !status_is_ok(manifest_check(&with, MANIFEST_NEW, key, &ignored))) {
        return;
    }
    /* With several GPUs, that key alone may hang the driver. */
    if (spec->gpu_count == 0) {
        start_wait_tell(spec->name, "it took %.1fs to load; with %s, later instances skip that",
                        (double)us / 1e6, how);
    } else if (spec->gpu_count == 1) {
        start_wait_tell(spec->name,
                        "it took %.1fs to load; with %s, later instances on its node may skip "
                        "that; GPU snapshots are experimental, and need a free GPU and memory for "
                        "the device's data; skep host check tests them",
                        (double)us / 1e6, how);
    }
}

/* A snapshot in the making has a reason if it waits for something, such as a free GPU. */
static bool snapshot_is_near(const struct deployment *d, const struct record *f, uint64_t waited_ms)
{
    if (record_is(f, "snapshot_state", "none")) {
        return waited_ms < BEGIN_WAIT_MS;
    }
    return record_is(f, "snapshot_state", "making") && record_is(f, "snapshot_why", "") &&
           waited_ms < d->spec.startup_timeout_ms + WRITE_WAIT_MS;
}

static void snapshot_tell(const char *function, const struct record *f)
{
    const char *state = record_value(f, "snapshot_state"), *why = record_value(f, "snapshot_why");
    const char *separator = why[0] != '\0' ? "; " : "";
    if (strcmp(state, "offered") == 0) {
        start_wait_tell(function, "its memory snapshot is ready%s%s", separator, why);
    } else if (strcmp(state, "making") == 0) {
        start_wait_tell(function,
                        "its memory snapshot is not ready yet%s%s; see skep snapshot why %s",
                        separator, why, function);
    } else if (strcmp(state, "none") == 0) {
        start_wait_tell(
            function,
            "it has no memory snapshot yet; a node takes one after a start, if it has snapshots "
            "turned on and memory for a second instance; see skep snapshot why %s",
            function);
    } else if (state[0] != '\0') {
        start_wait_tell(function, "instances start cold, because its memory snapshot is %s: %s",
                        state, why);
    }
}

static void snapshot_await(const struct deployment *d, const struct record *f, struct arena *a)
{
    const uint64_t begun_ms = clock_now_ms(clock_real());
    for (uint64_t waited_ms = 0, told_ms = 0; f != nullptr && snapshot_is_near(d, f, waited_ms);) {
        if (waited_ms - told_ms >= TELL_AGAIN_MS) {
            told_ms = waited_ms;
            start_wait_tell(d->spec.name, "it serves; waiting for its memory snapshot");
        }
        client_pause(d->client, ASK_EVERY_MS);
        waited_ms = clock_now_ms(clock_real()) - begun_ms;
        f = started_ask(d, a);
    }
    if (f == nullptr) {
        return;
    }
    snapshot_tell(d->spec.name, f);
    /* The node advises in the terms of a handler's module. */
    if (d->of_python && strstr(record_value(f, "snapshot_why"), "after_restore") != nullptr) {
        start_wait_tell(d->spec.name,
                        "in an application, after_restore means a method with @enter(); the "
                        "snapshot has the imports and the methods with @enter(snap=True)");
    }
}

void start_report(const struct deployment *d)
{
    struct arena a = {};
    const struct record *f = started_ask(d, &a);
    if (f != nullptr && !record_is(f, "start_notice", "")) {
        start_wait_tell(d->spec.name, "%s", record_value(f, "start_notice"));
    }
    if (f != nullptr && d->spec.snapshot != nullptr && strcmp(d->spec.snapshot, "memory") == 0) {
        snapshot_await(d, f, &a);
    } else if (f != nullptr) {
        snapshot_suggest(d, f);
    }
    arena_close(&a);
}
