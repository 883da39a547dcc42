#include "scheduler/core/model/schedule_times.h"

#include "scheduler/core/base/core_internal.h"

bool schedule_times_read(const struct schedule_spec *k, struct schedule_times *out)
{
    out->local = k->zone_rule[0] != '\0';
    return status_is_ok(cron_parse(k->cron, &out->cron, nullptr)) &&
           (!out->local ||
            (status_is_ok(zone_parse(k->zone_rule, &out->zone, nullptr)) &&
             status_is_ok(zone_parse_exceptions(k->zone_exceptions, &out->zone, nullptr))));
}

uint64_t schedule_times_next(const struct schedule_times *t, uint64_t after_ms)
{
    return t->local ? zone_next(&t->cron, &t->zone, after_ms) : cron_next(&t->cron, after_ms);
}

uint64_t durable_schedule_next(const struct schedule_spec *k, uint64_t after_ms)
{
    struct schedule_times t;
    return schedule_times_read(k, &t) ? schedule_times_next(&t, after_ms) : 0;
}
