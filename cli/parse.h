/* From the program's words to a command of the table, with its options and arguments.
 *
 * Thread: one. */
#ifndef CLI_PARSE_H
#define CLI_PARSE_H

#include "cli/syntax.h"

#include <popt.h>

enum { PARSE_OPTIONS_MAX = 32, PARSE_REPEATS_MAX = 128 }; /* of one command */
enum { PARSE_NAME_BYTES = 256 }; /* beyond any valid name, also of an image with its digest */

struct parsed {
    const struct verb_row *verb; /* NULL: nothing is to run */
    struct cli cli;
    /* What cli points into. */
    poptContext context;
    struct poptOption table[PARSE_OPTIONS_MAX + 4];
    char **args;
    char names[2][PARSE_NAME_BYTES]; /* --function and the first argument, with --in */
    char *texts[PARSE_OPTIONS_MAX];
    struct pair sent[PARSE_OPTIONS_MAX + PARSE_REPEATS_MAX];
    struct pair repeats[PARSE_REPEATS_MAX]; /* the values of SEND_EACH options, which it owns */
    size_t repeats_count;
    char title[VERB_NAME_BYTES + 8];
};

/* The place in argv of the command's first word, which options may precede; 0: there is none. */
int parse_noun_find(int argc, char *const *argv);
/* Whether the word, a dash and more, is an option whose value is the next word. */
bool parse_wants_next(const char *word);
/* Prints help and usage errors, and returns their exit code. Reorders argv, which must outlive *p.
 * Call parse_close whatever the result. */
int parse_open(struct parsed *p, int argc, char **argv);
void parse_close(struct parsed *p);

#endif
