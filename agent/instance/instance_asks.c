/* The frames ASK and ANSWER of an instance's runner: calls to other functions. */
#include "agent/instance/instance.h"

#include <string.h>

static struct status answer_send(struct agent_instance *i, const struct runner_answer *a)
{
    struct buffer data = {};
    struct runner_frame frame;
    bool queued;
    struct status s = runner_answer_encode(a, &data, &frame);
    if (status_is_ok(s)) {
        s = runner_channel_send(&i->channel, &frame, &queued);
    }
    buffer_close(&data);
    return s;
}

/* The runner learns of an answer that does not fit into the channel by its next CHECK. */
bool instance_table_answer(struct instance_table *t, struct id128 instance,
                           const struct runner_answer *a)
{
    struct agent_instance *i = instance_find(t, instance);
    return i != nullptr && i->channel_open && status_is_ok(answer_send(i, a));
}

static struct status ask_pass(struct agent_instance *i, const struct runner_frame *f,
                              struct errmsg *msg)
{
    struct runner_ask ask;
    struct attempt_report of = {.instance = i->id};
    TRY(runner_ask_decode(f, &ask, msg));
    if (f->arg != RUNNER_ASK_NO_PARENT) {
        const struct attempt_slot *slot = attempt_file_find(&i->attempts, f->arg);
        if (slot == nullptr) {
            return status_fail(msg, STATUS_CANCELED, "the calling invocation has finished");
        }
        of.invocation = slot->invocation;
        of.attempt = slot->attempt;
    } else if (i->own) { /* No leader knows this instance. */
        return status_fail(msg, STATUS_UNSUPPORTED, RUNNER_ASK_SNAPSHOT_TEXT);
    }
    instance_turn_return(i); /* The callee may need it for its own start. */
    i->table->events.ask(i->table->events.data, &of, &ask);
    return status_ok();
}

void instance_ask_take(struct agent_instance *i, const struct runner_frame *f)
{
    struct errmsg msg = {.text = ""};
    const struct status s = ask_pass(i, f, &msg);
    if (!status_is_ok(s)) {
        const struct runner_answer refusal = {
            .id = f->id, .code = s.code, .data = bytes_of(msg.text, strlen(msg.text))};
        (void)!status_is_ok(answer_send(i, &refusal));
    }
}
