/* Counts mounts, for tests that check that a cell leaves none. */
#ifndef TESTS_LIB_MOUNTS_H
#define TESTS_LIB_MOUNTS_H

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Reads the lines of a mountinfo file. The mounts of other tests' agents do not count: a private
 * mount namespace inherits them, and loses them when those tests remove the directories. */
static inline size_t mounts_count_in(FILE *mountinfo)
{
    size_t count = 0, capacity = 0;
    char *line = NULL;
    while (getline(&line, &capacity, mountinfo) > 0) {
        count += strstr(line, " /run/skep-vault") == NULL && strstr(line, "/skep-e2e.") == NULL;
    }
    free(line);
    return count;
}

#endif
