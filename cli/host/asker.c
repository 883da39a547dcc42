#include "cli/host/asker.h"

#include "common/clock.h"

#include <string.h>
#include <time.h>

enum { POLL_MS = 200, ASK_MS_MIN = 2000, VERSION_OWN_REQUESTS = 7 };

uint64_t asker_now_ms(void)
{
    return clock_now_ms(clock_real());
}

void asker_pause(void)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = POLL_MS * 1000000L}, NULL);
}

static void disconnect(struct asker *a)
{
    client_close(a->client);
    a->client = NULL;
}

void asker_close(struct asker *a)
{
    disconnect(a);
    arena_close(&a->arena);
}

static struct status ask_once(struct asker *a, const struct message *m, uint64_t left_ms,
                              struct errmsg *msg)
{
    if (a->client == NULL) {
        TRY(client_open_token(&a->client, a->credentials, msg));
    }
    left_ms = left_ms < ASK_MS_MIN ? ASK_MS_MIN : left_ms;
    uint32_t timeout_ms = left_ms < CLIENT_REQUEST_MS ? (uint32_t)left_ms : CLIENT_REQUEST_MS;
    struct status s = client_ask(a->client, m, timeout_ms, &a->arena, &a->answer, msg);
    uint32_t reads = client_leader_reads(a->client);
    if (reads != 0 && reads < VERSION_OWN_REQUESTS) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the scheduler at %s is too old for skep host: upgrade it first",
                           client_server(a->client));
    }
    if (!status_is_ok(s)) {
        disconnect(a);
        return s;
    }
    const char *text, *leader;
    s = client_answer_status(&a->answer, &text, &leader);
    return status_is_ok(s) ? s : status_fail(msg, s.code, "%s", text);
}

static struct status ask(struct asker *a, const struct message *m, struct errmsg *msg)
{
    const uint64_t until_ms = asker_now_ms() + a->patience_ms;
    for (;;) {
        uint64_t now_ms = asker_now_ms();
        struct status s = ask_once(a, m, until_ms > now_ms ? until_ms - now_ms : 0, msg);
        if (s.code != STATUS_UNAVAILABLE && s.code != STATUS_TIMEOUT && s.code != STATUS_UNKNOWN) {
            return s;
        }
        if (asker_now_ms() >= until_ms) {
            return s.code == STATUS_TIMEOUT ? status_of(STATUS_UNAVAILABLE) : s;
        }
        asker_pause();
    }
}

struct status asker_admin(struct asker *a, const struct admin *admin, struct errmsg *msg)
{
    return ask(a, &(struct message){.type = MESSAGE_ADMIN, .admin = *admin}, msg);
}

struct status asker_own(struct asker *a, struct errmsg *msg)
{
    return ask(a, &(struct message){.type = MESSAGE_QUERY, .query = {.what = "own", .name = ""}},
               msg);
}

const char *asker_field(const struct asker *a, const char *key)
{
    return a->answer.type == MESSAGE_RECORDS && a->answer.records.rows_count == 1
               ? record_value(&a->answer.records.rows[0], key)
               : "";
}

bool asker_state_is(const struct asker *a, const char *state)
{
    return strcmp(asker_field(a, "state"), state) == 0;
}
