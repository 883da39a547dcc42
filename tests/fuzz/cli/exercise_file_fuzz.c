/* An exercise file: what is accepted stays within the cluster's limits, and a refusal names the
 * file. */
#include "cli/exercise/exercise_file.h"
#include "common/check.h"
#include "proto/drill.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct exercise e;
    struct errmsg msg = {.text = ""};
    e = (struct exercise){.steps_count = 0};
    if (status_is_ok(exercise_parse(&e, "x.yaml", bytes_of(data, size), &msg))) {
        CHECK(e.name[0] != '\0' && e.text.size == size);
        CHECK((e.steps_count > 0) == (e.procedure == PROCEDURE_STEPS));
        for (const struct exercise_step *s = e.steps; s < e.steps + e.steps_count; s++) {
            CHECK(s->fault == STEP_WAIT || s->hold_ms <= DRILL_HOLD_MS_MAX);
            CHECK(s->share <= SHARE_WHOLE && s->on.share_nodes <= SHARE_WHOLE);
        }
    } else {
        CHECK(strncmp(msg.text, "x.yaml:", strlen("x.yaml:")) == 0);
    }
    exercise_close(&e);
    return 0;
}
