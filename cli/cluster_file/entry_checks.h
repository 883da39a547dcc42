/* Checks an entry of a cluster file with the leader's own parsers, so that a mistake is found
 * before the first change.
 *
 * Thread: one, blocking. */
#ifndef CLI_CLUSTER_FILE_ENTRY_CHECKS_H
#define CLI_CLUSTER_FILE_ENTRY_CHECKS_H

#include "cli/cluster_file/cluster_file.h"

/* Also gives the values the form in which the cluster shows them. INVALID. */
struct status entry_check(struct cluster_file *f, struct entry *e, struct errmsg *msg);
/* Whether a cluster file may have this setting. The others record what is going on. */
bool entry_checks_allow_setting(const char *key);
/* What an exercise's file and options say about its timer, as in struct host_service. */
struct entry_exercise {
    const char *function;
    bool has_steps, opens_backup;
};
/* The name of an exercise that this machine can load. options has blanks between its words. */
struct status entry_check_exercise(struct cluster_file *f, const char *name, const char *options,
                                   struct entry_exercise *out, struct errmsg *msg);

#endif
