#include "scheduler/web/upstream/upload_turns.h"

#include <utlist.h>

bool upload_turn_take(struct upload_turns *all, uint64_t holder, struct upload_turn *t)
{
    t->lane = &all->lanes[holder % UPLOAD_LANES];
    t->waits = t->lane->bytes >= UPLOAD_TURNS_BYTES;
    if (t->waits) {
        DL_APPEND(t->lane->waiting, t);
    } else {
        t->lane->bytes += t->bytes;
    }
    return !t->waits;
}

void upload_turn_end(struct upload_turn *t)
{
    struct upload_lane *lane = t->lane;
    if (lane == nullptr) {
        return;
    }
    t->lane = nullptr;
    if (t->waits) {
        DL_DELETE(lane->waiting, t);
        return;
    }
    lane->bytes -= t->bytes;
    while (lane->waiting != nullptr && lane->bytes < UPLOAD_TURNS_BYTES) {
        struct upload_turn *next = lane->waiting;
        DL_DELETE(lane->waiting, next);
        next->waits = false;
        lane->bytes += next->bytes;
        next->begin(next->data);
    }
}
