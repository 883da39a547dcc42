/* Gives Hugging Face's client a writable cache that has the packaged models, before any runner
 * starts:
 *
 *     skep-command-runner --hub-cache DIRECTORY RUNNER...
 *
 * The cache gets the directories of the models' layer and a symbolic link to each file, so that the
 * client can also add files to a packaged model. It runs inside the instance, and so works in the
 * same way under gVisor. A memory snapshot saves the links like other temporary files.
 *
 * Thread: the only one of its process. */
#ifndef AGENT_RUNNERS_COMMAND_HUB_CACHE_H
#define AGENT_RUNNERS_COMMAND_HUB_CACHE_H

/* Fills the cache, and executes the runner. Returns only after a failure, which it has logged. */
void hub_cache_exec(const char *cache, char *const *runner);

#endif
