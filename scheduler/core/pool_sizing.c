#include "scheduler/core/pool_sizing.h"

#include "scheduler/core/pool_machines.h"

void pool_sizing_tick(struct core *c, struct core_time now)
{
    (void)c;
    (void)now;
}

void pool_sizing_clear(struct core *c)
{
    (void)c;
}

struct pool_want pool_sizing_want(const struct core *c, struct core_time now,
                                  const struct catalog_pool *p)
{
    (void)c;
    (void)now;
    return (struct pool_want){.machines = p->spec.min, .why = "the pool's min"};
}

const struct catalog_machine *pool_sizing_emptiest(const struct core *c,
                                                   const struct catalog_pool *p)
{
    const struct catalog_machine *m = p->machines;
    while (m != NULL && !machine_serves(c, m)) {
        m = m->next;
    }
    return m;
}

void pool_sizing_put(const struct core *c, const struct catalog_pool *p, struct table *t)
{
    (void)c;
    put_number(t, "wanted", p->spec.min);
}
