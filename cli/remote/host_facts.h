/* What a host has, as a script reports it that changes nothing and needs no Skep on the host.
 *
 * Thread: one. */
#ifndef CLI_REMOTE_HOST_FACTS_H
#define CLI_REMOTE_HOST_FACTS_H

#include "cli/host/host.h"

#include <stdint.h>

enum host_package { PACKAGE_CLI, PACKAGE_SCHEDULER, PACKAGE_AGENT, PACKAGE_RUNNER, PACKAGES };
enum { FACT_BYTES = 128 };

/* Where deploy/archive/install keeps the versions of the archive. */
#define RELEASES "/usr/local/lib/skep"
/* Exists from the start of a host's upgrade until the host has passed its checks. */
#define UNVERIFIED_FILE "/var/lib/skep-upgrade.unverified"

extern const char *const package_names[PACKAGES];

struct role_facts {
    char name[FACT_BYTES]; /* empty: the role is not configured */
    char cluster[FACT_BYTES];
    uint64_t ca; /* host_facts_ca of its CA certificate; 0: it has none */
    bool active; /* its unit runs */
    bool stale;  /* the unit runs a program that has been replaced on disk */
    bool port_in_use;
    char advertise[2 * FACT_BYTES + 8]; /* HOST:PORT; may be empty */
    bool lacks_address;                 /* that HOST is no IPv4 address of its interfaces */
    char left[FACT_BYTES];              /* the cluster in which it has left this role */
    struct identity certificate;        /* zeros: it has none */
};

struct host_facts {
    char identity[FACT_BYTES]; /* the same by whichever name the host is reached */
    char address[FACT_BYTES];  /* at which ssh has reached it */
    char system[FACT_BYTES], architecture[FACT_BYTES]; /* architecture: empty without dpkg */
    char machine[FACT_BYTES], libc[FACT_BYTES];        /* "x86_64", "glibc 2.36" */
    char kept[FACT_BYTES]; /* the versions of the archive that it has, with spaces */
    /* the cluster version of the version that the script was given; 0: it lacks that */
    unsigned kept_reads;
    bool has_archive;             /* `installed` is the archive's version */
    bool has_python;              /* for functions without an image */
    bool allows_unencrypted;      /* in agent.yaml */
    bool unverified;              /* UNVERIFIED_FILE */
    char gpus_before[FACT_BYTES]; /* its text: the counts of a node_proof, or none */
    bool systemd;
    bool has_log;    /* a scheduler's data directory holds a Raft log */
    bool has_ca_key; /* which a scheduler gets once it is a member */
    uint64_t time_s, free_kib;
    char installed[PACKAGES][FACT_BYTES]; /* the version; "broken" when half installed */
    struct role_facts roles[HOST_ROLES];
};

/* Its argument is the version of the packages to install. */
extern const char HOST_FACTS_SCRIPT[];

/* INVALID when the text is not the script's whole output. */
struct status host_facts_parse(const char *text, struct host_facts *out, struct errmsg *msg);

/* Tells CA certificates apart, to catch a host of another cluster. Ignores white space. */
uint64_t host_facts_ca(const char *pem, size_t size);

#endif
