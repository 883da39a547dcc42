/* Deploys many functions for simulated agents, over one connection:
 *
 *     fleet_deploys CONTEXTS STEM COUNT MIN
 *
 * They are named STEM0, STEM1 and so on, keep MIN instances each, and take one invocation at a
 * time. All share one chunk, which is no program. What fails is asked again, for SECONDS_MAX.
 *
 *     a question finds the leader -> the chunk -> the deploys, some at a time
 *
 * Thread: one. */
#include "cli/load/load_link.h"
#include "common/clock.h"
#include "common/function/manifest_limits.h"
#include "common/store/digest.h"

#include <stdio.h>
#include <stdlib.h>

enum { SLOTS = 32, ASK_MS = 30000, SECONDS_MAX = 200, HOUR_MS = 3600 * 1000 };
/* Steps are numbered: these two, then a deploy each. */
enum { STEP_FIND, STEP_CHUNK, STEP_DEPLOYS };

static const char code[] = "no program";

struct deploys {
    struct load_link *link;
    const char *stem;
    uint32_t min, steps, begun, done;
    struct {
        bool taken;
        bool again; /* it sends the chunk once more, in the place of its step */
        uint32_t step;
    } slots[SLOTS];
    struct digest chunk;
    bool chunk_lacks; /* another scheduler leads than the one that was given it */
    uint64_t until_us;
    char why[ERRMSG_BYTES_MAX]; /* of the last failure */
};

static void step_ask(struct deploys *d, uint32_t slot)
{
    const uint32_t step = d->slots[slot].step;
    char name[NAME_BYTES_MAX + 1];
    (void)snprintf(name, sizeof name, "%s%u", d->stem, step - STEP_DEPLOYS);
    struct function_spec spec = {.name = name,
                                 .runtime = "c",
                                 .handler = "./f",
                                 .cpu_millis = 10,
                                 .memory_bytes = 16 << 20,
                                 .processes_max = 1,
                                 .scale_min = d->min,
                                 .scale_max = MANIFEST_SCALE_MAX_MAX,
                                 .concurrency = 1,
                                 .idle_ms = HOUR_MS,
                                 .queue_max = MANIFEST_QUEUE_MAX,
                                 .timeout_ms = HOUR_MS,
                                 .startup_timeout_ms = HOUR_MS,
                                 .chunks = bytes_of(d->chunk.v, DIGEST_BYTES),
                                 .package_bytes = sizeof code};
    struct message m = {.type = MESSAGE_DEPLOY, .deploy.spec = &spec};
    if (step == STEP_FIND) {
        m = (struct message){.type = MESSAGE_QUERY, .query.what = "settings"};
    } else if (step == STEP_CHUNK || d->chunk_lacks) {
        d->slots[slot].again = step != STEP_CHUNK;
        d->chunk_lacks = false;
        m = (struct message){.type = MESSAGE_CHUNK_PUT,
                             .chunk_put = {d->chunk, bytes_of(code, sizeof code)}};
    }
    if (!load_link_ask(d->link, slot, &m, ASK_MS)) {
        d->slots[slot].again = false; /* The next tick asks again. */
    }
}

static void slot_serve(struct deploys *d, uint32_t slot)
{
    bool may_begin = d->begun < d->steps && (d->done >= STEP_DEPLOYS || d->begun == d->done);
    if (!d->slots[slot].taken && may_begin) {
        d->slots[slot].taken = true;
        d->slots[slot].step = d->begun++;
    }
    if (d->slots[slot].taken && !load_link_busy(d->link, slot)) {
        step_ask(d, slot);
    }
}

static void on_end(void *data, uint32_t slot, enum load_end how, const struct message *answer)
{
    struct deploys *d = data;
    const char *text = "no answer";
    uint32_t retry_ms;
    enum status_code status =
        how == LOAD_ANSWERED ? load_answer_code(answer, &text, &retry_ms) : STATUS_UNKNOWN;
    const bool again = d->slots[slot].again;
    d->slots[slot].again = false;
    if (status == STATUS_OK) {
        d->slots[slot].taken = again;
        d->done += !again;
        slot_serve(d, slot);
        return;
    }
    (void)snprintf(d->why, sizeof d->why, "%s", text);
    d->chunk_lacks = d->chunk_lacks || status == STATUS_CONFLICT;
}

static void on_tick(void *data)
{
    struct deploys *d = data;
    if (d->done == d->steps || clock_now_us(clock_real()) > d->until_us) {
        load_link_stop(d->link);
        return;
    }
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        slot_serve(d, slot);
    }
}

static struct status deploys_open(struct deploys *d, const struct context_config *contexts,
                                  struct errmsg *msg)
{
    const struct context *context = nullptr;
    const struct bytes part = bytes_of(code, sizeof code);
    const struct load_events events = {.data = d, .on_end = on_end, .on_tick = on_tick};
    TRY(context_find(contexts, nullptr, &context, msg));
    TRY(digest_of(&part, 1, &d->chunk));
    return load_link_open(&d->link, context, SLOTS, &events, msg);
}

int main(int argc, char **argv)
{
    if (argc != 5) {
        (void)fputs("usage: fleet_deploys CONTEXTS STEM COUNT MIN\n", stderr);
        return 2;
    }
    struct deploys d = {.stem = argv[2],
                        .steps = STEP_DEPLOYS + (uint32_t)strtoul(argv[3], nullptr, 10),
                        .min = (uint32_t)strtoul(argv[4], nullptr, 10),
                        .until_us = clock_now_us(clock_real()) + SECONDS_MAX * UINT64_C(1000000)};
    struct errmsg msg = {.text = ""};
    struct context_config *contexts = nullptr;
    struct status s = context_config_load(argv[1], &contexts, &msg);
    if (status_is_ok(s)) {
        s = deploys_open(&d, contexts, &msg);
        context_config_close(contexts);
    }
    if (status_is_ok(s)) {
        load_link_run(d.link);
        load_link_close(d.link);
    }
    if (d.done < d.steps) {
        (void)fprintf(stderr, "fleet_deploys: %s\n", status_is_ok(s) ? d.why : msg.text);
        return 1;
    }
    return 0;
}
