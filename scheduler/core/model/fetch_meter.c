#include "scheduler/core/model/fetch_meter.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    MIB = 1 << 20,
    SECOND_US = 1000000,
    SAMPLE_US_MIN = 500000, /* Reports that come closer together say little about the rate. */
    SMOOTHING_US = 4000000,
    LEFT_S_MAX = 100 * 3600, /* A fetch that needs longer has all but stalled. */
};

static void rate_update(struct fetch_meter *m, struct core_time now)
{
    const uint64_t span_us = now.mono_us - m->sample_us;
    if (span_us < SAMPLE_US_MIN) {
        return;
    }
    const double rate = (double)(m->done_bytes - m->sample_bytes) * SECOND_US / (double)span_us;
    if (m->bytes_per_second > 0) {
        const double weight = (double)span_us / (double)(span_us + SMOOTHING_US);
        m->bytes_per_second += weight * (rate - m->bytes_per_second);
    } else {
        m->bytes_per_second = rate;
    }
    m->sample_us = now.mono_us;
    m->sample_bytes = m->done_bytes;
}

void fetch_meter_note(struct fetch_meter *m, struct core_time now, uint64_t done_bytes,
                      uint64_t bytes, const char *source)
{
    if (bytes == 0) {
        *m = (struct fetch_meter){};
        return;
    }
    const uint64_t done = done_bytes < bytes ? done_bytes : bytes;
    if (m->bytes == 0) {
        m->advanced_us = m->sample_us = now.mono_us;
        m->sample_bytes = done;
    } else if (done > m->done_bytes) {
        m->advanced_us = now.mono_us;
    } else if (done < m->done_bytes) {
        m->sample_us = now.mono_us;
        m->sample_bytes = done;
    }
    m->bytes = bytes;
    m->done_bytes = done;
    rate_update(m, now);
    if (source == nullptr ||
        !status_is_ok(name_parse("source", source, strlen(source), &m->source, nullptr))) {
        m->source.text[0] = '\0';
    }
}

uint64_t fetch_meter_left_us(const struct fetch_meter *m)
{
    const double left_bytes = (double)(m->bytes - m->done_bytes);
    if (left_bytes >= m->bytes_per_second * LEFT_S_MAX) {
        return 0;
    }
    return (uint64_t)(left_bytes / m->bytes_per_second * SECOND_US);
}

void fetch_meter_describe(const struct fetch_meter *m, char *out, size_t out_size)
{
    const uint64_t left_s = (fetch_meter_left_us(m) + SECOND_US - 1) / SECOND_US;
    char pace[96] = "";
    if (left_s > 0) {
        const double rate = m->bytes_per_second / MIB;
        const bool in_minutes = left_s >= 120;
        (void)snprintf(pace, sizeof pace, " at %.*f MiB/s, %" PRIu64 " %s left", rate < 10, rate,
                       in_minutes ? (left_s + 30) / 60 : left_s, in_minutes ? "min" : "s");
    }
    (void)snprintf(out, out_size, "%" PRIu64 " of %" PRIu64 " MiB from %s%s", m->done_bytes / MIB,
                   m->bytes / MIB + (m->bytes % MIB != 0),
                   m->source.text[0] != '\0' ? m->source.text : "the schedulers", pace);
}
