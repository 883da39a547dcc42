/* The limit under which jobs are kept, and the markers among them. */
#include "common/store/digest.h"
#include "proto/stored_versions.h"
#include "scheduler/state/jobs/jobs_internal.h"

#include <stdcountof.h>
#include <string.h>

struct retention jobs_retention(const struct job_table *t)
{
    return retention_of(t->retention_ms);
}

uint64_t jobs_retained_since_ms(const struct job_table *t, uint64_t created_ms)
{
    return created_ms > t->retention_began_ms ? created_ms : t->retention_began_ms;
}

uint64_t jobs_gone_ms(const struct job_table *t, uint64_t created_ms)
{
    return jobs_retained_since_ms(t, created_ms) + jobs_retention(t).kept_ms;
}

uint64_t jobs_count(const struct job_table *t)
{
    return HASH_COUNT(t->jobs) - t->markers_count;
}

const struct job *jobs_oldest(const struct job_table *t)
{
    const struct job *j = t->jobs; /* They are in the order of their spawns. */
    while (j != nullptr && j->marker) {
        j = j->hh.next;
    }
    return j;
}

/* ---- Markers ---- */

bool job_is_marker(const struct job_table *t, const char *function)
{
    return t->cluster_version >= VERSION_5 && strcmp(function, JOB_MARKER_NAME) == 0;
}

void job_marker_add(struct job_table *t, struct job *j, const struct digest *payload)
{
    struct job_payload *p;
    CHECK(t->markers_count < JOB_MARKERS_MAX);
    j->marker = true;
    t->markers[t->markers_count++] = j;
    HASH_FIND(hh, t->payloads, payload, sizeof *payload, p);
    if (p != nullptr) {
        p->marker = true;
    }
}

void job_marker_remove(struct job_table *t, const struct job *j)
{
    for (uint32_t i = 0; i < t->markers_count; i++) {
        if (t->markers[i] == j) {
            t->markers[i] = t->markers[--t->markers_count];
        }
    }
}

/* Under the secret: an input that looked like a marker would fail the next survey. */
void jobs_marker_needle(const struct job_table *t, char out[MARKER_NEEDLE_BYTES])
{
    const struct bytes parts[] = {bytes_of(t->secret, sizeof t->secret),
                                  bytes_of(MARKER_PREFIX, strlen(MARKER_PREFIX))};
    struct digest key;
    out[0] = '\0';
    if (t->has_secret) {
        /* Out of memory ends the process. */
        CHECK(status_is_ok(digest_of(parts, countof(parts), &key)));
        marker_needle(key.v, out);
    }
}
