/* Where cells ask for names: the resolv.conf that all of them share, and the addresses that running
 * ones were told before. A program may go on with what it has read when it began, so the table
 * leads the former addresses to the present resolver.
 *
 * Thread: any, blocking. */
#ifndef AGENT_EGRESS_NAMESERVER_H
#define AGENT_EGRESS_NAMESERVER_H

#include "common/config/config.h"
#include "common/function/egress_rule.h"

enum { NAMESERVERS_MAX = 8 };

struct nameservers {
    struct ip_range former[NAMESERVERS_MAX]; /* the oldest first, which also goes first */
    size_t count;
};

/* Writes FOLDER/resolv.conf as the network has it now, and FOLDER/asked, where the former addresses
 * are kept while there are cells that run. IO. */
struct status nameserver_write(struct nameservers *out, const char *folder,
                               const struct config_network *network, bool cells_run,
                               struct errmsg *msg);
/* Makes the first IPv4 nameserver of that resolv.conf which cells can reach the network's resolver.
 * False: the file names none. */
bool nameserver_adopt(struct config_network *network, const char *path);
/* Forgets the former addresses, once no cell runs. */
void nameserver_forget(struct nameservers *n, const char *folder);

#endif
