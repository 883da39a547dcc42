/* The state inside a backup, of unknown origin: refused, or restored into an empty cluster, which
 * then works with whatever it holds. The input says what is strange about it (state_twist.h). */
#include "common/check.h"
#include "scheduler/state/catalog.h"
#include "tests/fuzz/scheduler/core_world.h"
#include "tests/fuzz/scheduler/state_twist.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const uint8_t functions = 3, instances = 6, questions = 23, id_first = 128;

/* Each function is called and spawned; whatever comes of it is answered. */
static void work(struct core_world *w, uint8_t code)
{
    for (uint8_t n = 0; n < functions; n++) {
        core_world_do(w, STEP_CALL, n, 200);
        core_world_do(w, STEP_SPAWN, n, 2);
    }
    core_world_do(w, STEP_WAIT, 0, 40);
    for (uint8_t n = 0; n < instances; n++) {
        core_world_do(w, STEP_READY, n, 1);
    }
    for (uint8_t n = 0; n < instances; n++) {
        core_world_do(w, STEP_RESULT, n, code);
    }
    core_world_do(w, STEP_WAIT, 0, 60);
}

static void ask_all(struct core_world *w)
{
    for (uint8_t question = 0; question < questions; question++) {
        core_world_do(w, STEP_ASK, question, 0);
        core_world_do(w, STEP_ASK, question, id_first);
    }
}

/* All that a cluster does with its state. */
static void use(struct core_world *w)
{
    core_world_do(w, STEP_REGISTER, 0, 1 | 2 | 4 | 8);
    ask_all(w);
    work(w, 0);
    core_world_do(w, STEP_DEPLOY, 0, 0);
    core_world_do(w, STEP_ADMIN, 1, 0);
    core_world_do(w, STEP_ADMIN, 0, 1);
    work(w, 8);
    core_world_do(w, STEP_LEAD, 0, 0);
    core_world_do(w, STEP_LEAD, 0, 0);
    core_world_do(w, STEP_REGISTER, 0, 2 | 4);
    core_world_do(w, STEP_WAIT, 255, 255);
    ask_all(w);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct buffer example;
    struct buffer state = {};
    struct reader in = reader_of(bytes_of(data, size));
    if (example.size == 0) {
        core_world_example(&example);
    }
    state_twist(bytes_of(example.data, example.size), &in, &state);
    struct core_world *w = core_world_new();
    struct errmsg msg = {.text = ""};
    if (status_is_ok(core_world_restore(w, bytes_of(state.data, state.size), &msg))) {
        use(w);
    } else {
        CHECK(size > 0 && msg.text[0] != '\0'); /* as it was, it is taken */
        CHECK(catalog_is_empty(core_catalog(core_world_core(w))));
    }
    core_world_end(w);
    buffer_close(&state);
    return 0;
}
