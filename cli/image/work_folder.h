/* The temporary directory of a build. If SIGTERM, SIGINT or SIGHUP would end this process, it first
 * ends the build's tools and removes the directory.
 *
 * Thread: one makes and removes the only directory; any waits for a tool. */
#ifndef CLI_IMAGE_WORK_FOLDER_H
#define CLI_IMAGE_WORK_FOLDER_H

#include <sys/types.h>

/* As mkdtemp(3). The path is borrowed until work_folder_remove. Both fail with errno. */
bool work_folder_make(char *path);
bool work_folder_remove(void);

/* Notes a child that writes into the directory, until work_folder_tool_wait. */
void work_folder_tool_add(pid_t pid);
/* As child_wait. */
int work_folder_tool_wait(pid_t pid);

#endif
