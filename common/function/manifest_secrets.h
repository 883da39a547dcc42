/* The `secrets` of a manifest: what the loader and the schedulers both check.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FUNCTION_MANIFEST_SECRETS_H
#define COMMON_FUNCTION_MANIFEST_SECRETS_H

#include "common/function/manifest.h"

/* Fills *out from texts of any length; env "": the secret is a file. INVALID, LIMIT. */
NODISCARD struct status manifest_secret_make(const char *name, uint32_t version, const char *env,
                                             struct manifest_secret *out, struct errmsg *msg);

/* Whether the secrets fit each other and the manifest, of which only secrets, env, isolation and
 * snapshot are read. As manifest_check. */
NODISCARD struct status manifest_secrets_check(const struct manifest *m,
                                               char key[MANIFEST_KEY_BYTES], struct errmsg *msg);

/* Whether a variable's name says that its value belongs into a secret: DB_PASSWORD, API_KEY. */
bool variable_sounds_secret(const char *name);

#endif
