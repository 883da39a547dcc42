/* The packages of a node, an image or a function, as a text. Equal sets give equal bytes.
 *
 *     skep-inventory 1
 *     deb libssl3 3.0.11-1 openssl 3.0.11-1     KIND NAME VERSION SOURCE SOURCE_VERSION
 *     gap rpm - - -                             why packages may be missing
 *     os debian 12 bookworm -
 *     pypi pillow 9.4.0 - -
 *
 * It holds only names and versions, so no code and no credential in a lock file reaches a scanner.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_VULN_PACKAGE_INVENTORY_H
#define COMMON_VULN_PACKAGE_INVENTORY_H

#include "common/arena.h"
#include "common/buffer.h"
#include "common/vuln/vuln_terms.h"

enum {
    PACKAGE_INVENTORY_BYTES_MAX = 384 << 10,
    PACKAGE_INVENTORY_LINES_MAX = 200000, /* before duplicates are removed */
    PACKAGE_WORD_BYTES = VULN_TEXT_BYTES_MAX + 1,
};

enum package_kind {
    PACKAGE_GAP,
    PACKAGE_OS,
    PACKAGE_APK,
    PACKAGE_CONDA,
    PACKAGE_DEB,
    PACKAGE_NPM,
    PACKAGE_PYPI,
    PACKAGE_KINDS
};

/* The names of gaps. With the first two, a package that is not listed may still be there. */
#define PACKAGE_GAP_TOO_MANY "too-many-packages"
#define PACKAGE_GAP_UNREADABLE "unreadable-files"
#define PACKAGE_GAP_RPM "rpm-not-read"
#define PACKAGE_GAP_JAVA "java-not-read"
#define PACKAGE_GAP_NO_RELEASE "unknown-release"

/* A word that is not known is empty. */
struct package_line {
    enum package_kind kind;
    char name[PACKAGE_WORD_BYTES], version[PACKAGE_WORD_BYTES];
    char source[PACKAGE_WORD_BYTES], source_version[PACKAGE_WORD_BYTES];
};

/* An inventory that is being collected. All zeros is an empty one. */
struct package_inventory {
    struct arena arena;
    const char **lines;
    size_t count, capacity;
    bool too_many, unreadable, out_of_memory;
    bool has_release, needs_release;
};

/* Ignores a package without a name or a version, or with characters that no registry allows. */
void package_inventory_add(struct package_inventory *p, const struct package_line *line);
/* Appends the text to out, and closes p in any case. NOMEM. */
struct status package_inventory_finish(struct package_inventory *p, struct buffer *out);

struct package_summary {
    uint32_t packages;
    bool incomplete; /* packages were left out */
    bool has_conda;
    char gaps[96]; /* their names, separated by spaces */
};

/* Checks a text from outside. INVALID with the line's number, LIMIT. */
struct status package_inventory_check(struct bytes text, struct package_summary *out,
                                      struct errmsg *msg);
/* Reads the next line of a checked text, and moves *rest past it. False at the end. */
bool package_inventory_next(struct bytes *rest, struct package_line *out);

const char *package_kind_name(enum package_kind kind);
/* Rewrites a Python package's name as PEP 503 compares it. */
void package_name_normalize(char *name);

#endif
