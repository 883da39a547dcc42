/* The files in which package managers record what they have installed, and lock files. What cannot
 * be understood in a file is skipped.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_VULN_PACKAGE_FILES_H
#define COMMON_VULN_PACKAGE_FILES_H

#include "common/vuln/package_inventory.h"

enum package_file {
    PACKAGE_FILE_NONE,
    PACKAGE_FILE_OS_RELEASE,
    PACKAGE_FILE_DPKG,
    PACKAGE_FILE_APK,
    PACKAGE_FILE_RPM,  /* only noted as a gap */
    PACKAGE_FILE_JAVA, /* likewise */
    PACKAGE_FILE_PYTHON,
    PACKAGE_FILE_NPM,
    PACKAGE_FILE_CONDA,
    /* Lock files from here on. */
    PACKAGE_FILE_REQUIREMENTS,
    PACKAGE_FILE_PYTHON_LOCK,
    PACKAGE_FILE_NPM_LOCK,
    PACKAGE_FILES
};

enum { PACKAGE_FILE_BYTES_MAX = 32 << 20 };

/* What the file at this relative path is. */
enum package_file package_file_of(const char *path);
/* Adds the packages that the file's content names. */
void package_file_read(enum package_file kind, struct bytes content, struct package_inventory *to);

#endif
