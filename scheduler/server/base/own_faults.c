#include "scheduler/server/base/own_faults.h"

#include "common/injector/injector.h"
#include "common/net/link_fault.h"
#include "scheduler/server/base/server_internal.h"

struct status own_faults_open(struct server *s, struct errmsg *msg)
{
    const struct injector_config config = {.allow = s->config->drill.allow,
                                           .file = s->config->drill.file,
                                           .data = s->config->data,
                                           .has_log = true,
                                           .free_bytes_min = s->config->free_bytes_min};
    s->injector = injector_new(s->loop, &config);
    return s->injector != nullptr ? status_ok() : status_fail(msg, STATUS_NOMEM, "out of memory");
}

void own_faults_close(struct server *s)
{
    injector_close(s->injector);
    s->injector = nullptr;
}

void own_faults_take(struct server *s, const struct drill *d, struct drill_state *out)
{
    if (d->stop && !s->closing) {
        link_fault_recall(s->hub, d->run);
    }
    injector_take(s->injector, d, out);
}
