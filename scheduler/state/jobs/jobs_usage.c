/* What each namespace holds of the job table. These sums follow from the jobs, so they are neither
 * in snapshots nor in the digest. The leader compares them with the namespace's bounds. */
#include "scheduler/state/jobs/jobs_internal.h"

#include "proto/part_list.h"

#include <string.h>

/* A payload file that jobs of a namespace refer to. Equal payloads are stored once. */
struct job_file_use {
    struct digest digest;
    uint64_t refs, bytes;
    bool input; /* the first reference was an input */
    UT_hash_handle hh;
};

/* A tenant that has jobs in a namespace. */
struct job_tenant_use {
    const struct job_tenant *tenant;
    uint64_t jobs;
    UT_hash_handle hh;
};

void job_usage_count(const struct job *j, bool in)
{
    struct job_namespace *n = j->function->space;
    uint64_t bytes = in ? j->frame_bytes : -(uint64_t)j->frame_bytes;
    n->jobs += in ? 1 : UINT64_MAX;
    n->bytes += bytes;
    n->queued_bytes += j->state == INVOCATION_QUEUED ? bytes : 0;
}

/* ---- Payload files ---- */

uint64_t jobs_file_bytes(uint64_t payload_bytes)
{
    /* The size in a backup is not checked against the file. */
    return (payload_bytes < PAYLOAD_BYTES_MAX ? payload_bytes : PAYLOAD_BYTES_MAX) +
           JOB_FILE_EXTRA_BYTES;
}

static struct job_file_use *file_find(const struct job_namespace *n, const struct digest *d)
{
    struct job_file_use *u;
    HASH_FIND(hh, n->files, d, sizeof *d, u);
    return u;
}

static void file_count(struct job_table *t, struct job_namespace *n, const struct job_file_use *u,
                       bool in)
{
    uint64_t bytes = in ? u->bytes : -u->bytes;
    t->file_bytes += bytes;
    n->file_bytes += bytes;
    n->input_file_bytes += u->input ? bytes : 0;
}

void job_usage_file_add(struct job_table *t, struct job_namespace *n, const struct digest *d,
                        uint64_t payload_bytes, bool input)
{
    struct job_file_use *u = file_find(n, d);
    if (u == nullptr) {
        u = mem_must(mem_zalloc(1, sizeof *u));
        u->digest = *d;
        u->bytes = jobs_file_bytes(payload_bytes);
        u->input = input;
        HASH_ADD(hh, n->files, digest, sizeof u->digest, u);
        file_count(t, n, u, true);
    }
    u->refs++;
}

void job_usage_file_remove(struct job_table *t, struct job_namespace *n, const struct digest *d)
{
    struct job_file_use *u = file_find(n, d);
    if (u != nullptr && --u->refs == 0) {
        file_count(t, n, u, false);
        HASH_DEL(n->files, u);
        mem_free(u);
    }
}

/* The file's size if the namespace has only one reference to the file, else 0. */
static uint64_t sole_bytes(const struct job_namespace *n, const struct digest *d)
{
    const struct job_file_use *u = file_find(n, d);
    return u != nullptr && u->refs == 1 ? u->bytes : 0;
}

uint64_t jobs_input_file_bytes(const struct job_table *t, const struct job *j)
{
    struct arena a = {};
    struct state_job s;
    jobs_content(t, j, &a, &s);
    uint64_t bytes = sole_bytes(j->function->space, &s.payload_ref);
    for (uint32_t n = 1; n <= part_list_count(s.payload_parts); n++) {
        const struct part_entry e = part_list_get(s.payload_parts, n);
        bytes += sole_bytes(j->function->space, &e.digest);
    }
    arena_close(&a);
    return bytes;
}

/* ---- Tenants ---- */

static struct job_tenant_use *tenant_find(const struct job_namespace *n,
                                          const struct job_tenant *tenant)
{
    struct job_tenant_use *u;
    HASH_FIND_PTR(n->tenants, &tenant, u);
    return u;
}

bool jobs_namespace_has_tenant(const struct job_namespace *n, const struct job_tenant *tenant)
{
    return tenant_find(n, tenant) != nullptr;
}

void job_usage_tenant_add(const struct job *j)
{
    struct job_namespace *n = j->function->space;
    struct job_tenant_use *u = tenant_find(n, j->tenant);
    if (u == nullptr) {
        u = mem_must(mem_zalloc(1, sizeof *u));
        u->tenant = j->tenant;
        HASH_ADD_PTR(n->tenants, tenant, u);
        n->tenants_count++;
    }
    u->jobs++;
}

void job_usage_tenant_remove(const struct job *j)
{
    struct job_namespace *n = j->function->space;
    struct job_tenant_use *u = tenant_find(n, j->tenant);
    CHECK(u != nullptr);
    if (--u->jobs == 0) {
        HASH_DEL(n->tenants, u);
        n->tenants_count--;
        mem_free(u);
    }
}

/* ---- How many more attempts may start ---- */

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t jobs_running_allowance(uint32_t running, uint32_t max)
{
    return max == 0 ? UINT64_MAX : running < max ? max - running : 0;
}

bool jobs_turn_is_of(const struct job_turn *turn, const struct job_function *f)
{
    return turn->hold == f->hold && strcmp(turn->function, f->name) == 0;
}

static uint64_t less_turn(uint64_t allowance, const struct job_turn *turn,
                          const struct job_function *f, uint64_t now_us)
{
    const bool anothers = now_us < turn->until_us && !jobs_turn_is_of(turn, f);
    return allowance - (anothers && allowance > 0);
}

uint64_t jobs_namespace_allowance(const struct job_function *f, uint64_t now_us)
{
    const struct job_namespace *n = f->space;
    return less_turn(jobs_running_allowance(n->running, n->running_max), &n->turn, f, now_us);
}

/* A tenant may use the tokens of one second at once. */
static uint32_t tenant_burst(const struct job_tenant *n)
{
    return (uint32_t)smaller(n->rate_nano / 1000000000 + 1, UINT32_MAX);
}

uint64_t jobs_tenant_allowance(const struct job_tenant *n, const struct job_function *f,
                               uint64_t now_us, uint64_t horizon_us)
{
    const uint64_t by_rate =
        bucket_allowance(n->bucket, n->rate_nano, tenant_burst(n), now_us, horizon_us);
    const uint64_t by_count = jobs_running_allowance(n->running, n->running_max);
    return less_turn(smaller(by_rate, by_count), &n->turn, f, now_us);
}

bool jobs_tenant_take(struct job_tenant *n, const struct job_function *f, uint64_t now_us)
{
    return jobs_tenant_allowance(n, f, now_us, 0) > 0 &&
           bucket_take(&n->bucket, n->rate_nano, tenant_burst(n), now_us);
}

uint64_t jobs_startable(const struct job_function *f, uint64_t now_us, uint64_t horizon_us)
{
    for (int priority = SPAWN_PRIORITY_MAX; priority > 0; priority--) {
        for (const struct job_lane *l = f->lanes[priority]; l != nullptr; l = l->next) {
            l->key.tenant->counted = 0;
        }
    }
    const uint64_t max = jobs_namespace_allowance(f, now_us);
    uint64_t count = 0;
    for (int priority = SPAWN_PRIORITY_MAX; priority > 0; priority--) {
        for (const struct job_lane *l = f->lanes[priority]; l != nullptr && count < max;
             l = l->next) {
            struct job_tenant *n = l->key.tenant;
            const uint64_t more =
                smaller(jobs_tenant_allowance(n, f, now_us, horizon_us) - n->counted, l->count);
            n->counted += more;
            count += more;
        }
    }
    return smaller(count, max);
}

/* ---- Invariants ---- */

void jobs_usage_check(const struct job_table *t)
{
    uint64_t jobs = 0, bytes = 0, file_bytes = 0;
    for (const struct job_namespace *n = t->namespaces; n != nullptr; n = n->hh.next) {
        CHECK(n->queued_bytes <= n->bytes);
        CHECK(n->input_file_bytes <= n->file_bytes);
        CHECK_IMPLIES(n->queued == 0, n->queued_bytes == 0);
        CHECK_IMPLIES(n->jobs == 0, n->tenants == nullptr);
        CHECK_IMPLIES(n->jobs == 0 && n->uploads == 0, n->files == nullptr);
        jobs += n->jobs;
        bytes += n->bytes;
        file_bytes += n->file_bytes;
    }
    CHECK(jobs == HASH_COUNT(t->jobs));
    CHECK(bytes == t->bytes);
    CHECK(file_bytes == t->file_bytes);
    CHECK((file_bytes == 0) == (t->payloads == nullptr));
}
