#include "agent/link/message_out.h"

#include "proto/call_lane.h"
#include "proto/codec.h"

/* Of a namespace's results, items or servers' metrics, or of uploads. The rest stays with its
 * owner, which can then refuse new work, and survives the loss of the connection. */
enum { WAITING_BYTES_MAX = 2 << 20 };

/* False: the message takes no turns. *bytes: about its size, where that may be large. */
static bool lane_find(const struct message *m, const char *function, struct fair_queue_lane *lane,
                      size_t *bytes)
{
    *bytes = 0;
    if (m->type == MESSAGE_PART_PUT || m->type == MESSAGE_CHUNK_PUT) {
        *lane = (struct fair_queue_lane){.holder = CALL_BY_TYPE,
                                         .call = m->type,
                                         .kind = m->type,
                                         .bytes_max = WAITING_BYTES_MAX};
        *bytes = CHUNK_BYTES_MAX;
        return true;
    }
    if (m->type == MESSAGE_METRICS_TEXT && function != nullptr) {
        *lane = (struct fair_queue_lane){.function = function,
                                         .holder = CALL_BY_TYPE + (unsigned)m->type,
                                         .call = m->request,
                                         .kind = m->type,
                                         .bytes_max = WAITING_BYTES_MAX};
        *bytes = m->metrics_text.text.size;
        return true;
    }
    if (!call_lane_of(m, function, lane)) {
        return false;
    }
    if (m->type == MESSAGE_RESULT) {
        *bytes = m->result.output.size;
        lane->bytes_max = *bytes > FAIR_QUEUE_SMALL_BYTES ? WAITING_BYTES_MAX : 0;
    } else if (m->type == MESSAGE_ITEMS && m->request == 0) {
        lane->bytes_max = WAITING_BYTES_MAX;
    } else if (m->type == MESSAGE_CALL) {
        *bytes = m->call.payload.size;
        lane->function = function != nullptr ? function : m->call.function;
    }
    for (size_t i = 0; m->type == MESSAGE_ITEMS && i < m->items.items_count; i++) {
        *bytes += m->items.items[i].data.size;
    }
    return true;
}

/* A peer concludes from these messages that it has all earlier results (core_exit.c). */
static bool follows_results(const struct message *m)
{
    return (m->type == MESSAGE_HEARTBEAT && m->heartbeat.stopping) ||
           (m->type == MESSAGE_INSTANCE_EVENT && m->instance_event.report->state == INSTANCE_ENDED);
}

bool message_out_send(struct fair_queue *q, const char *function, const struct message *m,
                      struct buffer *scratch)
{
    struct fair_queue_lane lane;
    size_t bytes;
    const bool takes_turns = lane_find(m, function, &lane, &bytes);
    if (takes_turns ? !fair_queue_admits(q, &lane, bytes)
                    /* A registration lists what runs: no result may pass it, either way. */
                    : m->type == MESSAGE_NODE_REGISTER && !fair_queue_flush(q)) {
        return false;
    }
    scratch->size = 0;
    struct status s = message_encode(m, scratch);
    const struct bytes encoded = bytes_of(scratch->data, scratch->size);
    if (status_is_ok(s)) {
        s = takes_turns          ? fair_queue_send(q, &lane, encoded)
            : follows_results(m) ? fair_queue_send_last(q, encoded)
                                 : link_send(q->link, &encoded, 1);
    }
    if (scratch->capacity > CHUNK_BYTES_MAX) {
        buffer_close(scratch);
    }
    return status_is_ok(s);
}
