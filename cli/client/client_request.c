/* The common uses of client_ask. */
#include "cli/client/client.h"

struct status client_request(struct client *c, const struct message *m, uint32_t timeout_ms,
                             struct arena *a, struct message *answer, struct errmsg *msg)
{
    const char *text, *leader;
    TRY(client_ask(c, m, timeout_ms, a, answer, msg));
    const struct status s = client_answer_status(answer, &text, &leader);
    return status_is_ok(s) ? s : status_fail(msg, s.code, "%s", text);
}

struct status client_tell(struct client *c, const struct message *m, uint32_t timeout_ms,
                          struct errmsg *msg)
{
    struct arena a = {};
    struct message answer;
    const struct status s = client_request(c, m, timeout_ms, &a, &answer, msg);
    arena_close(&a);
    return s;
}

struct status client_leader_find(struct client *c, uint32_t timeout_ms, struct errmsg *msg)
{
    struct arena a = {};
    struct message answer;
    /* A refusal counts too, since only the leader gives one. */
    const struct message m = {.type = MESSAGE_QUERY, .query = {.what = "whoami", .name = ""}};
    const struct status s = client_ask(c, &m, timeout_ms, &a, &answer, msg);
    arena_close(&a);
    return s;
}
