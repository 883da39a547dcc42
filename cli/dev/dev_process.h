/* The processes of a development cluster. They stop in this order: the pool's runner and then its
 * machines, skep-web, each agent and then its instances, the schedulers. A process that does not go
 * when it is asked is killed.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEV_DEV_PROCESS_H
#define CLI_DEV_DEV_PROCESS_H

#include "cli/dev/dev_folder.h"

/* The pause between two looks at the processes. */
void dev_process_pause(void);

/* Starts the daemon in a session of its own, writing to its log, and notes its process in k. */
struct status dev_process_start(const struct dev *d, struct daemon *k, struct errmsg *msg);
/* The same for the runner of d->pool, which reads DATA/NAME/contexts.yaml. */
struct status dev_process_start_pool(const struct dev *d, struct daemon *k, struct errmsg *msg);
/* The same for skep dev supervise. */
struct status dev_process_start_supervisor(const struct dev *d, struct daemon *k, bool restart_all,
                                           struct errmsg *msg);
/* FAILED, with the last line of its log, when a daemon has ended. */
struct status dev_process_check_all(const struct dev *d, struct errmsg *msg);
/* The last lines of a log, but not the very last one if that is told otherwise. */
void dev_process_show_log(const struct dev *d, const char *name, bool last);
/* Sends the signal, and SIGKILL if that does not suffice. Returns when the process has ended. */
void dev_process_end(const struct daemon *k, int signal_first);
/* False when something may run on: then the folder has to stay, since it says what. */
bool dev_process_stop_all(const struct dev *d);

#endif
