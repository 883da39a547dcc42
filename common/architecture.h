/* The processor architectures that Skep runs on, and the names that other tools give them. All
 * agents of a cluster have the same architecture (docs/operate/arm64.md).
 *
 * Thread: any; no state. */
#ifndef COMMON_ARCHITECTURE_H
#define COMMON_ARCHITECTURE_H

struct architecture {
    const char *name;      /* In settings, messages and the protocol: "x86-64", "arm64". */
    const char *machine;   /* As `uname -m` prints it, and in the release archive's name. */
    const char *debian;    /* Also the name in OCI images. */
    const char *libraries; /* Debian's directory below /usr/lib. */
};

extern const struct architecture ARCHITECTURE_X86_64;
extern const struct architecture ARCHITECTURE_ARM64;

/* The architecture that this program was built for. */
const struct architecture *architecture_own(void);

/* Finds an architecture by its name, machine or Debian name, in any case. NULL if there is none. */
const struct architecture *architecture_find(const char *name);

#endif
