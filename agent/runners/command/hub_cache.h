/* Gives Hugging Face's client one writable cache with the packaged models and those of the image's
 * own cache, before any runner starts:
 *
 *     skep-command-runner --hub-cache DIRECTORY RUNNER...
 *
 * The cache gets the directories of the models and a symbolic link to each file, so that the client
 * can also add files to a model. Where both have a file, the packaged one wins. If HF_HUB_CACHE is
 * not DIRECTORY, the cache is made only for an image that has models, and the variable is set then.
 * This runs inside the instance, and so works in the same way under gVisor. A memory snapshot saves
 * the links like other temporary files.
 *
 * Thread: the only one of its process. */
#ifndef AGENT_RUNNERS_COMMAND_HUB_CACHE_H
#define AGENT_RUNNERS_COMMAND_HUB_CACHE_H

enum { HUB_CACHE_WORDS = 3 }; /* before RUNNER */

/* The image's HF_HUB_CACHE, which the agent has replaced. */
#define HUB_CACHE_IMAGE_VARIABLE "SKEP_IMAGE_HUB_CACHE"

/* Fills the cache, and executes the runner. Returns only after a failure, which it has logged. */
void hub_cache_exec(const char *cache, char *const *runner);

#endif
