/* Whose logs leave Skep through the nodes' journals, where neither its encryption nor its retention
 * applies. Those of a function with `data_class: phi` never do. A private namespace ignores the
 * cluster's default, and only its owners can set its own key.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_LOG_EXPORT_H
#define SCHEDULER_STATE_LOG_EXPORT_H

#include "scheduler/state/catalog.h"

bool log_export_applies(const struct catalog *c, const struct function_spec *spec);
/* An instance exports its log for as long as it runs, so this restarts the functions for which the
 * changed setting ends the export. */
void log_export_follow_setting(struct catalog *c, const char *key, const char *before);
/* Ends the export of a namespace that is about to become private: an outsider may have set its
 * key. */
void log_export_forget(struct catalog *c, const char *space);

#endif
