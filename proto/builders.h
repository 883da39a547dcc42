/* Builders: the functions in which the cluster runs `skep deploy` and the package tools.
 * docs/internals/builders.md describes them.
 *
 * The leader creates them in a namespace when a client asks for one (the action builder.prepare).
 * Their instances run only as holds (proto/holds.h), on the node's own root file system, with the
 * node's skep at BUILDER_PROGRAM.
 *
 * Thread: any; constants only. */
#ifndef PROTO_BUILDERS_H
#define PROTO_BUILDERS_H

#include <stdbool.h>
#include <string.h>

/* The numbers are stored and sent. */
enum builder_kind {
    BUILDER_NONE,
    BUILDER_DEPLOY,         /* runs skep deploy and nothing else, without a network or a disk */
    BUILDER_BUILD,          /* the same with a scratch disk, on which it packs layers */
    BUILDER_INSTALL,        /* an ordinary sandbox with egress, in which the package tools run */
    BUILDER_INSTALL_GVISOR, /* the same for authors who must use gVisor */
    BUILDER_KINDS,
};

enum { BUILDER_VERSION = 19 }; /* of the cluster, and of the agents */

#define BUILDER_ACTION "builder.prepare"
#define BUILDER_PREFIX "/builder"
#define BUILDER_PROGRAM BUILDER_PREFIX "/bin/skep"
#define BUILDER_RESULT_FILE "/tmp/result.json" /* what its client reads once skep has exited */
#define BUILDER_VARIABLE "SKEP_BUILDER" /* in the instance: the function's name without namespace */

#define BUILDER_SETTINGS "builder."
#define BUILDER_ENV_SETTINGS "builder.env."
#define BUILT_IMAGES_SETTING "images.builder"

static inline const char *builder_name(unsigned kind)
{
    static const char *const names[BUILDER_KINDS] = {"", "skep.deploy", "skep.build",
                                                     "skep.install", "skep.install-gvisor"};
    return names[kind < BUILDER_KINDS ? kind : BUILDER_NONE];
}

/* The kind that a function's name is reserved for. The name may have a namespace, or be NULL. */
static inline enum builder_kind builder_named(const char *function)
{
    const char *slash = function != NULL ? strchr(function, '/') : NULL;
    for (unsigned kind = BUILDER_DEPLOY; function != NULL && kind < BUILDER_KINDS; kind++) {
        if (strcmp(slash != NULL ? slash + 1 : function, builder_name(kind)) == 0) {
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

#endif
