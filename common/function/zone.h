/* Time zones of schedules, as the rules of POSIX's TZ: CET-1CEST,M3.5.0,M10.5.0/3. Whoever deploys
 * looks a zone's name up (common/function/zone_file.h); schedulers need no tables, and all of them
 * name the same times.
 *
 * A rule cannot describe every zone: Morocco moves its clocks for Ramadan. The periods in which a
 * zone's table differs from its rule are its exceptions, written as FROM/TO/OFFSET in seconds with
 * commas between: 1740276000/1743904800/0,1771120800/1774144800/0.
 *
 * Where clocks change: a time that they skip comes when they jump, one that they have twice counts
 * the first time. Schedules of every hour follow the hours that pass.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FUNCTION_ZONE_H
#define COMMON_FUNCTION_ZONE_H

#include "common/function/cron.h"

enum {
    ZONE_TEXT_BYTES_MAX = 63, /* of a name, and of a rule */
    ZONE_EXCEPTIONS_MAX = 128,
    ZONE_EXCEPTIONS_BYTES_MAX = ZONE_EXCEPTIONS_MAX * 33,
    ZONE_OFFSET_S_MAX = 26 * 3600,
};
constexpr uint64_t ZONE_UNIX_S_MAX = 253402300800; /* the end of the year 9999 */

/* A day of each year, and the second after its midnight. */
struct zone_day {
    char kind; /* M: week `week` (5: the last) of `month`; J: day 1 to 365, no 29 February;
                       0: day 0 to 365 */
    uint32_t month, week, day;
    int32_t time_s;
};

struct zone_exception {
    uint64_t from_s, to_s; /* Unix times; to_s is not included */
    int32_t ahead_s;
};

struct zone {
    int32_t standard_s, summer_s; /* how far clocks are ahead of UTC */
    bool changes;
    struct zone_day to_summer, to_standard;
    struct zone_exception exceptions[ZONE_EXCEPTIONS_MAX]; /* in order, without overlap */
    size_t exceptions_count;
};

/* Reads the whole of text. INVALID; *out is written only on success. */
struct status zone_parse(const char *text, struct zone *out, struct errmsg *msg);
/* Replaces the exceptions of z by those of text, which may be empty. INVALID; z has none then. */
struct status zone_parse_exceptions(const char *text, struct zone *z, struct errmsg *msg);
void zone_format_exceptions(const struct zone *z, char out[ZONE_EXCEPTIONS_BYTES_MAX + 1]);
/* The first time after unix_s at which the offset may change; UINT64_MAX: there is none. */
uint64_t zone_change_after_s(const struct zone *z, uint64_t unix_s);
/* How far clocks are ahead of UTC at that Unix time. */
int32_t zone_ahead_s(const struct zone *z, uint64_t unix_s);
/* As cron_next, with the fields of c on the clocks of the zone. @every has no fields, so the
 * zone does not affect it. */
uint64_t zone_next(const struct cron *c, const struct zone *z, uint64_t after_ms);

#endif
