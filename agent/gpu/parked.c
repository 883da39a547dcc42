#include "agent/gpu/parked.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SEPARATOR ", "

/* Of CUDA, as hundreds: driver 580 is the first that saves a process which sees only some of the
 * host's GPUs, and that restores it on other devices. */
enum { CUDA_PARKS = 1300 };

static long cuda_of(const struct gpu_inventory *i)
{
    char *dot = nullptr;
    long major = strtol(i->cuda, &dot, 10);
    return major * 100 + (*dot == '.' ? strtol(dot + 1, nullptr, 10) : 0);
}

static const struct gpu_report *report_of(const struct gpu_inventory *i, const char *uuid)
{
    for (size_t k = 0; k < i->gpus_count; k++) {
        if (strcmp(i->gpus[k].uuid, uuid) == 0) {
            return &i->gpus[k];
        }
    }
    return nullptr;
}

static struct status node_check(const struct gpu_inventory *i, size_t count, struct errmsg *msg)
{
    if (i->state == GPU_STATE_SIMULATED) {
        return status_fail(msg, STATUS_UNSUPPORTED, "simulated GPUs have no memory to park");
    }
    if (i->state != GPU_STATE_OK) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the GPUs cannot be read now");
    }
    if (cuda_of(i) < CUDA_PARKS) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "GPU snapshots need driver 580, and this node has %s", i->driver);
    }
    return count <= PARKED_GPUS_MAX
               ? status_ok()
               : status_fail(msg, STATUS_UNSUPPORTED, "an instance with more than %d GPUs",
                             PARKED_GPUS_MAX);
}

struct status parked_write(const struct gpu_inventory *i, const struct text *gpus, size_t count,
                           char out[static PARKED_TEXT_BYTES], struct errmsg *msg)
{
    size_t at = 0;
    const struct gpu_report *first = nullptr;
    TRY(node_check(i, count, msg));
    for (size_t k = 0; k < count; k++) {
        const struct gpu_report *r = report_of(i, gpus[k].text);
        if (r == nullptr) {
            return status_fail(msg, STATUS_UNAVAILABLE, "GPU %.95s: not a device of this node",
                               gpus[k].text);
        }
        if (first == nullptr) {
            first = r;
            at =
                (size_t)snprintf(out, PARKED_TEXT_BYTES, "%.24s" SEPARATOR "%.48s%s%.16s" SEPARATOR,
                                 i->driver, r->model, r->profile[0] != '\0' ? " " : "", r->profile);
        }
        if (strcmp(r->model, first->model) != 0 || strcmp(r->profile, first->profile) != 0) {
            return status_fail(msg, STATUS_UNSUPPORTED, "an instance with GPUs of different kinds");
        }
        at += (size_t)snprintf(out + at, PARKED_TEXT_BYTES - at, "%s%s", k > 0 ? " " : "", r->uuid);
        if (at >= PARKED_TEXT_BYTES) {
            return status_fail(msg, STATUS_UNSUPPORTED, "GPUs with names that are too long");
        }
    }
    return status_ok();
}

/* Behind driver and model. */
static const char *uuids_of(const char *made)
{
    const char *at = made;
    for (int k = 0; k < 2 && at != nullptr; k++) {
        at = strstr(at, SEPARATOR);
        at = at != nullptr ? at + strlen(SEPARATOR) : nullptr;
    }
    return at != nullptr ? at : "";
}

void parked_gpu(const char *made, size_t k, char out[static GPU_TEXT_BYTES])
{
    const char *at = uuids_of(made);
    for (; k > 0; k--) {
        at += strcspn(at, " ");
        at += *at == ' ';
    }
    (void)snprintf(out, GPU_TEXT_BYTES, "%.*s", (int)strcspn(at, " "), at);
}

enum parked_fit parked_fits(const char *made, const struct gpu_inventory *i,
                            const struct text *gpus, size_t count, struct errmsg *msg)
{
    char now[PARKED_TEXT_BYTES];
    if (!status_is_ok(parked_write(i, gpus, count, now, msg))) {
        return PARKED_ELSEWHERE;
    }
    if (strcmp(made, now) == 0) {
        return PARKED_FITS;
    }
    int made_driver = (int)strcspn(made, ",");
    int now_driver = (int)strcspn(now, ",");
    if (made_driver != now_driver || strncmp(made, now, (size_t)made_driver) != 0) {
        status_ignore(status_fail(msg, STATUS_CONFLICT,
                                  "GPU driver: it was created with %.*s and this node has %.*s",
                                  made_driver, made, now_driver, now));
        return PARKED_STALE;
    }
    const char *from = uuids_of(made);
    size_t kind = (size_t)(from - made);
    if (strncmp(made, now, kind) != 0) {
        status_ignore(status_fail(msg, STATUS_CONFLICT,
                                  "its snapshot was created on another kind of GPU: %s", made));
        return PARKED_ELSEWHERE;
    }
    /* Of MIG instances the driver does not say that it can. */
    if (strncmp(from, "MIG", 3) == 0) {
        status_ignore(
            status_fail(msg, STATUS_CONFLICT,
                        "its snapshot was created on %s, and the driver restores device memory "
                        "only to the same GPU",
                        from));
        return PARKED_ELSEWHERE;
    }
    return PARKED_MOVES;
}
