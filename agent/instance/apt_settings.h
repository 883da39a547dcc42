/* The node's mirrors and proxy for apt, which builders use for Debian packages. Tenants' code reads
 * them, so a URL with a login is left out, and so are the files of other vendors' repositories.
 *
 * Thread: any; blocks for a few small files. */
#ifndef AGENT_INSTANCE_APT_SETTINGS_H
#define AGENT_INSTANCE_APT_SETTINGS_H

enum { APT_SETTINGS_BYTES = 1024 };

struct apt_settings {
    char mirrors[APT_SETTINGS_BYTES]; /* URLs, each followed by a space */
    char proxy[APT_SETTINGS_BYTES];
};

/* folder: as /etc/apt. What cannot be read stays empty. */
void apt_settings_read(const char *folder, struct apt_settings *out);

#endif
