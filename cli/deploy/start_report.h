/* Tells the deployer what follows from a successful trial: the runner's notice, whether the memory
 * snapshot was made, or that the function would gain from one.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_START_REPORT_H
#define CLI_DEPLOY_START_REPORT_H

struct deployment;

/* Prints on stderr, for the selected function. Waits while a node takes its snapshot. Prints
 * nothing if no instance has started. */
void start_report(const struct deployment *d);

#endif
