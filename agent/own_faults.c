/* The faults that an exercise causes in this agent's own process. */
#include "agent/agent_internal.h"

#include "common/injector/injector.h"

struct status own_faults_open(struct agent *a, struct errmsg *msg)
{
    const struct injector_config config = {
        .allow = a->config->drill.allow, .file = a->config->drill.file, .data = a->config->data};
    a->injector = injector_new(a->loop, &config);
    return a->injector != nullptr ? status_ok() : status_fail(msg, STATUS_NOMEM, "out of memory");
}

void own_faults_close(struct agent *a)
{
    injector_close(a->injector);
    a->injector = nullptr;
}

void own_faults_take(struct agent *a, uint64_t peer, const struct message *m, bool from_leader)
{
    /* A stop needs no quorum, so it counts from any scheduler. */
    if (!from_leader && !m->drill.stop) {
        return;
    }
    struct message answer = {.type = MESSAGE_DRILL_STATE, .request = m->request};
    injector_take(a->injector, &m->drill, &answer.drill_state);
    if (m->request != 0) {
        (void)dispatch_send(a, peer, &answer);
    }
}
