/* What a function's folder has that is not part of its code: the rules of .skepignore, written as
 * .gitignore's (gitignore(5)), behind those that always count. The last rule that matches decides;
 * "!" takes something back in, but nothing below a folder that is left out. A subdirectory's file
 * applies below that directory, and its rules come after those of the directories above.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FUNCTION_IGNORE_H
#define COMMON_FUNCTION_IGNORE_H

#include "common/buffer.h"
#include "common/status.h"

#define IGNORE_FILE ".skepignore"
/* Of each file. */
enum { IGNORE_BYTES_MAX = 64 << 10, IGNORE_RULES_MAX = 1000, IGNORE_RULE_BYTES_MAX = 4096 };

struct ignore_rule {
    char *pattern; /* without "!" and the slashes at its ends */
    size_t base;   /* length of the path of its file's directory, with the slash */
    bool back;     /* takes back in */
    bool folders;  /* only those */
    bool whole;    /* matches the path, not the name alone */
};

struct ignore {
    struct ignore_rule *rules;
    size_t count;
};

/* The rules that always count: one name on each line. */
extern const char ignore_defaults[];
/* Whether the pattern for one name, which ends with a NUL or a slash after `size` bytes, matches
 * one of those. A pattern of stars alone does not count. */
bool ignore_names_default(const char *pattern, size_t size);

/* Starts with the rules that always count. NOMEM; *out is written only on success. */
struct status ignore_open(struct ignore *out, struct errmsg *msg);
/* Adds the rules of the file in the directory `base`, a relative path that is empty at the top.
 * They apply to every path that is asked about until ignore_drop. INVALID, LIMIT, NOMEM; no rule is
 * added then. */
struct status ignore_parse(struct ignore *i, const char *base, struct bytes text,
                           struct errmsg *msg);
/* The same for the .skepignore of that open directory, which may have none. DENIED and IO, too. A
 * rule that cannot match what its author meant is INVALID, since those files would be uploaded. */
struct status ignore_load(struct ignore *i, const char *base, int directory, struct errmsg *msg);
/* Keeps only the first `count` rules. */
void ignore_drop(struct ignore *i, size_t count);
/* Safe on zeros and twice. */
void ignore_close(struct ignore *i);

/* Is this one left out? path: relative to the top, and below the base of every rule. Its
 * parents are not left out. */
bool ignore_has(const struct ignore *i, const char *path, bool folder);
/* Does a "!" rule include this file, without a wildcard in the file's own name? */
bool ignore_keeps(const struct ignore *i, const char *path);

#endif
