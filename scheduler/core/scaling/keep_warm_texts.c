#include "scheduler/core/scaling/keep_warm_texts.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

__attribute__((format(printf, 2, 3))) static void append(char *out, const char *format, ...)
{
    const size_t used = strlen(out);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(out + used, REASON_BYTES_MAX - used, format, args);
    va_end(args);
}

static uint64_t seconds(uint64_t us)
{
    return (us + 500000) / 1000000;
}

static uint64_t seconds_until(uint64_t at_us, uint64_t now_us)
{
    return at_us > now_us ? seconds(at_us - now_us) : 0;
}

static void append_costs(char *out, const struct auto_idle *a)
{
    const struct warm_tier t = auto_idle_tier(a);
    append(out,
           "; a cold start (%" PRIu64 " ms%s) costs as much as %" PRIu64 " MiB for %" PRIu64 " s",
           (t.start_us + 500) / 1000, a->start_us == 0 ? ", assumed" : "",
           (t.memory_bytes + (1 << 19)) >> 20, seconds(warm_tier_worth_us(&t)));
}

/* The recorded gaps that ended at these ages. */
static void append_gaps(char *out, const struct auto_idle *a, uint64_t from_us, uint64_t to_us)
{
    from_us = idle_gaps_edge_us(idle_gaps_bin(from_us));
    if (idle_gaps_total(&a->gaps) == 0) {
        append(out, "no gap between invocations is recorded yet");
        return;
    }
    append(out, "%u of %u gaps between invocations lasted %" PRIu64,
           idle_gaps_count(&a->gaps, from_us, to_us), idle_gaps_total(&a->gaps), seconds(from_us));
    if (to_us == UINT64_MAX) {
        append(out, " s or more");
    } else {
        append(out, " to %" PRIu64 " s", seconds(to_us));
    }
}

static void append_span(char *out, const struct auto_idle *a, struct auto_idle_span span)
{
    if (span.reason == AUTO_IDLE_SCHEDULE) {
        append(out, "a scheduled run is near");
    } else if (span.reason == AUTO_IDLE_LEVELS) {
        append(out, "the load has repeatedly come back to %u instances", a->held.count);
    } else {
        append_gaps(out, a, span.from_us - a->quiet_us, span.until_us - a->quiet_us);
    }
    append_costs(out, a);
}

void keep_warm_text_stop(const struct auto_idle *a, const struct auto_idle_view *v,
                         enum auto_idle_reason reason, uint64_t idle_us, char out[REASON_BYTES_MAX])
{
    out[0] = '\0';
    append(out, "idle for %" PRIu64 " s, and ", seconds(idle_us));
    if (reason == AUTO_IDLE_LEVELS) {
        append(out, "the recent load needs %u instance%s", a->held.count,
               a->held.count == 1 ? "" : "s");
        return;
    }
    if (reason == AUTO_IDLE_FLOOR) {
        append(out, "only one burst has come so far");
        return;
    }
    if (reason == AUTO_IDLE_PLAN) {
        append_gaps(out, a, v->now_us - a->quiet_us, UINT64_MAX);
    } else if (v->schedule_us == AUTO_IDLE_NEVER) {
        append(out, "no scheduled run is coming");
    } else {
        append(out, "the next scheduled run is in %" PRIu64 " s",
               seconds_until(v->schedule_us, v->now_us));
    }
    append_costs(out, a);
}

void keep_warm_text_prewarm(const struct auto_idle *a, struct auto_idle_span span,
                            char out[REASON_BYTES_MAX])
{
    out[0] = '\0';
    append_span(out, a, span);
}

bool keep_warm_text_planned(const struct auto_idle *a, struct auto_idle_span span, uint64_t now_us,
                            char out[REASON_BYTES_MAX])
{
    if (span.from_us == AUTO_IDLE_NEVER) {
        return false;
    }
    out[0] = '\0';
    append(out, "an instance will be pre-warmed in %" PRIu64 " s",
           seconds_until(auto_idle_order_us(a, span), now_us));
    if (span.reason == AUTO_IDLE_SCHEDULE) {
        append(out, ", for the next scheduled run");
    } else {
        append(out, ": ");
        append_span(out, a, span);
    }
    return true;
}

void keep_warm_text_kept(const struct auto_idle *a, struct auto_idle_span span, uint32_t count,
                         char out[REASON_BYTES_MAX])
{
    out[0] = '\0';
    append(out, "%u idle instance%s kept", count, count == 1 ? " is" : "s are");
    if (span.reason != AUTO_IDLE_LEVELS) {
        append(out, " for another %" PRIu64 " s", seconds_until(span.until_us, span.from_us));
    }
    append(out, ": ");
    append_span(out, a, span);
}
