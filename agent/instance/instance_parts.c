/* What an INVOKE tells a runner about payloads in parts. The runner moves the parts itself, by
 * requests that instance_asks.c passes on. */
#include "agent/instance/instance.h"

#include "proto/part_list.h"

struct status instance_parts_flags(const struct agent_instance *i, const struct invoke *v,
                                   uint8_t *flags, struct errmsg *msg)
{
    const bool large = payload_is_large(v->payload_bytes);
    if ((attempt_file_features(&i->attempts) & RUNNER_HAS_PARTS) != 0) {
        *flags |= (uint8_t)(RUNNER_FLAG_OUTPUT_IN_PARTS | (large ? RUNNER_FLAG_INPUT_IN_PARTS : 0));
        return status_ok();
    }
    if (!large) {
        return status_ok();
    }
    /* An adopted instance may have the runner of an older agent; its replacement will not. */
    return i->begun_us == 0
               ? status_fail(msg, STATUS_UNAVAILABLE,
                             "the instance's runner is too old for an input over 4 MiB")
               : status_fail(msg, STATUS_UNSUPPORTED,
                             "the function's runner takes no input over 4 MiB: it is an HTTP "
                             "server, or a C function "
                             "that must be linked with the current libskep_runner");
}
