#include "cli/host/asker.h"

#include "common/clock.h"

#include <string.h>
#include <time.h>

enum { POLL_MS = 200, ASK_MS_MIN = 2000 };

uint64_t asker_now_ms(void)
{
    return clock_now_ms(clock_real());
}

void asker_pause(void)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, nullptr);
}

void asker_close(struct host_asker *a)
{
    leader_link_close(&a->link);
}

static struct status ask(struct host_asker *a, const struct message *m, struct errmsg *msg)
{
    const struct leader_retry retry = {a->patience_ms, ASK_MS_MIN, CLIENT_REQUEST_MS, POLL_MS};
    struct status s = leader_link_retry(&a->link, m, retry, &a->answer, msg);
    return s.code == STATUS_TIMEOUT ? status_of(STATUS_UNAVAILABLE) : s;
}

struct status asker_admin(struct host_asker *a, const struct admin *admin, struct errmsg *msg)
{
    return ask(a, &(struct message){.type = MESSAGE_ADMIN, .admin = *admin}, msg);
}

struct status asker_own(struct host_asker *a, struct errmsg *msg)
{
    return ask(a, &(struct message){.type = MESSAGE_QUERY, .query = {.what = "own", .name = ""}},
               msg);
}

const char *asker_field(const struct host_asker *a, const char *key)
{
    return a->answer.type == MESSAGE_RECORDS && a->answer.records.rows_count == 1
               ? record_value(&a->answer.records.rows[0], key)
               : "";
}

bool asker_state_is(const struct host_asker *a, const char *state)
{
    return strcmp(asker_field(a, "state"), state) == 0;
}
