/* What the command line is made of: a table of verbs and one of options (cli/syntax_rows.c).
 * Parsing, help, completion and man pages all come from these.
 *
 * Thread: one. */
#ifndef CLI_SYNTAX_H
#define CLI_SYNTAX_H

#include "cli/common/cli.h"

/* kind: s text, i number (a row of numbers.c), f flag. offset: in struct options. */
struct option_row {
    const char *name;
    char letter;
    char kind;
    size_t offset;
    const char *help, *arg;
};

struct verb_row {
    const char *noun, *verb; /* verb NULL: the noun alone */
    verb_run run;
    int args_min, args_max;
    const char *args, *options, *help; /* options: names with spaces between */
};

struct syntax {
    const struct verb_row *verbs;
    size_t verbs_count;
    const struct option_row *options;
    size_t options_count;
};

extern const struct syntax skep_syntax;

enum { VERB_NAME_BYTES = 48 };

/* Which of the program's words name the verb. Options may stand before and between them. */
struct verb_words {
    int noun, verb; /* places in argv; 0: there is none */
};

/* verb is 0 where the noun alone is a verb. */
struct verb_words syntax_words(const struct syntax *s, int argc, char *const *argv);
/* NULL when there is no such verb. */
const struct verb_row *syntax_find(const struct syntax *s, const char *noun, const char *verb);
bool syntax_has_noun(const struct syntax *s, const char *noun);
/* "node list" */
void syntax_name(const struct verb_row *v, char out[VERB_NAME_BYTES]);
bool syntax_takes(const struct verb_row *v, const struct option_row *option);

/* All verbs, or those of a noun, each with its line of help. */
void syntax_help(FILE *to, const struct syntax *s, const char *noun);
/* Says what is wrong with the words, and what was perhaps meant. */
int syntax_refuse(const struct syntax *s, const char *noun, const char *verb);
/* The same of an option that the verb does not take. */
int syntax_refuse_option(const struct syntax *s, const struct verb_row *v, const char *option,
                         const char *why);

#endif
