/* The bytes that the launcher inside a sandbox sends to the supervisor outside, on one pipe that
 * runsc's own words travel on too: none of them holds such a byte. */
#ifndef AGENT_GVISOR_LAUNCHER_H
#define AGENT_GVISOR_LAUNCHER_H

enum {
    LAUNCHER_READY = 1,  /* the launcher becomes the runner */
    LAUNCHER_FAILED = 2, /* the reason why the runner did not run follows */
};

/* As the first argument: the next one is the runner's working directory. */
#define LAUNCHER_DIRECTORY "--directory"

#endif
