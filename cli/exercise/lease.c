#include "cli/exercise/lease.h"

#include "proto/drill.h"

enum { PAUSE_MS = 50 };

static void *renew(void *data)
{
    struct lease *l = data;
    const struct message m = {.type = MESSAGE_ADMIN,
                              .admin = {.action = "exercise.renew", .name = l->run}};
    while (!atomic_load(&l->stopping)) {
        struct message answer;
        struct status s = leader_link_ask(&l->link, &m, 2 * EXERCISE_RENEW_MS, &answer, &l->why);
        if ((s.code == STATUS_CONFLICT || s.code == STATUS_DENIED) && !atomic_load(&l->stopping)) {
            atomic_store(&l->over, true);
            atomic_store(l->interrupted, true);
            break;
        }
        const uint32_t rest_ms = status_is_ok(s) ? EXERCISE_RENEW_MS : 4 * PAUSE_MS;
        for (uint32_t ms = 0; ms < rest_ms && !atomic_load(&l->stopping); ms += PAUSE_MS) {
            client_pause(l->link.client, PAUSE_MS);
        }
    }
    return nullptr;
}

struct status lease_start(struct lease *l, const struct context *context, const char *run,
                          atomic_bool *interrupted, struct errmsg *msg)
{
    TRY(leader_link_open(&l->link, context, msg));
    l->run = run;
    l->interrupted = interrupted;
    if (pthread_create(&l->thread, nullptr, renew, l) != 0) {
        l->run = nullptr;
        leader_link_close(&l->link);
        return status_fail(msg, STATUS_NOMEM, "cannot start a thread");
    }
    return status_ok();
}

void lease_stop(struct lease *l)
{
    if (l->run != nullptr) {
        atomic_store(&l->stopping, true);
        (void)pthread_join(l->thread, nullptr);
        leader_link_close(&l->link);
        l->run = nullptr;
    }
}
