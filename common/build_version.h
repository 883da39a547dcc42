/* Which build a program is: the release, then the commit's time and hash, as in
 * "0.1.0+20260131.142830.6e4ee0c2". It is also the version of the program's Debian package.
 * SKEP_VERSION is the release alone, for whatever must not change with each commit. */
#ifndef COMMON_BUILD_VERSION_H
#define COMMON_BUILD_VERSION_H

enum { BUILD_VERSION_BYTES = 48 };

/* It has an ELF section to itself, which deploy/build-packages.sh --version replaces. */
extern const char build_version[BUILD_VERSION_BYTES];

/* Copies the version that a peer claims, up to the first byte that no Debian version has. */
void build_version_copy(char out[BUILD_VERSION_BYTES], const char *claimed);

/* Copies the release, which is the part before "+". */
void build_version_release(char out[BUILD_VERSION_BYTES], const char *version);

#endif
