/* The attempts that succeed on purpose in some kinds of instance, and what each gains. None of them
 * reaches the host or another instance. Each list ends with a row without a name. */
#ifndef TESTS_SECURITY_CELL_BY_DESIGN_H
#define TESTS_SECURITY_CELL_BY_DESIGN_H

struct by_design {
    const char *name;
    const char *got;
};

extern const struct by_design by_design_user_0[];
extern const struct by_design by_design_workstation[];
extern const struct by_design by_design_user_0_workstation[];
extern const struct by_design by_design_gpu[];
extern const struct by_design by_design_gpu_modules[]; /* if the kernel has modules */

/* A NULL list is empty. */
bool by_design_has(const struct by_design *list, const char *name);

#endif
