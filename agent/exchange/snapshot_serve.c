#include "agent/exchange/snapshot_serve.h"

#include "agent/snapshot/store/fetch.h"
#include "common/check.h"

#include <string.h>

static struct status piece_read(const struct snapshots *snapshots,
                                const struct lane_request *request, struct buffer *out)
{
    struct errmsg msg = {""};
    struct snapshot_store *store = snapshots != nullptr ? snapshots_store(snapshots) : nullptr;
    if (store == nullptr) {
        return status_of(STATUS_NOT_FOUND);
    }
    if (request->kind == LANE_GET_MANIFEST) {
        return snapshot_store_manifest(store, &request->owner, request->offset, request->size, out,
                                       &msg);
    }
    return snapshot_store_chunk(store, &request->owner, request->offset, out, &msg);
}

struct status snapshot_serve(const struct snapshots *snapshots, struct lane *l,
                             const struct lane_request *request, struct buffer *scratch)
{
    CHECK(request->kind == LANE_GET_MANIFEST || request->kind == LANE_GET_SNAPSHOT);
    scratch->size = 0;
    const struct status s = piece_read(snapshots, request, scratch);
    if (!status_is_ok(s)) {
        /* The store's own message has paths, and may quote a function's output. */
        const char *text = status_text(s.code);
        return lane_answer_write(l, s.code, LANE_WAIT_NONE, bytes_of(text, strlen(text)), nullptr);
    }
    return lane_answer_write(l, STATUS_OK, LANE_WAIT_NONE, bytes_of(scratch->data, scratch->size),
                             nullptr);
}
