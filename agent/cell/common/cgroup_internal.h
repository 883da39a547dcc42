/* Declarations that are private to cgroup.c and the files cgroup_*.c. */
#ifndef AGENT_CELL_COMMON_CGROUP_INTERNAL_H
#define AGENT_CELL_COMMON_CGROUP_INTERNAL_H

#include "agent/cell/common/cgroup.h"

enum { FILE_BYTES_MAX = 4096 };

/* ---- cgroup_mounts.c ---- */
extern const char *const cgroup_controllers[CGROUP_CONTROLLERS_COUNT_]; /* their names in v2 */
const char *cgroup_v1_name(size_t controller);
/* True when the list, separated by any of `separators`, has the word. */
bool cgroup_list_has(const char *list, const char *separators, const char *word);

/* ---- cgroup.c ---- */
struct status cgroup_file_write(const struct cgroup_place *p, const char *file, const char *text,
                                struct errmsg *msg);
struct status cgroup_number_write(const struct cgroup_place *p, const char *file, uint64_t value,
                                  struct errmsg *msg);
/* As status_from_errno, but every error of a removed group becomes NOT_FOUND. */
enum status_code cgroup_code_of(int error);
/* Returns NULL when the group does not use the controller. */
const struct cgroup_place *cgroup_place_of(const struct cgroup *g,
                                           enum cgroup_controller controller);

#endif
