/* Builders: the functions in which the cluster runs `skep deploy` and the package tools.
 * docs/internals/builders.md describes them.
 *
 * The leader creates them in a namespace when a client asks for one (the action builder.prepare).
 * Their instances run only as holds (proto/holds.h). Except for build steps, they have the node's
 * own root file system, with the node's skep at BUILDER_PROGRAM.
 *
 * Thread: any; constants only. */
#ifndef PROTO_BUILDERS_H
#define PROTO_BUILDERS_H

#include <stdint.h>
#include <string.h>

/* The numbers are stored and sent. */
enum builder_kind {
    BUILDER_NONE,
    BUILDER_DEPLOY,         /* runs skep deploy and nothing else, without a network or a disk */
    BUILDER_BUILD,          /* the same with a scratch disk, on which it packs layers */
    BUILDER_INSTALL,        /* an ordinary sandbox with egress, in which the package tools run */
    BUILDER_INSTALL_GVISOR, /* the same for authors who must use gVisor */
    BUILDER_STEP,           /* runs build steps, each in the writable root that its hold chooses */
    BUILDER_KINDS,
};

/* A build starts on a small disk, and runs again on a larger one if it must. Each step of the size
 * has its own functions, so that concurrent builds do not resize each other's instances. */
enum { BUILDER_STEPS = 4 };

/* The name of a BUILDER_STEP ends in so many hexadecimal digits of a digest of its needs. */
enum { BUILDER_STEP_DIGITS = 12 };

#define BUILDER_ACTION "builder.prepare"
#define BUILDER_PREFIX "/builder"
#define BUILDER_PROGRAM BUILDER_PREFIX "/bin/skep"
#define BUILDER_RESULT_FILE "/tmp/result.json" /* what its client reads once skep has exited */
#define BUILDER_VARIABLE "SKEP_BUILDER" /* in the instance: the function's name without namespace */
/* In the instance: the bytes of the last step's disk. Without it, all steps have one size. */
#define BUILDER_DISK_VARIABLE "BUILDER_DISK_BYTES_MAX"
/* Followed by a number from 0 on: a value of --build-env that the runner took from the words. */
#define BUILDER_OPTION_VARIABLE "SKEP_BUILD_ENV_"

#define BUILDER_SETTINGS "builder."
#define BUILDER_ENV_SETTINGS "builder.env."
#define BUILT_IMAGES_SETTING "images.builder"

static inline const char *builder_name(unsigned kind)
{
    static const char *const names[BUILDER_KINDS] = {
        "", "skep.deploy", "skep.build", "skep.install", "skep.install-gvisor", "skep.step-"};
    return names[kind < BUILDER_KINDS ? kind : BUILDER_NONE];
}

/* Follows the name of a kind that has a disk. */
static inline const char *builder_step_suffix(unsigned step)
{
    static const char *const suffixes[BUILDER_STEPS] = {"", "-m", "-l", "-xl"};
    return suffixes[step < BUILDER_STEPS ? step : 0];
}

/* The step of a builder's name, which may be NULL. */
static inline unsigned builder_step_named(const char *function)
{
    const char *dash = function != nullptr ? strrchr(function, '-') : nullptr;
    unsigned step = dash != nullptr ? BUILDER_STEPS - 1 : 0;
    while (step > 0 && strcmp(dash, builder_step_suffix(step)) != 0) {
        step--;
    }
    return step;
}

/* The disk of a step, if that of the last step has bytes_max: 1, 4, 16 and 32 GiB. On larger nodes
 * the third step has 32 GiB, so that a build of that size does not wait for a far larger disk. */
static inline uint64_t builder_step_bytes(unsigned step, uint64_t bytes_max)
{
    uint64_t bytes = UINT64_C(1) << 30;
    if (step == BUILDER_STEPS - 2 && bytes_max > 32 * bytes) {
        return 32 * bytes;
    }
    while (bytes > UINT64_C(64) << 20 && bytes > bytes_max / 8) {
        bytes /= 2;
    }
    return step + 1 < BUILDER_STEPS && bytes << 2 * step < bytes_max ? bytes << 2 * step
                                                                     : bytes_max;
}

/* The kind that a function's name is reserved for. The name may have a namespace, or be NULL. */
static inline enum builder_kind builder_named(const char *function)
{
    const char *slash = function != nullptr ? strchr(function, '/') : nullptr;
    const char *name = slash != nullptr ? slash + 1 : function;
    for (unsigned kind = BUILDER_DEPLOY; name != nullptr && kind < BUILDER_KINDS; kind++) {
        const size_t size = strlen(builder_name(kind));
        const unsigned step = kind != BUILDER_DEPLOY ? builder_step_named(name) : 0;
        if (strncmp(name, builder_name(kind), size) == 0 &&
            (kind == BUILDER_STEP ? strlen(name + size) == BUILDER_STEP_DIGITS
                                  : strcmp(name + size, builder_step_suffix(step)) == 0)) {
            return (enum builder_kind)kind;
        }
    }
    return BUILDER_NONE;
}

/* No code of the author runs in these kinds. So they may send requests in the author's name, they
 * need no gVisor, and nodes trust their layers. */
static inline bool builder_deploys(unsigned kind)
{
    return kind == BUILDER_DEPLOY || kind == BUILDER_BUILD;
}

static inline bool builder_installs(unsigned kind)
{
    return kind == BUILDER_INSTALL || kind == BUILDER_INSTALL_GVISOR;
}

/* These kinds run the node's skep, on the node's root file system. */
static inline bool builder_runs_skep(unsigned kind)
{
    return builder_deploys(kind) || builder_installs(kind);
}

#endif
